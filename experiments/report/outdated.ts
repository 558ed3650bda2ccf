import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readReport } from '../../traces/runs/run-folder.ts';

const REMARK =
  'An earlier release stored some or all of these results. Its hours waited leave out suspension, ' +
  'its lower bound and busy GPU-hours ignore the speed of hosts, and stopped kernels saved their ' +
  'variables at no cost. Repeat the runs for corrected figures.';

/** A remark for the report if any of these run folders predates the corrections that it names. */
export async function outdatedRemarks(folders: readonly string[]): Promise<string[]> {
  for (const folder of folders) {
    if (!existsSync(join(folder, 'summary.csv')) || !existsSync(join(folder, 'run.json'))) continue;
    const summary = await readReport(folder, 'summary.csv', ['busy_gpu_hours', 'work_gpu_hours']);
    const has = (column: string): boolean => Number.isFinite(summary.numbers(column)[0]);
    // The column work_gpu_hours was added together with the corrections.
    if (has('busy_gpu_hours') && !has('work_gpu_hours')) return [REMARK];
  }
  return [];
}
