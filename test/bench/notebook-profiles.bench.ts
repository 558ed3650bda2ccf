/**
 * Compares the synthetic profiles with the sessions of the notebooks in NBOS_NOTEBOOKS.
 *
 * The profiles with Run All are fitted to the notebooks of the GitHub repositories mantasu/cs231n
 * (3055b1c) and seloufian/Deep-Learning-Computer-Vision (3f3a790), without the two in
 * eecs498-007/A5, which were not at hand.
 */
import { loadTrace } from '../../traces/formats/load.ts';
import { mean, quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { BenchResult } from './bench.ts';

const PROFILES = ['lab', 'lab-run-all', 'class', 'class-run-all'] as const;
const PERCENTILES = [0, 10, 25, 50, 75, 90, 95, 99, 100];
const QUEUED_WITHIN_MS = 1_000;

/** Divides a trace's cells into batches, as traces/synthesize/colab-cell-times.ts defines them. */
function batchesOf({ sessions, cells }: Trace) {
  const found = {
    sizes: [] as number[],
    firstMs: [] as number[],
    queuedMs: [] as number[],
    pauseMs: [] as number[],
  };
  for (let s = 0; s < sessions.count; s++)
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      const isFirst = c === sessions.firstCell[s];
      const pauseMs = cells.submitMs[c]! - cells.submitMs[c - 1]! - cells.durationMs[c - 1]!;
      const isQueued = !isFirst && pauseMs < QUEUED_WITHIN_MS;
      found.sizes.push(isQueued ? found.sizes.pop()! + 1 : 1);
      (isQueued ? found.queuedMs : found.firstMs).push(cells.durationMs[c]!);
      if (!isFirst && !isQueued) found.pauseMs.push(pauseMs);
    }
  return found;
}

function figuresOf(name: string, trace: Trace): BenchResult[] {
  const { sessions, cells, shapes } = trace;
  const { queuedMs, pauseMs } = batchesOf(trace);
  const runMs = cells.durationMs.reduce((sum, ms) => sum + ms, 0);
  const idleMs = pauseMs.reduce((sum, ms) => sum + ms, 0);
  const withoutGpu = cells.shape.filter((shape) => shapes[shape]!.gpuMillis === 0).length;
  const share = (what: string, part: number, whole: number): BenchResult => ({
    name: `${name}: ${what}`,
    value: (100 * part) / whole,
    unit: '%',
  });
  return [
    {
      ...share('pauses under a second', queuedMs.length, queuedMs.length + pauseMs.length),
      note: `${sessions.count} sessions, ${cells.count} cells`,
    },
    {
      name: `${name}: median cell`,
      value: quantileSorted(sortedCopy(cells.durationMs), 0.5) / 1000,
      unit: 's',
    },
    { name: `${name}: mean cell`, value: runMs / cells.count / 1000, unit: 's' },
    share('time in cells', runMs, runMs + idleMs),
    ...(withoutGpu > 0 ? [share('cells without a GPU', withoutGpu, cells.count)] : []),
  ];
}

/** The tables from which the profiles draw. */
function tablesOf(trace: Trace): BenchResult[] {
  const { sizes, ...times } = batchesOf(trace);
  const several = sizes.filter((size) => size > 1).sort((a, b) => a - b);
  const tables = Object.entries(times).map(([name, values]) => {
    const sorted = sortedCopy(Float64Array.from(values));
    const points = PERCENTILES.map((p) => `p${p} ${Math.round(quantileSorted(sorted, p / 100))}`);
    return {
      name: `notebooks: mean ${name}`,
      value: mean(sorted),
      unit: 'ms',
      note: points.join(', '),
    };
  });
  const note = `those of several cells: ${several.join(', ')}`;
  return [{ name: 'notebooks: batches', value: sizes.length, unit: 'batches', note }, ...tables];
}

export async function run(): Promise<BenchResult[] | string> {
  const folder = process.env['NBOS_NOTEBOOKS'];
  if (!folder) return 'NBOS_NOTEBOOKS names no directory of notebooks';
  const { trace } = await loadTrace(folder);
  const { trace: all } = await loadTrace(folder, { gpuNotebooks: 'all' });
  return [
    ...tablesOf(trace),
    ...figuresOf('notebooks', trace),
    ...figuresOf('also those without a GPU', all),
    ...PROFILES.flatMap((profile) =>
      figuresOf(profile, synthesize({ profile, sessions: 20, hours: 2400, seed: 1 })),
    ),
  ];
}
