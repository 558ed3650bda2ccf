import { setTimeout as sleep } from 'node:timers/promises';
import { isOverWithin } from '../../within.ts';
import type { Cells } from '../cells/cells.ts';
import type { Proposals } from '../cells/proposals.ts';
import type { Delivery } from '../delivery/delivery.ts';
import type { LiveKernel } from './kernel.ts';

const LOOK_MS = 5;

export interface RestartParts {
  proposals: Proposals;
  delivery: Delivery;
  cells: Cells;
  isUp: (host: string) => boolean;
  /** ms that its log may take */
  startMs: number;
}

/**
 * The user's restart of a kernel that need not have a process, before or after: its state is empty
 * from now on, and what was open ends.
 */
export async function restartVisiting(parts: RestartParts, kernel: LiveKernel): Promise<void> {
  const { proposals, delivery, cells, isUp, startMs } = parts;
  delivery.status(kernel, 'restarting');
  if (!kernel.moving && !kernel.hasLog(isUp)) {
    // There is no log to say it in, and nothing of it is to come back any more.
    Object.assign(kernel, { beginsEmpty: kernel.created, lastFailure: '' }).emptied();
    const reason = 'kernel-restarted';
    const message = 'the kernel was restarted';
    cells.withdraw(kernel, { first: reason, behind: reason, message });
  } else {
    const entry = { v: 1, type: 'reset', epoch: ++kernel.epoch } as const;
    kernel.resetDue = true;
    // The entry cannot be taken back: a restart that takes longer is pending, and has not failed.
    if (!(await isOverWithin(proposals.commit(kernel, entry), startMs))) return;
    // What is sent from now on is to be counted from 1.
    const until = performance.now() + startMs;
    while (kernel.resetDue && !kernel.isOver && performance.now() < until) await sleep(LOOK_MS);
  }
  delivery.status(kernel, kernel.state);
}
