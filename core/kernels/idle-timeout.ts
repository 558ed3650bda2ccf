import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { stopKernel } from './kernel-and-replica-updates.ts';

/** Idle reclamation: stops the containers of sessions that nobody uses. */

const ADOBE_MS = 1_800_000;
const COLAB_MS = 5_400_000;
/** Multiplies the idle timeout of a session that has never run a cell. */
const NEVER_EXECUTED_FACTOR = 1.5;

function idleLimit(state: SchedulerState, session: Session): number {
  const { reclamation, reclaimAfterMs } = state.config;
  const limit =
    reclamation === 'adobe' ? ADOBE_MS : reclamation === 'colab' ? COLAB_MS : reclaimAfterMs;
  return session.executed === 0 ? Math.ceil(limit * NEVER_EXECUTED_FACTOR) : limit;
}

/** Sets the idle timeout of a session that has no cell to run. */
export function armIdleTimeout(state: SchedulerState, session: Session): void {
  if (state.config.reclamation === 'none' || !state.keepsKernels) return;
  state.effects.push({
    kind: 'set-timer',
    timer: 'reclaim',
    key: session.id,
    at: session.lastActiveAt + idleLimit(state, session),
  });
}

/** Handles the idle timeout: stops the kernel, unless the session has been used since. */
export function reclaimIdleKernel(state: SchedulerState, id: number): void {
  const session = state.sessions[id];
  if (session === undefined || session.state !== 'open' || session.active !== -1) return;
  if (session.kernel === 'idle') return;
  if (session.lastActiveAt + idleLimit(state, session) > state.now) return;
  if (session.executed > 0 && state.config.reclaimKeepsState) {
    state.effects.push({ kind: 'write-checkpoint', session: id });
    session.checkpointed = true;
  }
  stopKernel(state, session);
}
