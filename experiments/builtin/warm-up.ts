import { summaryValue } from '../../sim/record/measures.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import type { Matrix } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result.ts';

/**
 * Warm-up period, excluded from all measures. A workload opens all its notebooks at once on a cold
 * cluster, which is unrealistic: the first cells wait for hosts, and the culling policies hold GPUs
 * for idle notebooks that a running system would have stopped long ago.
 */
export const WARMUP_MS = 3 * 3_600_000;
/** Name of the experiment matrix whose runs stop at the end of the warm-up period. */
export const WARMUP = 'warm-up';

/**
 * Defines each run of an experiment twice: once in full, and once stopped at the end of the warm-up
 * period. Subtracting the short run's totals then removes the warm-up from the results.
 */
export function withWarmup(matrix: Omit<Matrix, 'options' | 'cells'>): Matrix[] {
  return [
    { ...matrix, options: [{ label: '', config: { warmupMs: WARMUP_MS } }], cells: 'all' },
    {
      ...matrix,
      name: WARMUP,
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
