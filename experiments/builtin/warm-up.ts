import { summaryValue } from '../../sim/record/measures.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import type { Matrix } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result-row.ts';

/**
 * Warm-up period, excluded from all measures. A workload opens all its notebooks at once on a cold
 * cluster, which is unrealistic: the first cells wait for hosts, and the culling policies hold GPUs
 * for idle notebooks that a running system would have stopped long ago.
 */
export const WARMUP_MS = 3 * 3_600_000;
/** Name of the experiment matrix whose runs stop at the end of the warm-up period. */
export const WARMUP_MATRIX_NAME = 'warm-up';

/**
 * Defines each run of an experiment twice: once in full, and once stopped at the end of the warm-up
 * period. Subtracting the short run's totals then removes the warm-up from the results.
 */
export function withWarmup(matrix: Omit<Matrix, 'options' | 'cells'>): Matrix[] {
  return [
    { ...matrix, options: [{ label: '', config: { warmupMs: WARMUP_MS } }], cells: 'all' },
    {
      ...matrix,
      name: WARMUP_MATRIX_NAME,
      options: [{ label: '', config: { untilMs: WARMUP_MS } }],
      cells: 'none',
    },
  ];
}

/**
 * A total from summary.csv for the time after the warm-up: the whole run's minus the warm-up run's.
 */
export function sumAfterWarmup(whole: ResultRow, warmup: ResultRow, column: string): number {
  return summaryValue(whole.summary, column) - summaryValue(warmup.summary, column);
}

/** The delays of the completed cells that were submitted after the warm-up. */
export async function delaysAfterWarmup({
  folder,
}: Pick<ResultRow, 'folder'>): Promise<Float64Array> {
  const cells = await readReport(folder, 'cells.csv', ['status', 'warmup', 'delay_ms']);
  const [status, isWarmup] = [cells.texts('status'), cells.numbers('warmup')];
  return cells
    .numbers('delay_ms')
    .filter((_, at) => status[at] === 'completed' && isWarmup[at] === 0);
}

/** For each user with cells after the warm-up: the minutes waited for them, with suspension. */
export async function waitsAfterWarmup({ folder }: Pick<ResultRow, 'folder'>): Promise<number[]> {
  const columns = ['session_id', 'user_id', 'warmup', 'delay_ms', 'suspended_ms'];
  const cells = await readReport(folder, 'cells.csv', columns);
  const [sessions, users] = [cells.texts('session_id'), cells.texts('user_id')];
  const [delays, suspended] = [cells.numbers('delay_ms'), cells.numbers('suspended_ms')];
  const minutes = new Map<string, number>();
  for (const [at, isWarmup] of cells.numbers('warmup').entries()) {
    if (isWarmup) continue;
    const user = users[at] || `\0${sessions[at]}`;
    minutes.set(user, (minutes.get(user) ?? 0) + (delays[at]! + suspended[at]!) / 60_000);
  }
  return [...minutes.values()];
}
