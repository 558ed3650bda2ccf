import type { PartialConfig } from '../../core/config/options.ts';

/** A transfer rate so high that reading or writing a kernel's state takes practically no time. */
const AT_ONCE_MB_PER_S = 1e9;

/**
 * Options that remove all overheads, so that only running cells and waiting for GPUs take time.
 * Results can then be checked against queueing theory. Options applied on top of these can switch
 * individual latencies on again.
 */
export const ZERO_OVERHEAD_OPTIONS: PartialConfig = {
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
  modelSizesFrom: 'options',
  datasetSizesMb: {},
};
