import { useState } from 'preact/hooks';
import { cellName, largestPartText, notebookDisplayName, waitTimeText } from './display-text.ts';
import type { LongWait } from './model/chart-types.ts';
import {
  chartData,
  chartSpanMs,
  selectedCellNumber,
  selectedNotebookId,
  whatIfQuery,
} from './model/signals.ts';
import { CHART_RANGES, dashboardUrlOf, hasJupyterLab, linkPropsFor } from './routing.ts';
import { dateTimeText } from './time-format.ts';

/** Rows shown at first. More would push the notebooks down. */
const FEW = 5;

/** The longest waits in the chart's time range. Each leads to its moment, notebook and cell. */
export function LongestWaits({ seesAll }: { seesAll: boolean }) {
  const { waits, isLoading } = chartData.value ?? { waits: [], isLoading: true };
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

function Row(wait: LongWait) {
  const { id, user, cell, waitedMs, largestPart, at } = wait;
  const name = notebookDisplayName(wait);
  const range = CHART_RANGES.find(({ ms }) => ms === chartSpanMs.value)?.key;
  const href = dashboardUrlOf({
    page: hasJupyterLab ? 'dashboard' : undefined,
    at,
    range,
    whatif: whatIfQuery.value || undefined,
    notebook: id,
    cell: cell.cell,
  });
  const isChosen = selectedNotebookId.value === id && selectedCellNumber.value === cell.cell;
  return (
    <tr class={isChosen ? 'marked' : ''}>
      <td>
        <b title={`${Math.round(waitedMs)} ms`}>{waitTimeText(waitedMs)}</b>
        {cell.status === 'waiting' && <small>so far</small>}
      </td>
      <td>
        <a {...linkPropsFor(href)}>
          {user === '' || name.startsWith(user) ? name : `${user}: ${name}`}, {cellName(cell)}
        </a>
        <small>{largestPartText(largestPart, waitedMs)}</small>
      </td>
      <td class="minor help">{dateTimeText(at)}</td>
    </tr>
  );
}
