import { resolveConfig } from '../../core/config/config.ts';
import { type Config, OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import type { Effect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { Event } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { Engine, type Observer } from '../../sim/engine.ts';
import type { Simulated, WhatIf, WhatIfAnswer } from './chart.ts';
import { ClusterDelays, linesOf } from './lines.ts';
import { policies } from './policies.ts';
import { Samples } from './samples.ts';
import { traceOf, type Work, type WorkTrace } from './work.ts';

/** The recorded work and cluster that a what-if scenario is based on. */
export interface Reality {
  readonly parts: readonly (Work & { readonly mostGpus?: number })[];
  readonly fromMs: number;
  readonly untilMs: number;
  /** name of the policy, or path of its file */
  readonly policy: string;
  readonly config: Config;
  /** the most hosts that were up at once */
  readonly mostHosts: number;
}

const SLICE = 20_000;

/**
 * Simulates the recorded work on a changed cluster. The unchanged cluster is simulated too, so that
 * differences come from the change, not from the simulator or a newer scheduler. `pause` is awaited
 * periodically; if it resolves with false, the run is cancelled and the result is undefined.
 */
export async function tryOut(
  asked: WhatIf,
  reality: Reality,
  pause: () => Promise<boolean>,
): Promise<WhatIfAnswer | undefined> {
  const { parts, fromMs, untilMs, config, mostHosts, policy } = reality;
  const asItWas = { policy, hosts: config.fixed ? mostHosts : config.hosts, options: {} };
  const wanted = { ...asked, hosts: asked.hosts || asItWas.hosts };
  const work = traceOf(parts, fromMs, untilMs);
  if (work === undefined || work.trace.cells.count === 0)
    return refused(wanted, 'No cell was recorded in this period.');
  const tried = await simulated(wanted, work, reality, pause);
  if (typeof tried !== 'object') return tried === undefined ? undefined : refused(wanted, tried);
  const unchanged = await simulated(asItWas, work, reality, pause);
  if (unchanged === undefined) return undefined;
  return { wanted, trouble: '', ...tried, unchanged };
}

/** Runs one simulation. Returns an error message on failure, or undefined if cancelled. */
async function simulated(
  wanted: WhatIf,
  work: WorkTrace,
  reality: Reality,
  pause: () => Promise<boolean>,
): Promise<Simulated | string | undefined> {
  const { fromMs, untilMs } = reality;
  const policy = policies.get(wanted.policy);
  if (policy === undefined) return `This page does not have the policy ${wanted.policy}.`;
  const config = { ...configOf(wanted, policy, reality), loop: work.loop };
  const { hosts, replicas } = config;
  if (hosts < replicas) {
    const few = `a kernel's ${replicas} replicas need one host each, but the cluster would have ${hosts}`;
    return `No cell would run: ${few}.`;
  }
  const seen = new Seen();
  try {
    const engine = new Engine(work.trace, policy, config, seen);
    const samples = new Samples(engine.core.state);
    seen.samples = samples;
    while (engine.advance(SLICE, untilMs - fromMs)) if (!(await pause())) return undefined;
    const list = [...samples.list, samples.upTo(untilMs - fromMs)];
    const tried = { epochMs: fromMs, samples: list, cells: [], sessions: [] };
    const { times, provisioned, bound, totals } = linesOf([tried], fromMs, untilMs);
    return {
      times,
      provisioned,
      bound,
      cells: seen.count,
      provisionedGpuHours: totals.provisionedGpuHours,
      delay: seen.sum / 1000 / Math.max(1, seen.count),
    };
  } catch (error) {
    if (error instanceof NbosError) return `${error.message}. ${error.hint}`;
    throw error;
  }
}

/** Observes a what-if simulation: collects samples and the delays of completed cells. */
class Seen implements Observer {
  sum = 0;
  count = 0;
  samples: Samples | undefined;
  readonly #delays = new ClusterDelays();

  before(at: number): void {
    this.samples?.before(at);
  }

  after({ at }: Event, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      const delayMs = this.#delays.of(effect.execution.session, effect.execution, at);
      if (effect.status !== 'completed') continue;
      this.sum += delayMs;
      this.count++;
    }
  }
}

function refused(wanted: WhatIf, trouble: string): WhatIfAnswer {
  const none = { times: [], provisioned: [], bound: [], provisionedGpuHours: 0 };
  return { wanted, trouble, ...none, delay: 0, cells: 0, unchanged: trouble };
}

/**
 * The scenario's configuration, in layers: its policy's defaults, the real cluster's non-default
 * options, then the requested changes.
 */
function configOf(
  { hosts, options }: WhatIf,
  policy: Policy,
  { config, policy: real, parts }: Reality,
) {
  const usual = resolveConfig(policies.get(real)?.defaults ?? {}) as unknown as Record<
    string,
    unknown
  >;
  const told = Object.entries(config).filter(([name, value]) => {
    const isUsual = JSON.stringify(usual[name]) === JSON.stringify(value);
    return name in OPTIONS && !isUsual;
  });
  // Fixed hosts were already up when the chart begins, so they need no boot time.
  const start = config.fixed ? { hostStartMeanMs: 0, hostStartSdMs: 0 } : {};
  // On a site without `gpusPerHost`, hosts have described themselves, and replicas were a target.
  const gpusPerHost = Math.max(0, ...parts.map(({ mostGpus = 0 }) => mostGpus));
  const replicas = hosts < config.replicas && { replicas: 1 };
  const described = config.gpusPerHost === 0 ? { gpusPerHost, ...replicas } : {};
  const layers = [
    policy.defaults,
    Object.fromEntries(told) as PartialConfig,
    start,
    { hosts },
    described,
  ];
  const resolved = resolveConfig(...layers, options);
  return policy.replicated ? resolved : { ...resolved, replicas: 1 };
}
