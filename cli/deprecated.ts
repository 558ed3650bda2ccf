import { flag, type OptionTable } from './arguments.ts';

/** Deprecated flags, JSON fields and outputs that are kept because users' scripts rely on them. */
export const DEPRECATED_IN_COMMANDS = [
  { name: 'compare --check', use: 'simulate --check' },
  {
    name: 'compare --json, demo --json: policies[].busyGpuHours',
    use: 'runs[].summary.busy_gpu_hours',
  },
  { name: 'compare --json, demo --json: policies[].busyDifference', use: 'policies[].isSameWork' },
  {
    name: 'compare --json, demo --json: policies[].measures[].workDiffers',
    use: 'policies[].isSameWork',
  },
  { name: 'demo: the folder trace/', use: 'working-day/' },
] as const;

export const DEPRECATED_COMPARE_FLAGS: OptionTable = {
  check: {
    ...flag('check the invariants after every step (slow)'),
    deprecated: 'use simulate --check',
  },
};

/** Deprecated fields of a measure in the JSON of a comparison. */
export function deprecatedMeasureFields({ isMarked }: { readonly isMarked: boolean }): object {
  return { workDiffers: isMarked };
}

/** The second folder to which the demonstration writes its trace. */
export const DEPRECATED_DEMO_TRACE = 'trace';
