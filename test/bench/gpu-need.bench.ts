import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { runPython } from '../live/helper/python.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { BenchResult } from './bench.ts';

const PYTHON = join(PROJECT_ROOT, '.cache/libraries/bin/python');

interface Judged {
  notebook: string;
  reason: string;
}

/** How many cells of public notebooks take no GPU. gpu_need.py has the method. */
export async function run(): Promise<BenchResult[] | string> {
  const folder = process.env['NBOS_NOTEBOOKS'];
  if (!folder) return 'NBOS_NOTEBOOKS names no directory of notebooks';
  if (!existsSync(PYTHON)) return `${PYTHON} is not there (.ci/install libraries)`;
  const argv = ['-B', join(PROJECT_ROOT, 'test/bench/gpu_need.py'), folder];
  const cells: Judged[] = JSON.parse(await runPython(PYTHON, argv, 600_000));
  if (cells.length === 0) return `${folder} has no notebook with code`;
  const notebooks = new Set(cells.map(({ notebook }) => notebook)).size;
  const free = cells.filter(({ reason }) => reason === '');
  return [
    {
      name: 'cells that take no GPU',
      value: (100 * free.length) / cells.length,
      unit: '%',
      target: 50,
      note: `${free.length} of ${cells.length} in ${notebooks} notebooks, which did not run: their values are stand-ins`,
    },
  ];
}
