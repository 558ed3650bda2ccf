import type { KernelAway } from '../events.ts';
import { release } from '../state/ledger.ts';
import { markKernel } from '../state/marks.ts';
import type { State } from '../state/state.ts';
import { activeCell, markActive, openKernel, stopKernel } from './kernel.ts';

/** Takes a kernel off all hosts while its only copy is out of reach, or lets it be placed again. */
export function setAway(state: State, { session: id, on }: KernelAway): void {
  const session = state.sessions[id];
  if (session?.state !== 'open' || !state.keepsKernels) return;
  session.isAway = on;
  markKernel(state, id);
  if (!on) return;
  const active = activeCell(state, session);
  if (active?.state === 'container-wait') {
    // The cell has GPUs at the target of a migration, which cannot finish without its source.
    release(state, active);
    active.container = -1;
    active.state = 'new';
  }
  stopKernel(state, session);
  openKernel(state, session);
  markActive(state, session);
}
