import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { PartialConfig } from '../../core/config/options.ts';
import { GPUS_PER_HOST, PAPER_HOST_COUNT } from '../../experiments/builtin/study-workloads.ts';
import { delaysAfterWarmup, WARMUP_MS } from '../../experiments/builtin/warm-up.ts';
import { findFewestHosts } from '../../experiments/capacity/plan-hosts.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { measureRangeOf, tInterval } from '../../experiments/statistics.ts';
import { modelSizeOptions, SCENARIOS } from '../../sim/scenarios.ts';
import { idealGpuUsageOf, idealPeakGpuMillis } from '../../traces/inspect/ideal-gpu-usage.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { HOUR_MS, play } from '../sim/fair-share-kit.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, intervalText } from './bench.ts';
import { bootstrapBounds } from './bootstrap.ts';
import { CLUSTER, measured, openNotebooks } from './fair.bench.ts';

/** The policies were tuned on the seeds 11 to 50. Never tune on these. */
const SEEDS = Array.from({ length: 20 }, (_, at) => 8_001 + at);
const BASELINE = 'culling-saved';
const LAB_P99_MS = 30_000;
/** The size of the demo's workload for which the baseline needs about 16 servers. */
const LAB_CAPACITY_GPUS = 320;
const QUIET_NOTEBOOKS = 8;
const CROWDED_NOTEBOOKS = 17;

/** The values of each measure, one for each seed. */
class Samples {
  readonly #values = new Map<string, number[]>();

  add(name: string, value: number): void {
    this.#values.set(name, [...this.of(name), value]);
  }

  of(name: string): number[] {
    return this.#values.get(name) ?? [];
  }

  result(name: string, unit: string, target?: number): BenchResult {
    const { mean, ...bounds } = tInterval(this.of(name), measureRangeOf(name));
    const result = { name, value: mean, unit, less: true, note: intervalText(bounds) };
    return target === undefined ? result : { ...result, target };
  }
}

/** Simulates a day. As in the study `scenarios`, the p99 leaves out the cells of the warm-up. */
async function day(trace: Trace, policy: string, options: PartialConfig) {
  const out = mkdtempSync(join(tmpdir(), 'nbos-goals-'));
  try {
    const config = { ...options, warmupMs: WARMUP_MS };
    const { summary } = await simulate({ trace, policy, config, out, reports: ['cells.csv'] });
    const delays = await delaysAfterWarmup({ folder: out });
    return { summary, p99Ms: quantileSorted(delays.sort(), 0.99) };
  } finally {
    rmSync(out, { recursive: true, force: true });
  }
}

/** The demo's comparison: whole days in the scenario `paper`, including their first hours. */
async function demo(): Promise<BenchResult[]> {
  const samples = new Samples();
  const rivals = ['reservation', 'culling', BASELINE];
  const nameOf = (rival: string): string => `demo: GPU-hours saved, notebookos against ${rival}`;
  for (const seed of SEEDS) {
    const trace = await buildTrace({ demo: {} }, seed, true);
    const config = { hosts: PAPER_HOST_COUNT, seed };
    const paid = async (policy: string): Promise<number> =>
      Number((await simulate({ trace, policy, config })).summary['paid_gpu_hours']);
    const own = await paid('notebookos');
    for (const rival of rivals) samples.add(nameOf(rival), 100 * (1 - own / (await paid(rival))));
  }
  return rivals.map((rival) => samples.result(nameOf(rival), '%'));
}

async function cloud(): Promise<BenchResult[]> {
  const samples = new Samples();
  const ratio = `cloud: GPU-hours, ahead / ${BASELINE}`;
  for (const seed of SEEDS) {
    const trace = await buildTrace({ demo: {} }, seed, true);
    const config = { ...SCENARIOS.cloud, hosts: PAPER_HOST_COUNT, seed };
    const paid: number[] = [];
    for (const policy of ['ahead', BASELINE]) {
      const { summary, p99Ms } = await day(trace, policy, config);
      const warmup = await simulate({ trace, policy, config: { ...config, untilMs: WARMUP_MS } });
      paid.push(Number(summary['paid_gpu_hours']) - Number(warmup.summary['paid_gpu_hours']));
      samples.add(`cloud: p99, ${policy}`, p99Ms / 1000);
    }
    samples.add(ratio, paid[0]! / paid[1]!);
  }
  const baseline = samples.result(`cloud: p99, ${BASELINE}`, 's');
  const ahead = samples.result('cloud: p99, ahead', 's', baseline.value);
  return [samples.result(ratio, 'x', 0.9), ahead, baseline];
}

async function lab(): Promise<BenchResult[]> {
  const samples = new Samples();
  const policies = ['notebookos', 'ahead', 'fair'];
  const ratioOf = (name: string): string => `lab: servers, ${name} / ${BASELINE}`;
  const [needed, peak] = [`lab: servers, ${BASELINE}`, "the cells' peak demand"];
  for (const seed of SEEDS) {
    const trace = await buildTrace({ demo: { capacityGpus: LAB_CAPACITY_GPUS } }, seed, true);
    const serversOf = async (policy: string): Promise<number> => {
      const isEnough = async (hosts: number): Promise<boolean> =>
        (await day(trace, policy, { ...SCENARIOS.lab, hosts, seed })).p99Ms <= LAB_P99_MS;
      return (await findFewestHosts(3, 18, { max: 72 }, isEnough)) ?? Number.NaN;
    };
    const baseline = await serversOf(BASELINE);
    samples.add(needed, baseline);
    for (const name of policies) {
      const servers = await serversOf(name);
      samples.add(`lab: servers, ${name}`, servers);
      samples.add(ratioOf(name), servers / baseline);
    }
    const peakServers = Math.ceil(
      idealPeakGpuMillis(idealGpuUsageOf(trace)) / 1000 / GPUS_PER_HOST,
    );
    samples.add(ratioOf(peak), peakServers / baseline);
  }
  return [
    ...policies.map((name) => samples.result(ratioOf(name), 'x', 0.7)),
    samples.result(ratioOf(peak), 'x'),
    samples.result(needed, 'servers'),
    ...policies.map((name) => samples.result(`lab: servers, ${name}`, 'servers')),
  ];
}

function quiet(month: Trace): BenchResult[] {
  const samples = new Samples();
  const nameOf = (policy: string): string => `quiet, 30 GB models: hours lost, ${policy}`;
  for (const seed of SEEDS) {
    const trace = openNotebooks(month, QUIET_NOTEBOOKS, seed);
    const config = { ...CLUSTER, ...modelSizeOptions(30), seed };
    for (const policy of ['fair', 'notebookos']) {
      const { cells } = play(trace, config, { policy, check: false });
      samples.add(nameOf(policy), measured(cells).waitedHours);
    }
  }
  return [samples.result(nameOf('fair'), 'h', 2), samples.result(nameOf('notebookos'), 'h')];
}

/** The time that cells were suspended, and the part in which some host had enough free GPUs. */
function suspendedTime(trace: Trace, seed: number): { allMs: number; besideFreeMs: number } {
  const time = { allMs: 0, besideFreeMs: 0 };
  let last = { at: 0, all: 0, besideFree: 0 };
  const config = { ...CLUSTER, seed };
  play(trace, config, {
    check: false,
    onEvent: ({ at }, _effects, { core }) => {
      time.allMs += last.all * (at - last.at);
      time.besideFreeMs += last.besideFree * (at - last.at);
      const { executions, up, hosts } = core.state;
      const suspended = executions.slots.filter(({ state }) => state === 'suspended');
      const fitting = suspended.filter(({ need }) =>
        up.some((id) => hosts[id]!.idle.gpuMillis >= need.gpuMillis),
      );
      last = { at, all: suspended.length, besideFree: fitting.length };
    },
  });
  return time;
}

function crowded(month: Trace): BenchResult[] {
  const times = SEEDS.map((seed) =>
    suspendedTime(openNotebooks(month, CROWDED_NOTEBOOKS, seed), seed),
  );
  // Pooled over the seeds, because some have almost no suspension.
  const percent = (picks: Float64Array): number =>
    (100 * picks.reduce((sum, at) => sum + times[at]!.besideFreeMs, 0)) /
    picks.reduce((sum, at) => sum + times[at]!.allMs, 0);
  const all = Float64Array.from(times.keys());
  const samples = new Samples();
  const hours = 'crowded: hours suspended';
  for (const { allMs } of times) samples.add(hours, allMs / HOUR_MS);
  const name = 'crowded: suspended while some host had enough free GPUs';
  const note = intervalText(bootstrapBounds(all, percent));
  return [
    { name, value: percent(all), unit: '%', target: 10, less: true, note },
    samples.result(hours, 'h'),
  ];
}

/** The goals of `ahead` and `fair` in the scenarios `cloud` and `lab`. */
export async function run(): Promise<BenchResult[]> {
  const results = [...(await demo()), ...(await cloud()), ...(await lab())];
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const path = join(folder, 'tiresias.csv.gz');
  if (!existsSync(path)) {
    console.error('left out: tiresias.csv.gz; NBOS_TRACES names the folder that has it');
    return results;
  }
  const month = await buildTrace({ path }, 1, false);
  return [...results, ...quiet(month), ...crowded(month)];
}
