import {
  CHART_COLUMNS,
  SESSION_STATE_LETTERS,
  type SessionTimelineRow,
  type Workload,
} from '../../live/protocol/api/workload-types.ts';
import { timelinePathOf } from './timeline-path.ts';

const HEIGHT = 40;

/** Chart of a workload's busy GPUs, live and simulated. */
export function WorkloadGpuChart({ live, simulated }: Workload) {
  const max = Math.max(1, ...live, ...simulated);
  const line = (values: readonly number[]): string =>
    values.map((value, at) => `${at},${HEIGHT + 1 - (HEIGHT * value) / max}`).join(' ');
  const help =
    simulated.length === 0
      ? ''
      : 'Dashed: simulated at the original speed. The faster the replay, the more the live run lags.';
  return (
    <div class="moments">
      <b>GPUs</b>
      <svg class="gpu-chart" viewBox={`0 0 ${CHART_COLUMNS} 42`} preserveAspectRatio="none">
        <title>{`GPUs in use, live and simulated, up to ${max}. A shared GPU counts once for each cell.`}</title>
        <polyline class="simulated" points={line(simulated)} />
        <polyline points={line(live)} />
      </svg>
      <span class="help">
        Up to {Math.round(10 * max) / 10} in use. {help}
      </span>
    </div>
  );
}

export function formatHours(ms: number): string {
  const minutes = Math.round(ms / 60_000);
  return minutes < 120 ? `${minutes} min` : `${Math.round(minutes / 6) / 10} h`;
}

const SHOWN = ['thinking', 'waiting', 'running', 'moved'] as const;

/**
 * Draws a timeline for each session of a replayed trace, which shows when the session's user was
 * thinking, and when its cells waited or ran.
 */
export function SessionTimelines({ rows = {}, sessions }: Workload) {
  const all = Object.entries(rows);
  const opened = all.filter(([, { letters }]) => letters.trim() !== '');
  const hidden = sessions.total - all.length;
  return (
    <>
      <ul class="legend help">
        {SHOWN.map((state) => (
          <li key={state}>
            <svg viewBox="0 0 24 1" preserveAspectRatio="none" aria-hidden="true">
              <path class={state} d="M0 .5h24" />
            </svg>
            {state}
          </li>
        ))}
      </ul>
      <ul class="sessions">
        {opened.map(([id, row]) => (
          <Session key={id} id={id} row={row} />
        ))}
      </ul>
      {hidden > 0 && <p class="help">{hidden} more sessions are not shown.</p>}
    </>
  );
}

function Session({ id, row }: { id: string; row: SessionTimelineRow }) {
  const { letters, reason, host } = row;
  const now = SHOWN.find((state) => SESSION_STATE_LETTERS[state] === letters.at(-1));
  const where = host === '' ? '' : ` on ${host}`;
  const text = now === undefined ? 'closed' : now === 'moved' ? `moved${where}` : now;
  return (
    <li class="moments">
      <b>{id}</b>
      <svg viewBox={`0 0 ${CHART_COLUMNS} 1`} preserveAspectRatio="none">
        <title>{`session ${id}: ${text}`}</title>
        {SHOWN.map((state) => (
          <path
            key={state}
            class={state}
            d={timelinePathOf(letters, SESSION_STATE_LETTERS[state])}
          />
        ))}
      </svg>
      <span class="help">
        {text}
        {now === 'running' ? where : ''}
        {reason === '' ? '' : now === 'waiting' ? `: ${reason}` : `; earlier: ${reason}`}
      </span>
    </li>
  );
}
