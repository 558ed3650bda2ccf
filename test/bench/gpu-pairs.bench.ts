import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import { OPTIONS } from '../../core/config/options.ts';
import { drawGpuLoad, sharedGpuSpeed } from '../../sim/chance/gpu-load.ts';
import { mean, quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import type { BenchResult } from './bench.ts';

/** The files to fetch into NBOS_TRACES, each with its repository on GitHub and its folder there. */
const FILES = {
  'single_data.csv': 'S-Lab-System-Group/Lucid, simulation/analyzer',
  'colocate_info.csv': 'S-Lab-System-Group/Lucid, simulation/data',
  'simulation_throughputs.json': 'stanford-futuredata/gavel, scheduler',
};
const SWITCHING = OPTIONS.switchingShare.default;
const AT_FULL_LOAD = sharedGpuSpeed(2, SWITCHING);

type Row = Record<string, string>;
/** By GPU and job: its throughput alone (`null`), and with each other job the throughputs of both. */
type Throughputs = Record<string, Record<string, Record<string, number | [number, number]>>>;

/** The simulator's speed of two cells on one GPU, against pairs of trainings that others measured. */
export async function run(): Promise<BenchResult[] | string> {
  const folder = process.env['NBOS_TRACES'] ?? '.';
  const missing = Object.entries(FILES).filter(([name]) => !existsSync(join(folder, name)));
  if (missing.length > 0)
    return `NBOS_TRACES lacks ${missing.map(([name, source]) => `${name} (${source})`).join(', ')}`;
  const [alone, pairs, gavel] = Object.keys(FILES).map((name) =>
    readFileSync(join(folder, name), 'utf8'),
  );
  const rowsOf = (text: string): Row[] => parse(text, { columns: true });
  return [...againstLucid(rowsOf(alone!), rowsOf(pairs!)), ...againstGavel(JSON.parse(gavel!))];
}

function againstLucid(alone: readonly Row[], rows: readonly Row[]): BenchResult[] {
  const keyOf = (row: Row, side = ''): string =>
    ['model', 'dataset', 'batchsize', 'amp'].map((name) => row[name + side]).join();
  const loads = new Map(alone.map((row) => [keyOf(row), Number(row['gpu_util']) / 100]));
  const pairs = rows
    .filter((row) =>
      ['1', '2'].every((side) => row[`gpu_num${side}`] === '1' && loads.has(keyOf(row, side))),
    )
    .map((row) => ({
      measured: (Number(row['speed1']) + Number(row['speed2'])) / 2,
      simulated: sharedGpuSpeed(
        loads.get(keyOf(row, '1'))! + loads.get(keyOf(row, '2'))!,
        SWITCHING,
      ),
    }));
  const sorted = sortedCopy(Float64Array.from(loads.values()));
  const deciles = Array.from({ length: 11 }, (_, at) =>
    Math.round(100 * quantileSorted(sorted, at / 10)),
  );
  const fullError = mean(pairs.map(({ measured }) => Math.abs(AT_FULL_LOAD - measured)));
  return [
    {
      name: `Lucid: mean load of ${loads.size} trainings`,
      value: 100 * mean([...sorted]),
      unit: '%',
      note: `deciles: ${deciles.join(', ')}`,
    },
    {
      name: `Lucid: simulated speed of ${pairs.length} pairs`,
      value: mean(pairs.map(({ simulated }) => simulated)),
      unit: 'share',
      peer: mean(pairs.map(({ measured }) => measured)),
    },
    {
      name: 'Lucid: mean absolute error',
      value: mean(pairs.map(({ simulated, measured }) => Math.abs(simulated - measured))),
      unit: 'share',
      note: `at full load: ${fullError.toFixed(3)}`,
    },
  ];
}

/** Gavel recorded no loads, so its pairs are compared with the mean over drawn loads. */
function againstGavel(throughputs: Throughputs): BenchResult[] {
  const loads = Array.from({ length: 100 }, (_, at) => drawGpuLoad((at + 0.5) / 100));
  const drawn = mean(loads.flatMap((a) => loads.map((b) => sharedGpuSpeed(a + b, SWITCHING))));
  return ['k80', 'p100', 'v100'].map((gpu) => {
    const onOneGpu = Object.entries(throughputs[gpu]!).filter(([job]) => job.endsWith(', 1)'));
    // A throughput of 0 marks a pair that did not fit.
    const speeds = onOneGpu.flatMap(([, beside]) =>
      Object.values(beside).flatMap((pair) =>
        Array.isArray(pair) && pair[0] > 0 ? pair[0] / Number(beside['null']) : [],
      ),
    );
    const errorOf = (speed: number): string => (speed - mean(speeds)).toFixed(2);
    return {
      name: `Gavel, ${gpu}: simulated speed of ${speeds.length} pairs`,
      value: drawn,
      unit: 'share',
      peer: mean(speeds),
      note: `error: ${errorOf(drawn)}; at full load: ${errorOf(AT_FULL_LOAD)}`,
    };
  });
}
