import type { KernelUnreachable } from '../events.ts';
import { markKernelDirty } from '../state/dirty-marks.ts';
import { releaseExecution } from '../state/resource-ledger.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  activeCell,
  markActiveCellDirty,
  requestKernelReplicas,
  stopKernel,
} from './kernel-and-replica-updates.ts';

/** Takes a kernel off all hosts while its only copy is out of reach, or lets it be placed again. */
export function setKernelUnreachable(
  state: SchedulerState,
  { session: id, on }: KernelUnreachable,
): void {
  const session = state.sessions[id];
  if (session?.state !== 'open' || !state.keepsKernels) return;
  session.isAway = on;
  markKernelDirty(state, id);
  if (!on) return;
  const active = activeCell(state, session);
  if (active?.state === 'container-wait') {
    // The cell has GPUs at the target of a migration, which cannot finish without its source.
    releaseExecution(state, active);
    active.container = -1;
    active.state = 'new';
  }
  stopKernel(state, session);
  requestKernelReplicas(state, session);
  markActiveCellDirty(state, session);
}
