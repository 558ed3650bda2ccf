import { setImmediate as yieldToLoop } from 'node:timers/promises';
import { hostTypesOf } from '../../../core/config/config.ts';
import type { Config, PartialConfig } from '../../../core/config/options.ts';
import { resourceVector } from '../../../core/state/resources.ts';
import {
  FIDELITY_COLUMN_HEADERS,
  fidelityRows,
  fidelitySummaryText,
  measureFidelity,
} from '../../../experiments/fidelity/fidelity.ts';
import { capReplicasToFittingHosts } from '../../../experiments/fidelity/recorded-site.ts';
import { GpuUsageSeries } from '../../../live/client/replay/gpus-in-use.ts';
import { ASSUMED_CUDA_CONTEXT_MB } from '../../../live/client/replay/plan.ts';
import type { HostStatus } from '../../../live/protocol/api/admin-types.ts';
import {
  CHART_COLUMNS,
  type PlayerOrders,
  type SimulationComparison,
} from '../../../live/protocol/api/workload-types.ts';
import { SimulationEngine } from '../../../sim/engine.ts';
import { buildRunConfig, resolvePolicy } from '../../../sim/policy-file.ts';
import type { Trace } from '../../../traces/native/trace.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';

const SLICE = 20_000;
/** Timeout for the preview simulation, which delays the start of the workload. */
const TIMEOUT_MS = 10_000;
const SEEDS = 5;

/**
 * Simulates the trace with the live system's policy and options. Returns the GPUs of running cells
 * in each of CHART_COLUMNS time slices up to `endMs`, or an empty array on timeout. As in the live
 * chart, a shared GPU counts once for each cell.
 */
export async function simulateGpuUsage(
  original: Trace,
  tensorsMb: readonly number[],
  system: NonNullable<PlayerOrders['system']> & { hosts: readonly HostStatus[] },
  endMs: number,
): Promise<number[]> {
  const { policy } = await resolvePolicy(system.policy);
  const given = system.config as PartialConfig;
  const site = capReplicasToFittingHosts(
    siteOf(buildRunConfig(policy, given), system.hosts),
    original,
  );
  const config = buildRunConfig(policy, given, site, { loop: 'closed', untilMs: 0 });
  // Set the trace's CPU and memory needs to 0, because the live replay requests only GPUs too.
  const shapes = original.shapes.map(({ gpuMillis }) => resourceVector(0, 0, gpuMillis, 0));
  const sessions = {
    ...original.sessions,
    gpuMemoryMb: tensorsMb.map((mb) => mb && mb + ASSUMED_CUDA_CONTEXT_MB),
  };
  // Replayed cells sleep, so they do not slow each other.
  const cells = { ...original.cells, utilizationPct: new Uint8Array(original.cells.count) };
  const trace = { ...original, shapes, sessions, cells };
  const usage = new GpuUsageSeries(endMs, CHART_COLUMNS);
  let state: SimulationEngine['core']['state'] | undefined;
  const engine = new SimulationEngine(
    ...([trace, policy, config] as const),
    {
      before: () => undefined,
      after: ({ at }) => usage.set(at, state === undefined ? 0 : runningGpus(state)),
    },
    { endsWithUsers: true },
  );
  ({ state } = engine.core);
  const late = performance.now() + TIMEOUT_MS;
  while (engine.advance(SLICE, endMs)) {
    if (performance.now() > late || interruptController.signal.aborted) return [];
    await yieldToLoop();
  }
  usage.set(endMs, 0);
  return usage.values();
}

function runningGpus({
  sharesGpus,
  totals,
  executions,
}: SimulationEngine['core']['state']): number {
  if (!sharesGpus) return totals.boundGpuMillis / 1000;
  const running = executions.slots.filter(({ state }) => state === 'running');
  return running.reduce((sum, { need }) => sum + need.gpuMillis, 0) / 1000;
}

/** Options for the hosts that are up. A site's own options say only how many may join. */
function siteOf(config: Config, all: readonly HostStatus[]): PartialConfig {
  const hosts = all.filter(({ up }) => up);
  const canShare = hosts.some(({ gpuMemory }) => gpuMemory?.some(({ whyWhole }) => !whyWhole));
  const sharing: PartialConfig = canShare ? {} : { gpuSharing: 'none' };
  if (!config.fixed || config.hostTypes.length > 0 || hosts.length === 0) return sharing;
  const hostTypes = hosts.map(({ id, gpus, gpuMemory }) => ({
    ...hostTypesOf({ ...config, gpusPerHost: gpus, hosts: 1 })[0]!,
    name: id,
    gpuSizesMb: gpuMemory?.slice(0, gpus).map(({ totalMb }) => totalMb),
  }));
  const replicas = Math.min(config.replicas, hosts.length);
  return { ...sharing, hostTypes, hosts: hosts.length, replicas };
}

/** The result of `nbos fidelity` for a run, as a table and as text that starts with `warnings`. */
export async function compareWithSimulation(
  folder: string,
  warnings: readonly string[],
): Promise<SimulationComparison> {
  const fidelity = await measureFidelity(folder, {
    seeds: SEEDS,
    signal: interruptController.signal,
  });
  const { headlines } = fidelity;
  const notes = [...warnings, ...fidelity.warnings].map((each) => `Note: ${each}.`);
  const words = [...notes, fidelitySummaryText(headlines)].join(' ');
  return { words, heads: FIDELITY_COLUMN_HEADERS, rows: fidelityRows(headlines) };
}
