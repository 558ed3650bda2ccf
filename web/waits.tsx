import { useState } from 'preact/hooks';
import { reasonText } from '../core/reasons.ts';
import { addressOf, linkTo, page, RANGES } from './address.ts';
import type { Wait } from './model/chart.ts';
import { chart, chosen, chosenCell, span } from './model/model.ts';
import type { CellView } from './model/view.ts';
import { momentText } from './moments.ts';
import { nameOf, STEP_WORDS, timeText } from './words.ts';

/** Rows shown at first. More would push the notebooks down. */
const FEW = 5;
/** Reasons which say that GPUs were there, and so explain no wait. */
const AT_ONCE: readonly string[] = ['immediate', 'executor-reused', 'prewarmed', 'needed-gpus'];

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
  const href = addressOf({ page: page.value, at, range, notebook: id, cell: cell.cell });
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

function whyText({ status, reason, steps }: CellView): string {
  // The reason of a cell without a result says why it ended, not why it waited.
  const hasEndedEarly = status === 'aborted' || status === 'rejected';
  if (!hasEndedEarly && !AT_ONCE.includes(reason)) return reasonText(reason);
  const waits = steps.filter(({ step }) => ['wait', 'prepare'].includes(STEP_WORDS[step][0]));
  return STEP_WORDS[waits.toSorted((a, b) => b.ms - a.ms)[0]!.step][1];
}
