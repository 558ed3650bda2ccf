import { defineOptionGroup } from './option.ts';

/**
 * Options for fair sharing of a full cluster. They apply while users take turns: under the policies
 * `fair` and `shared`, or with `queueOrder=fair`.
 */
export const FAIR_SHARE_OPTIONS = defineOptionGroup('turns', {
  timeSliceMs: {
    default: 60_000,
    max: 2_592_000_000,
    unit: 'ms',
    source: 'guess',
    meaning:
      'run time after which a cell can be paused for a waiting one; 0: only cells marked as background work are paused',
  },
  suspendShare: {
    default: 0.1,
    fraction: true,
    min: 0.001,
    max: 1_000,
    source: 'guess',
    meaning: 'pausing and resuming a cell may take at most this share of the time that it has run',
  },
  usageMemoryMs: {
    default: 10_800_000,
    min: 1_000,
    max: 31_536_000_000,
    unit: 'ms',
    source: 'guess',
    meaning:
      "time constant of the moving average of each user's GPU use, which orders waiting cells",
  },
  backgroundCharge: {
    default: 0.25,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning: "weight of a background cell's GPU time in its user's fair share; other cells count 1",
  },
  userWeights: {
    default: {} as Readonly<Record<string, number>>,
    type: 'numbers',
    source: 'code',
    meaning:
      "users' relative shares when they compete for GPUs, as in `--set userWeights.USER=2`; others have 1",
  },
  userPriorities: {
    default: {} as Readonly<Record<string, number>>,
    type: 'numbers',
    source: 'code',
    meaning:
      'cells of users with a higher number come first, with `--set userPriorities.USER=1`; others have 0',
  },
});
