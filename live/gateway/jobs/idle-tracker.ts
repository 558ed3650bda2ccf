import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import type { ShellCloseReason } from '../../protocol/api/job-types.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord } from './job-record.ts';

/** A prompt counts as in use for this long after its last command or keystroke. */
const QUIET_MS = 5_000;

/** What runs in a shell, as `live/helper/job/shell.py` reports it. */
export const SHELL_ACTIVITY_SCHEMA = z.object({
  /** names of the programs that the shell has started */
  programs: z.array(z.string().max(64)).max(16),
  /** false if there are only prompts, also inside tmux */
  isBusy: z.boolean(),
  hasShell: z.boolean(),
});
export type ShellActivity = z.infer<typeof SHELL_ACTIVITY_SCHEMA>;

const NOT_STARTED: ShellActivity = { programs: [], isBusy: false, hasShell: true };

/** Tracks whether anybody or anything still uses a job, and decides when an unused one ends. */
export class JobIdleTracker {
  /** undefined until the shell has reported to this gateway */
  #activity: ShellActivity | undefined;
  /** Clients send empty input as a heartbeat. */
  #clientAt = Date.now();
  /** the time of the last keystroke, or of the last change of activity */
  #usedAt = Date.now();

  get activity(): ShellActivity | undefined {
    return this.#activity;
  }

  /** Whether the job is a shell that only shows prompts, and nobody types. */
  get isIdle(): boolean {
    return this.#activity?.isBusy === false && Date.now() - this.#usedAt > QUIET_MS;
  }

  clientSeen(hasTyped: boolean): void {
    this.#clientAt = Date.now();
    if (hasTyped) this.#usedAt = Date.now();
  }

  reported(activity: ShellActivity): void {
    if (!isDeepStrictEqual(activity, this.#activity)) this.#usedAt = Date.now();
    this.#activity = activity;
  }

  /** `client-gone` is for jobs to which no client can return. */
  verdict(
    record: JobRecord,
    jobClientMs: number,
    isDraining: boolean,
  ): ShellCloseReason | 'client-gone' | undefined {
    const { canReattach, outlivesShell, clientMs = jobClientMs } = jobRoleRulesOf(record);
    const isGone = Date.now() - this.#clientAt > clientMs;
    if (isGone && !canReattach) return 'client-gone';
    const activity = record.isSent ? this.#activity : NOT_STARTED;
    if (activity === undefined || activity.isBusy) return undefined;
    const idleMs = Date.now() - this.#usedAt;
    if (isDraining && idleMs > QUIET_MS) return 'drain';
    // A tmux session that holds no GPU stays, even if it only shows prompts.
    const isKept = outlivesShell && activity.programs.length > 0;
    return isGone && idleMs > clientMs && !isKept ? 'idleness' : undefined;
  }
}
