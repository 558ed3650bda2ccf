import { setImmediate as yieldToLoop } from 'node:timers/promises';
import type { PartialConfig } from '../../core/config/options.ts';
import { vector } from '../../core/state/resources.ts';
import {
  FIDELITY_HEADS,
  fidelityOf,
  fidelityRows,
  fidelityWords,
} from '../../experiments/fidelity/fidelity.ts';
import {
  CHART_COLUMNS,
  type Comparison,
  type PlayerOrders,
} from '../../live/api/workload-types.ts';
import { Usage } from '../../live/client/replay/gpus-in-use.ts';
import { Engine } from '../../sim/engine.ts';
import { configFor, resolvePolicy } from '../../sim/policy-file.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { interruption } from '../arguments.ts';

const SLICE = 20_000;
/** Timeout for the preview simulation, which delays the start of the workload. */
const TIMEOUT_MS = 10_000;
const SEEDS = 5;

/**
 * Simulates the trace with the live system's policy and options. Returns the number of busy GPUs in
 * each of CHART_COLUMNS time slices up to `endMs`, or an empty array on timeout.
 */
export async function simulatedUsage(
  original: Trace,
  system: NonNullable<PlayerOrders['system']>,
  endMs: number,
): Promise<number[]> {
  const { policy } = await resolvePolicy(system.policy);
  const given = system.config as PartialConfig;
  const config = configFor(policy, given, { loop: 'closed', untilMs: 0 });
  // Set the trace's CPU and memory needs to 0, because the live replay requests only GPUs too.
  const shapes = original.shapes.map(({ gpuMillis }) => vector(0, 0, gpuMillis, 0));
  const trace = { ...original, shapes };
  const usage = new Usage(endMs, CHART_COLUMNS);
  let totals: Engine['core']['state']['totals'] | undefined;
  const engine = new Engine(
    ...([trace, policy, config] as const),
    {
      before: () => undefined,
      after: ({ at }) => usage.set(at, (totals?.boundGpuMillis ?? 0) / 1000),
    },
    { endsWithUsers: true },
  );
  ({ totals } = engine.core.state);
  const late = performance.now() + TIMEOUT_MS;
  while (engine.advance(SLICE, endMs)) {
    if (performance.now() > late || interruption.signal.aborted) return [];
    await yieldToLoop();
  }
  usage.set(endMs, 0);
  return usage.values();
}

/** The result of `nbos fidelity` for a run, as a table and as text that starts with `warnings`. */
export async function comparison(folder: string, warnings: readonly string[]): Promise<Comparison> {
  const fidelity = await fidelityOf(folder, { seeds: SEEDS, signal: interruption.signal });
  const { headlines } = fidelity;
  const words = [...warnings.map((each) => `Note: ${each}.`), fidelityWords(headlines)].join(' ');
  return { words, heads: FIDELITY_HEADS, rows: fidelityRows(headlines) };
}
