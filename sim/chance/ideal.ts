import type { PartialConfig } from '../../core/config/options.ts';

/** Moves the state of any kernel in less than a millisecond. */
const AT_ONCE_MB_PER_S = 1e9;

/**
 * Options under which nothing takes time but cells and waiting for GPUs: a cell starts when it is
 * submitted, if there is room. Results can then be checked against those of textbooks. A layer over
 * it can switch single latencies on again.
 */
export const IDEAL: PartialConfig = {
  gatewayMinMs: 0,
  gatewayMaxMs: 0,
  raftCommitMs: [
    [0, 0],
    [100, 0],
  ],
  storeReadMbPerS: AT_ONCE_MB_PER_S,
  storeWriteMbPerS: AT_ONCE_MB_PER_S,
  stateMedianMb: 0,
  coldStartMedianMs: 0,
  prewarmedMinMs: 0,
  prewarmedMaxMs: 0,
  hostStartMeanMs: 0,
  hostStartSdMs: 0,
  hostStopMeanMs: 0,
  hostStopSdMs: 0,
  gpuMemory: 'reloaded',
  deviceStartMs: 0,
  modelSizesMb: {},
  datasetSizesMb: {},
};
