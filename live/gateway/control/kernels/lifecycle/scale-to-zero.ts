import type { SchedulerState } from '../../../../../core/state/state.ts';

/** Whether the system gives back its last host when no kernel is awake: `--min-hosts 0`. */
export function scalesToZero({ config }: Readonly<SchedulerState>): boolean {
  return !config.fixed && config.minHosts === 0;
}
