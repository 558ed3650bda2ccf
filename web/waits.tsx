import { useState } from 'preact/hooks';
import { reasonText } from '../core/reasons.ts';
import { isHeldUp } from '../core/status/notebook-state.ts';
import { stateText } from '../core/status/words.ts';
import { addressOf, hasLab, linkTo, RANGES } from './address.ts';
import type { Wait } from './model/chart.ts';
import { chart, chosen, chosenCell, span } from './model/model.ts';
import type { CellView } from './model/view.ts';
import { momentText } from './moments.ts';
import { delayOf, delayReason, hasEndedEarly, nameOf, STEP_WORDS, timeText } from './words.ts';

/** Rows shown at first. More would push the notebooks down. */
const FEW = 5;

/** The longest waits in the chart's time range. Each leads to its moment, notebook and cell. */
export function Waits({ seesAll }: { seesAll: boolean }) {
  const { waits, isLoading } = chart.value ?? { waits: [], isLoading: true };
  const [isWhole, setWhole] = useState(false);
  const shown = isWhole ? waits : waits.slice(0, FEW);
  return (
    <section class="waits listing" aria-labelledby="waits">
      <h2 id="waits">{seesAll ? 'Longest waits' : 'Your longest waits'}</h2>
      <p class="help">
        {waits.length > 0 &&
          'Delays and suspensions in the chart’s time range. Click one to go there.'}
        {waits.length === 0 &&
          (isLoading ? 'Loading …' : 'No cell waited a second in the chart’s time range.')}
      </p>
      {waits.length > 0 && (
        <table>
          <tbody>
            {shown.map((wait) => (
              <Row key={`${wait.id} ${wait.cell.submittedAt} ${wait.cell.cell}`} {...wait} />
            ))}
          </tbody>
        </table>
      )}
      {waits.length > FEW && (
        <button type="button" class="more" onClick={() => setWhole(!isWhole)}>
          Show {isWhole ? FEW : waits.length}
        </button>
      )}
    </section>
  );
}

function Row(wait: Wait) {
  const { id, user, cell, waitedMs, at } = wait;
  const name = nameOf(wait);
  const range = RANGES.find(({ ms }) => ms === span.value)?.key;
  const href = addressOf({
    page: hasLab ? 'dashboard' : undefined,
    at,
    range,
    notebook: id,
    cell: cell.cell,
  });
  const isChosen = chosen.value === id && chosenCell.value === cell.cell;
  return (
    <tr class={isChosen ? 'marked' : ''}>
      <td>
        <b>{timeText(waitedMs)}</b>
        {cell.status === 'waiting' && <small>so far</small>}
      </td>
      <td>
        <a {...linkTo(href)}>
          {user === '' || name.startsWith(user) ? name : `${user}: ${name}`}, cell {cell.cell}
        </a>
        <small>{whyText(cell)}</small>
      </td>
      <td class="minor help">{momentText(at)}</td>
    </tr>
  );
}

/** What a cell waits for now, or else the reason for the longer of its delay and its pauses. */
function whyText(cell: CellView): string {
  if (cell.state && isHeldUp(cell.state)) return stateText(cell.state);
  const pausedMs = cell.steps.find(({ step }) => step === 'suspended')?.ms ?? 0;
  if (pausedMs <= delayOf(cell)) return delayReason(cell);
  return hasEndedEarly(cell) ? STEP_WORDS.suspended[1] : reasonText(cell.reason);
}
