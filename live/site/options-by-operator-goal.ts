import { QUOTA_DEFINITIONS } from '../protocol/api/quotas.ts';

/** The options that `nbos config` and the manual lead with, by what an operator wants to do. */
export const COMMON_OPTIONS_BY_GOAL: Readonly<Record<string, readonly string[]>> = {
  'Limit users': [...Object.values(QUOTA_DEFINITIONS).map(({ option }) => option), 'jobsPerUser'],
  'Limit cells': ['maxCellMs', 'unattendedMs', 'idleGpuMs', 'maxOutputMb'],
  'Share GPUs': ['timeSliceMs', 'userWeights', 'userPriorities', 'parking', 'parkedMb'],
  'Save memory and disk': [
    'keepAwakeDays',
    'hibernateAfterMin',
    'hibernatePinnedAfterMin',
    'forgetAfterDays',
    'keepDeletedDays',
    'undoStates',
    'undoMb',
    'prewarmPerHost',
  ],
  'Logins, files and prices': ['tokenDays', 'signInMs', 'contentsBytes', 'hostPricePerHour'],
};
