import {
  cellRunInterval,
  isWithinLifetime,
  notReplayedText,
  type PastCell,
  type RecordedRunHistory,
} from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { readReportIfPresent } from '../../experiments/fidelity/run-history.ts';
import {
  type CellHistoryEvent,
  type ExplainedCellInfo,
  type Explanation,
  formatExplanation,
} from './explanation.ts';

/**
 * Explains a cell's wait without rerunning the scheduler. Uses the cell's recorded events, or else
 * the durations of its steps, and adds the GPUs in use on each host when the wait began.
 */
export function explainFromRecord(
  about: ExplainedCellInfo,
  history: RecordedRunHistory,
  cell: PastCell,
  why: string,
  events: readonly CellHistoryEvent[] = [],
): Explanation {
  const own = events.length > 0 ? events : hopsOfSteps(cell);
  const first = own.findIndex(({ fact }) => fact === 'wait');
  const hops = first === -1 ? own : own.toSpliced(first + 1, 0, ...heldAt(history, own[first]!.at));
  const note = notReplayedText(why, history);
  return formatExplanation({ ...about, source: 'record', note, hops, cell });
}

/** A cell's rows of events.csv, with current event names. Empty if the run has no such file. */
export async function readCellEvents(
  folder: string,
  id: string,
  cell: number,
): Promise<CellHistoryEvent[]> {
  const table = await readReportIfPresent(folder, 'events.csv');
  if (table === undefined) return [];
  const cells = table.numbers('cell_index');
  const hops = table.texts('session_id').flatMap((session, row): CellHistoryEvent[] => {
    const fact = table.texts('event')[row]!;
    if (session !== id || cells[row] !== cell || fact === 'start' || fact === 'reply') return [];
    const at = table.numbers('time_ms')[row]!;
    const host = table.numbers('host')[row]!;
    const gpuMillis = Math.round(table.numbers('gpus')[row]! * 1000);
    return [{ at, fact, host, gpuMillis, detail: table.texts('detail')[row]! }];
  });
  if (!hops.some(({ fact }) => fact === 'commit')) return hops;
  // In format version 1, the events `bind` and `unbind` were named `commit` and `release`.
  const renamed: Record<string, string> = { commit: 'bind', release: 'unbind' };
  return hops.map((hop) => ({ ...hop, fact: renamed[hop.fact] ?? hop.fact }));
}

function hopsOfSteps(cell: PastCell): CellHistoryEvent[] {
  const { steps, ranOn: host, reason, status, endedAt } = cell;
  const { gpuMillis } = cell.need;
  const hops: CellHistoryEvent[] = [];
  if (steps[CELL_STEP_INDEX.queue]! + steps[CELL_STEP_INDEX.provisioning]! > 0) {
    const at = cell.submittedAt + steps[CELL_STEP_INDEX.gateway]!;
    hops.push({ at, fact: 'wait', host: -1, gpuMillis, detail: reason });
  }
  const span = cellRunInterval(cell);
  if (span !== undefined) hops.push({ at: span[0], fact: 'bind', host, gpuMillis, detail: '' });
  if (span !== undefined && endedAt !== -1)
    hops.push({ at: span[1], fact: 'unbind', host, gpuMillis, detail: '' });
  if (status === 'rejected')
    hops.push({ at: endedAt, fact: 'reject', host: -1, gpuMillis, detail: reason });
  return hops;
}

/**
 * Reports how many GPUs running cells held at time `at`, with one entry per host. Returns a single
 * entry for the whole cluster if the run did not record the cells' hosts. The record contains only
 * the cells' requests, so the count is omitted if cells shared GPUs, or if suspended cells make the
 * count exceed the number of GPUs.
 */
function heldAt({ config, hosts, cells }: RecordedRunHistory, at: number): CellHistoryEvent[] {
  if (config.gpuSharing === 'managed' || config.gpuSharing === 'plain') return [];
  const held = new Map<number, number>();
  for (const cell of cells) {
    const span = cellRunInterval(cell);
    if (span !== undefined && isWithinLifetime(...span, at))
      held.set(cell.ranOn, (held.get(cell.ranOn) ?? 0) + cell.need.gpuMillis);
  }
  const up = hosts.filter(({ upAt, endAt }) => isWithinLifetime(upAt, endAt, at));
  const hop = (host: number, capacity: number): CellHistoryEvent[] => {
    const gpuMillis = held.get(host) ?? 0;
    const detail = `of ${capacity / 1000}`;
    return gpuMillis > capacity ? [] : [{ at, fact: 'held', host, gpuMillis, detail }];
  };
  if (!held.has(-1)) return up.flatMap(({ host, gpuMillis }) => hop(host, gpuMillis));
  const all = up.reduce((sum, { gpuMillis }) => sum + gpuMillis, 0);
  return hop(-1, all);
}
