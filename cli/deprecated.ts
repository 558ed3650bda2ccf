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

/**
 * Returns the deprecated field `workDiffers` of a measure in `nbos compare --json`. It is true if
 * the measure is not comparable, because the policy and the baseline did different work.
 */
export function deprecatedMeasureFields({ isMarked }: { readonly isMarked: boolean }): object {
  return { workDiffers: isMarked };
}

/** Deprecated folder name: `nbos demo` copies its trace there for scripts that use the old path. */
export const DEPRECATED_DEMO_TRACE = 'trace';
