import type { Execution } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';
import { fairShareUserOf, URGENCY } from '../state/user-fair-share.ts';
import { bySubmission } from '../state/wait-queue.ts';

/** The order within one user's work: notebook cells first, then jobs by submission. */

export function haveSameUser({ sessions }: SchedulerState, a: Execution, b: Execution): boolean {
  return fairShareUserOf(sessions[a.session]!) === fairShareUserOf(sessions[b.session]!);
}

/**
 * Whether the execution is a job that must wait behind its user's cells and earlier jobs. An
 * interrupted job is exempt, because it needs GPUs in order to stop.
 */
export function mustJobWaitBehindUser({ turn }: Execution): boolean {
  return turn!.isJob === true && turn!.interrupt !== 'waits' && turn!.interrupt !== 'waits-again';
}

/**
 * Lowers each waiting job's urgency, so that the job cannot overtake its user's waiting notebook
 * cells and earlier jobs.
 */
export function rankJobsBehindOwnWork(cellsOfUser: readonly Execution[]): void {
  const waiting = cellsOfUser
    .filter(({ host, state: at, need }) => host === -1 && at !== 'replying' && need.gpuMillis > 0)
    .filter(({ turn }) => turn!.urgency !== URGENCY.background)
    .sort(
      (a, b) =>
        Number(mustJobWaitBehindUser(a)) - Number(mustJobWaitBehindUser(b)) || bySubmission(a, b),
    );
  let weakest = 0;
  for (const execution of waiting) {
    weakest = Math.max(weakest, execution.turn!.urgency);
    if (mustJobWaitBehindUser(execution)) execution.turn!.urgency = weakest;
  }
}
