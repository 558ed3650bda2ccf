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
      'run time after which a cell can be suspended for another; 0: only background cells give way',
  },
  suspendShare: {
    default: 0.1,
    fraction: true,
    min: 0.001,
    max: 1_000,
    source: 'guess',
    meaning:
      'parking and restoring a running cell take at most this share of the time that it has run',
  },
  usageMemoryMs: {
    default: 10_800_000,
    min: 1_000,
    max: 31_536_000_000,
    unit: 'ms',
    source: 'guess',
    meaning: "time constant of the moving average of a user's GPUs, by which cells are ordered",
  },
  backgroundCharge: {
    default: 0.25,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning: "how much a background cell counts against its user's share; others count 1",
  },
  userWeights: {
    default: {} as Readonly<Record<string, number>>,
    type: 'numbers',
    source: 'code',
    meaning:
      'shares of users who all want more than there is, with `--set userWeights.USER=2`; others have 1',
  },
  userPriorities: {
    default: {} as Readonly<Record<string, number>>,
    type: 'numbers',
    source: 'code',
    meaning:
      'cells of users with a higher number come first, with `--set userPriorities.USER=1`; others have 0',
  },
});
