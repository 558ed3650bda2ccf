import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import seedrandom from 'seedrandom';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { type ResourceVector, resourceVector } from '../../core/state/resources.ts';
import bestFit from '../../experiments/examples/policies/best-fit.ts';
import fgd from '../../experiments/examples/policies/fgd.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { readOpenbNodes } from '../../traces/formats/openb.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { publishedTrace } from '../support/skip.ts';
import type { BenchResult } from './bench.ts';

const SEEDS = 10;
/** Pods arrive 1 ms apart, so the mean allocation over this time is the final one. */
const RUN_MS = 360_000_000;
const PUBLISHED = [
  ['random', batchFcfsPolicy, 86.3],
  ['best fit', bestFit, 92.9],
  ['FGD', fgd, 95.2],
] as const;

/** The requests of all pods, including those that the importer omits because they never ran. */
function readPods(path: string): ResourceVector[] {
  const rows = gunzipSync(readFileSync(path)).toString().trim().split('\n').slice(1);
  return rows.map((row) => {
    const [, cpuMillis, mib, gpus, share] = row.split(',').map(Number);
    return resourceVector(cpuMillis!, Math.floor(mib! * 1.048576), gpus! * share!, 0);
  });
}

/** Pods are drawn at random until they ask for all GPUs, and never leave. */
function arrivals(pods: readonly ResourceVector[], gpus: number, seed: number): Trace {
  const random = seedrandom(String(seed));
  const builder = new TraceBuilder();
  for (let at = 0, asked = 0; asked < 1000 * gpus; at++) {
    const shape = pods[Math.floor(random() * pods.length)]!;
    const session = builder.addSession({ id: `p${at}`, startMs: at, endMs: 3 * RUN_MS });
    builder.addCell({ session, submitMs: at, durationMs: 2 * RUN_MS, shape });
    asked += shape.gpuMillis;
  }
  return builder.build({ name: 'openb', source: 'pods in random order' });
}

/** Repeats the main experiment of Weng et al., USENIX ATC 2023, with the example policies. */
export async function run(): Promise<BenchResult[] | string> {
  const [podFile, nodeFile] = ['openb_pods.csv.gz', 'openb_nodes.csv'].map(publishedTrace);
  if (!podFile || !nodeFile) return 'openb_pods.csv.gz and openb_nodes.csv are not in $NBOS_TRACES';
  const pods = readPods(podFile);
  const hostTypes = (await readOpenbNodes(nodeFile)).filter(({ gpus }) => gpus > 0);
  const hosts = hostTypes.reduce((sum, type) => sum + type.maxHosts, 0);
  const gpus = hostTypes.reduce((sum, type) => sum + type.gpus * type.maxHosts, 0);
  const cluster = {
    ...ZERO_OVERHEAD_OPTIONS,
    hostTypes,
    hosts,
    fixed: true,
    starvationMs: 0,
    untilMs: RUN_MS,
  };
  const results: BenchResult[] = [];
  for (const [name, policy, published] of PUBLISHED) {
    const shares: number[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      const trace = arrivals(pods, gpus, seed);
      const { summary } = await simulate({ trace, policy, config: { ...cluster, seed } });
      shares.push(100 * Number(summary['utilization']));
      console.error(`${name}, seed ${seed}: ${shares.at(-1)!.toFixed(1)} %`);
    }
    const mean = shares.reduce((a, b) => a + b) / SEEDS;
    const range = `${Math.min(...shares).toFixed(1)} to ${Math.max(...shares).toFixed(1)}`;
    results.push({
      name: `${name}: GPUs allocated, distance from the published ${published} %`,
      value: Math.abs(mean - published),
      unit: 'points',
      target: 1,
      less: true,
      note: `${mean.toFixed(1)} % (${range}) of ${gpus} GPUs on ${hosts} hosts`,
    });
  }
  return results;
}
