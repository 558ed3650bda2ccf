import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hashFourIntegers } from '../../core/hash.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { DEBIAN_PYTHON, JUPYTER_PYTHON } from '../system/clients/python.ts';
import { type BenchResult, median } from './bench.ts';
import { commandCost } from './processes.ts';

const ROWS = 1_500_000;
const PAIRS = 5;
const MAX_RATIO = 2;
const COLUMNS = 'id=job,user=who,submit=submitted,duration=runtime_s,gpus=gpus';
const READ_CSV = `
import sys, time, pandas
started = time.perf_counter()
rows = len(pandas.read_csv(sys.argv[1]))
print(rows, time.perf_counter() - started)
`;

/** A table of jobs as a lab would keep it, read into memory by NotebookOS and by pandas. */
export async function run(): Promise<BenchResult[]> {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-bench-'));
  try {
    const path = join(folder, 'jobs.csv');
    writeFileSync(path, table());
    const python = pythonWithPandas();
    await secondsToLoad(path);
    const ours: number[] = [];
    const theirs: number[] = [];
    for (let pair = 0; pair < PAIRS; pair++) {
      ours.push(await secondsToLoad(path));
      if (python !== undefined) theirs.push(secondsOfPandas(python, path));
    }
    const name = 'CSV of 1.5 million jobs read with --columns';
    const command = commandCost(['trace', 'import', path, '--columns', COLUMNS, '--quiet']);
    const whole = { name: 'trace import of it, with the files written', unit: 's' };
    const results = [{ ...whole, value: command.seconds }];
    if (theirs.length === 0)
      return [{ name, value: median(ours), unit: 's', note: 'no pandas here' }, ...results];
    const ratios = ours.map((seconds, pair) => seconds / theirs[pair]!);
    return [
      { name, value: median(ours), unit: 's', peer: median(theirs), note: 'peer: pandas.read_csv' },
      {
        name: 'time / pandas.read_csv, median of 5 pairs',
        value: median(ratios),
        unit: 'ratio',
        target: MAX_RATIO,
        less: true,
      },
      ...results,
    ];
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function table(): string {
  const rows = ['job,who,submitted,runtime_s,gpus,state'];
  let at = Date.UTC(2024, 0, 1);
  for (let job = 0; job < ROWS; job++) {
    const draw = (stream: number, below: number): number =>
      hashFourIntegers(1, stream, job, 0) % below;
    at += draw(0, 6) * 1000;
    const submitted = new Date(at).toISOString().slice(0, 19).replace('T', ' ');
    rows.push(`j${job},user${draw(1, 2000)},${submitted},${draw(2, 9000)},${2 ** draw(3, 4)},DONE`);
  }
  return `${rows.join('\n')}\n`;
}

async function secondsToLoad(path: string): Promise<number> {
  const started = performance.now();
  const { trace } = await loadTrace(path, { columns: COLUMNS });
  if (trace.cells.count !== ROWS) throw new Error(`read ${trace.cells.count} of ${ROWS} jobs`);
  return (performance.now() - started) / 1000;
}

function pythonWithPandas(): string | undefined {
  return [JUPYTER_PYTHON, DEBIAN_PYTHON].find(
    (python) => spawnSync(python, ['-c', 'import pandas'], { stdio: 'ignore' }).status === 0,
  );
}

function secondsOfPandas(python: string, path: string): number {
  const { stdout, stderr } = spawnSync(python, ['-c', READ_CSV, path], { encoding: 'utf8' });
  const [rows, seconds] = stdout.trim().split(' ').map(Number);
  if (rows !== ROWS) throw new Error(`pandas read ${rows} of ${ROWS} rows: ${stderr}`);
  return seconds!;
}
