import type { LatencyQuantiles, PartialConfig } from '../../core/config/options.ts';
import { pluralize } from '../../core/number-text.ts';
import { mean, quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import type { StepDurationSamples } from './step-duration-samples.ts';

/**
 * Simulator options that reproduce a live run's step durations, as quantiles of each step. Steps
 * that did not occur keep their defaults. Model and data set sizes are cleared, because loading
 * them would add time that no live cell spent.
 */
export function fittedLatencies(samples: StepDurationSamples): PartialConfig {
  const { election, executorChange } = samples;
  const deviceStartMs = mean(samples.deviceLoad);
  return {
    ...table('requestHopMs', samples.requestHop),
    ...table('replyHopMs', samples.replyHop),
    // Estimate the Raft commit time from the elections in which the same kernel replica won again.
    // If the live run had none, use the elections that a different replica won.
    ...table('raftCommitMs', election.length > 0 ? election : executorChange),
    ...table('executorChangeMs', executorChange),
    ...table('stateCommitMs', samples.stateCommit),
    ...table('soloStartMs', samples.soloStart),
    ...table('soloCommitMs', samples.soloCommit),
    ...table('migrationMs', samples.migration),
    ...table('stateReadMs', samples.stateRead),
    ...table('stateWriteMs', samples.stateWrite),
    ...starts(samples),
    ...hostStarts(samples.hostStart),
    ...gpuTimes(samples),
    deviceStartMs: Number.isNaN(deviceStartMs) ? 0 : deviceStartMs,
    modelSizesMb: {},
    datasetSizesMb: {},
    oversizedShare: 0,
    scriptShare: 0,
    slowStartShare: 0,
    storeFailureShare: 0,
  };
}

/** A transfer speed so high that simulated copies to and from a GPU take no time, in GB/s. */
const AT_ONCE_GB_PER_S = 1e6;

/**
 * Options for a trace with GPU memory. A measured step already includes the copying of tensors, so
 * the simulator must not add it. Steps that were not measured keep the site's speeds.
 */
export function noTransferTimeOptions({
  parkMs,
  unparkMs,
  rebuildMs,
}: PartialConfig): PartialConfig {
  return {
    hostToDeviceGbPerS: AT_ONCE_GB_PER_S,
    ...(parkMs !== undefined && { parkGbPerS: AT_ONCE_GB_PER_S }),
    ...(unparkMs !== undefined && { unparkGbPerS: AT_ONCE_GB_PER_S }),
    ...(rebuildMs !== undefined && { stateLoadMbPerS: 1000 * AT_ONCE_GB_PER_S }),
  };
}

const PERCENTS = [0, 5, 10, 20, 30, 40, 50, 60, 70, 80, 85, 90, 95, 97.5, 99, 100] as const;

/**
 * Sets the option `name` to the quantiles of the measured durations. The simulator samples random
 * durations by interpolating between these quantiles.
 */
function table<Name extends keyof PartialConfig>(
  name: Name,
  samples: readonly number[],
): PartialConfig {
  if (samples.length === 0) return {};
  const sorted = sortedCopy(Float64Array.from(samples));
  const points: LatencyQuantiles = PERCENTS.map(
    (percent) => [percent, quantileSorted(sorted, percent / 100)] as const,
  );
  return { [name]: points };
}

/**
 * Simulator options for container start times, fitted to a live run. The start of a new kernel uses
 * only the fastest observed time. Live users sent their first cell after the kernel was ready, so
 * the recorded submit times already include that wait.
 */
function starts({
  coldStart,
  poolStart,
  prewarmedStart,
  openingStart,
  renewal,
}: StepDurationSamples): PartialConfig {
  return {
    // If no cell waited for a cold start, use the start times of the prewarm pool's containers.
    ...table('coldStartMs', coldStart.length > 0 ? coldStart : poolStart),
    ...table('poolStartMs', poolStart),
    ...table('prewarmedStartMs', prewarmedStart),
    ...table('renewalMs', renewal),
    ...table('openingStartMs', openingStart.length === 0 ? [] : [Math.min(...openingStart)]),
  };
}

function hostStarts(samples: readonly number[]): PartialConfig {
  if (samples.length === 0) return {};
  const middle = mean(samples);
  const sd = Math.sqrt(mean(samples.map((each) => (each - middle) ** 2)));
  return { hostStartMeanMs: middle, hostStartSdMs: sd };
}

/**
 * Simulator options for a live run's median times to park a kernel process (move its GPU memory to
 * host memory), and to restore, end and rebuild a process. The simulator adds no transfer time on
 * top, because `fittedLatencies` clears the model sizes.
 */
function gpuTimes(samples: StepDurationSamples): PartialConfig {
  const median = (list: readonly number[]): number | undefined =>
    list.length === 0 ? undefined : quantileSorted(sortedCopy(Float64Array.from(list)), 0.5);
  const both = median(samples.parkAndRestore);
  const restored = median(samples.restore);
  const parked = median(samples.park) ?? (both && Math.max(0, both - (restored ?? both / 2)));
  const parkMs = both === undefined ? parked : Math.min(parked!, both);
  // A cell may wait for two steps in a row: another process is moved off the GPU (`parkMs`), then
  // the cell's own process is moved back. Such a wait minus `parkMs` is a further sample of the
  // restore time.
  const afterParking = samples.parkAndRestore.map((ms) => Math.max(0, ms - parkMs!));
  const times = {
    parkMs,
    unparkMs: median([...samples.restore, ...afterParking]),
    processEndMs: median(samples.processEnd),
    rebuildMs: median(samples.rebuild),
  };
  return Object.fromEntries(Object.entries(times).filter(([, ms]) => ms !== undefined));
}

/** With fewer measurements, one slow parking can decide the median. */
const ENOUGH_PARKINGS = 10;

/** Warns if the simulated times for parking and restoring rest on few measurements. */
export function fewParkingSamplesWarnings(samples: StepDurationSamples): string[] {
  const count = samples.park.length + samples.restore.length + samples.parkAndRestore.length;
  if (count === 0 || count >= ENOUGH_PARKINGS) return [];
  const { parkMs = 0, unparkMs = 0 } = gpuTimes(samples);
  const seconds = ((parkMs + unparkMs) / 1000).toFixed(1);
  return [
    `the ${seconds} s for parking and restoring come from only ${pluralize(count, 'measurement')}, so simulated waits are uncertain. Replay more users, or at a lower speed`,
  ];
}
