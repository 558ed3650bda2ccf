import { formatUtcDay, type ShutdownStateRef, shutdownStateName } from '../log/entries.ts';

/** Something that an administrator has done to another user's notebook or job. */
export interface AdminIntervention {
  /** in ms since the epoch */
  readonly at: number;
  /** the administrator */
  readonly by: string;
  readonly action: keyof typeof INTERVENTION_VERBS;
  /** the owner of the notebook or job */
  readonly user: string;
  readonly kernel: string;
  /** the notebook's path, or the name of the job's kernel */
  readonly path: string;
  readonly job?: string | undefined;
  /** for a restart: the state that has the variables from before it */
  readonly kept?: ShutdownStateRef | undefined;
}

export const INTERVENTION_VERBS = {
  interrupt: 'interrupted',
  restart: 'restarted',
  hibernate: 'hibernated',
  'shut-down': 'shut down',
  cancel: 'cancelled',
} as const;

/** Tells the owner who did what to `what`, such as "this kernel". `when` follows if it is given. */
export function interventionText(
  { by, action, kept }: AdminIntervention,
  what: string,
  when = '',
): string {
  const done = `${by} (an administrator) ${INTERVENTION_VERBS[action]} ${what}${when && ` ${when}`}.`;
  if (kept === undefined) return done;
  return `${done} To get back the variables from before, run "%undo ${shutdownStateName(kept)}" by ${formatUtcDay(kept.until)}.`;
}
