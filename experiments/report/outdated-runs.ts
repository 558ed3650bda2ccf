import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readReport } from '../../traces/runs/run-folder.ts';

const REMARK =
  'An earlier release stored some or all of these results. Its hours waited leave out suspension, ' +
  'its lower bound and busy GPU-hours ignore the speed of hosts, and stopped kernels saved their ' +
  'variables at no cost. Repeat the runs for corrected figures.';

/**
 * Returns a warning for the report if any of these runs was stored by an earlier release, which
 * computed waiting times and GPU-hours wrongly (see REMARK).
 */
export async function outdatedRunWarnings(folders: readonly string[]): Promise<string[]> {
  for (const folder of folders) {
    if (!existsSync(join(folder, 'summary.csv')) || !existsSync(join(folder, 'run.json'))) continue;
    const summary = await readReport(folder, 'summary.csv', ['busy_gpu_hours', 'work_gpu_hours']);
    const has = (column: string): boolean => Number.isFinite(summary.numbers(column)[0]);
    // A summary without work_gpu_hours is outdated: the release that fixed the measures added that
    // column.
    if (has('busy_gpu_hours') && !has('work_gpu_hours')) return [REMARK];
  }
  return [];
}
