import { hostCountBoundsOf } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { GpuTime } from '../../core/record/history/reader.ts';
import { advanceTotals } from '../../core/state/cluster-totals.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import type { FinishedSimulation } from '../../sim/record/end-of-run-files.ts';
import type { RecorderCsvWriters } from '../../sim/record/recorder.ts';
import { largestHostOptions, missingGpuMemoryText } from '../../sim/recorded/gpu-memory.ts';
import { mergeRecordings } from '../../sim/recorded/merge-recordings.ts';
import { recordedWorkToTrace } from '../../sim/recorded/recording-to-trace.ts';
import type { WhatIfBasis } from '../../sim/recorded/what-if-input.ts';
import {
  applyOptionChanges,
  buildRequestedRunConfig,
  buildRunConfig,
  mergeOptions,
  nonDefaultOptions,
} from '../../sim/run-config.ts';
import { runSimulation, type SimulationOutputSink } from '../../sim/simulation.ts';
import { importNoteText } from '../../traces/native/import-notes.ts';
import { chartSeriesOf, type HistorySegment, segmentStartMs } from './chart-series.ts';
import type { WhatIfAnswer, WhatIfScenario, WhatIfSimulationResult } from './chart-types.ts';
import { type GpuTimeSample, GpuTimeSampler } from './gpu-time-samples.ts';
import { knownPolicies } from './policy-registry.ts';

const NO_HOST_SIZE_FOR_PARTITIONS =
  'GPUs per host cannot be changed here: one size for all hosts would replace the hostTypes that give each partition its servers. Change their gpus in the configuration file, and simulate again.';

/**
 * The basis of a what-if on a running site: the work of its journal from `fromMs` on, and its
 * cluster. Undefined if no cell has ended since then.
 */
export function whatIfBasisOfJournal(
  stretches: readonly HistorySegment[],
  fromMs: number,
  { policy, config }: { readonly policy: string; readonly config: Config },
): WhatIfBasis | undefined {
  const parts = stretches.toSorted((a, b) => segmentStartMs(a) - segmentStartMs(b));
  const recordings = parts.map((part) => ({
    ...part,
    untilMs: part.samples.at(-1)?.at ?? 0,
    gpuMemoryMb: part.sharedMemory?.sessionMb,
  }));
  // The times of a trace are whole milliseconds.
  const epochMs = Math.floor(fromMs);
  const work = mergeRecordings(recordings, epochMs);
  const workload = recordedWorkToTrace({ ...work, endMs: Math.floor(work.endMs) }, 'the journal');
  if (workload === undefined) return undefined;
  const hosts = Math.max(1, ...parts.map(({ mostHosts = 0 }) => mostHosts));
  const options = mergeOptions(
    nonDefaultOptions(config, knownPolicies.get(policy)),
    config.fixed ? { hosts } : {},
    // On a site without `gpusPerHost`, hosts have described themselves.
    config.gpusPerHost === 0
      ? largestHostOptions(parts.flatMap((part) => part.hostSizes ?? []))
      : {},
    parts.findLast((part) => part.sharedMemory)?.sharedMemory?.config ?? {},
    workload.options,
  );
  const note = missingGpuMemoryText(
    recordings
      .filter((part) => part.lacksMemory && part.epochMs + part.untilMs > fromMs)
      .map((part) => [Math.max(fromMs, segmentStartMs(part)), part.epochMs + part.untilMs]),
  );
  return { trace: workload.trace, options, policy, epochMs, ...(note && { note }) };
}

/**
 * Simulates the work of `basis` on a changed cluster, until all of it is done. The unchanged
 * cluster is simulated too, so that differences come from the change, not from the simulator or a
 * newer scheduler.
 * @throws NbosError interrupted
 */
export async function simulateWhatIf(
  { policy, hosts, options }: WhatIfScenario,
  basis: WhatIfBasis,
  signal?: AbortSignal,
): Promise<WhatIfAnswer> {
  const changes = { ...options, ...(hosts > 0 && { hosts }) };
  if (changes.gpusPerHost !== undefined && basis.trace.sessions.partition !== undefined)
    return { kind: 'refused', trouble: NO_HOST_SIZE_FOR_PARTITIONS };
  const changed = await simulated(policy, changes, basis, signal);
  if (typeof changed === 'string') {
    // The note may say why the page lacks the run's policy.
    const note = basis.note && !knownPolicies.has(policy) ? ` Note: ${basis.note}.` : '';
    return { kind: 'refused', trouble: changed + note };
  }
  const unchanged = await simulated(basis.policy, {}, basis, signal);
  return { kind: 'simulated', changed, unchanged, recorded: basis.recorded };
}

/** Runs one simulation, or says why it cannot be run. */
async function simulated(
  name: string,
  changes: PartialConfig,
  { trace, options, epochMs, note }: WhatIfBasis,
  signal: AbortSignal | undefined,
): Promise<WhatIfSimulationResult | string> {
  const policy = knownPolicies.get(name);
  if (policy === undefined) return `This page does not have the policy ${name}.`;
  const chart = new ChartOutput();
  const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));
  try {
    // A stored run may name more hosts than its host types allow, and must still be simulated.
    const build = changes.hosts === undefined ? buildRunConfig : buildRequestedRunConfig;
    const config = build(policy, applyOptionChanges(policy, options, changes));
    const result = await runSimulation({ trace, policy, config, signal, pause }, () => chart);
    const { samples } = chart;
    const stretch = { epochMs, samples, cells: [], sessions: [] };
    const untilMs = epochMs + Math.max(1, samples.at(-1)?.at ?? 0);
    const { times, provisioned, bound } = chartSeriesOf([stretch], epochMs, untilMs);
    const aboutWork = result.notes.filter(({ share }) => share !== undefined).map(importNoteText);
    return {
      policy: policy.name,
      hosts: hostCountBoundsOf(config).max,
      times,
      provisioned,
      bound,
      summary: result.summary,
      warnings: [...(note ? [note] : []), ...aboutWork, ...result.warnings],
    };
  } catch (error) {
    if (!(error instanceof NbosError) || error.code === 'interrupted') throw error;
    return `${error.message}. ${error.hint}`;
  }
}

/** Samples a simulation for the chart, in the place of timeline.csv. */
class ChartOutput implements SimulationOutputSink {
  samples: readonly GpuTimeSample[] = [];
  #sampler: GpuTimeSampler | undefined;

  open(): RecorderCsvWriters {
    const before = (at: number, state: SchedulerState | undefined): void => {
      this.#sampler ??=
        state &&
        new GpuTimeSampler(state.now, {
          gpuTimeAt: (time) => gpuTimeOf(state, time),
          memory: () => undefined,
        });
      this.#sampler?.before(at);
    };
    return { timeline: { before, finish: () => undefined, warnings: () => [] } };
  }

  close({ endMs }: FinishedSimulation): void {
    if (this.#sampler) this.samples = [...this.#sampler.list, this.#sampler.upTo(endMs)];
  }
}

function gpuTimeOf({ totals: now, config }: SchedulerState, at: number): GpuTime {
  const totals = { ...now };
  advanceTotals(totals, at, config.replicas);
  const { provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs } = totals;
  return { at: totals.at, provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs };
}
