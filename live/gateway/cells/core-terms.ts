import type { Execution } from '../../../core/books/execution-book.ts';
import type { CellTimings } from '../../log/entries.ts';
import type { OpenCell } from '../../wire/messages.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Cell } from '../kernels/cell.ts';

/** Parts of the time since `execute`, which add up to it. */
export function stepsOf(cell: Cell, timings: CellTimings, now: number) {
  let left = Math.max(0, now - cell.executedAt);
  const take = (ms: number): number => {
    const taken = Math.max(0, Math.min(left, Math.round(ms)));
    left -= taken;
    return taken;
  };
  const electionMs = take(cell.startedAt - cell.executedAt);
  const { cards } = timings;
  // Freeing cards and putting a process back on them is all that such a cell prepares.
  const deviceLoadMs = take(cards === undefined ? 0 : timings.prepareMs);
  const stateReadMs = take(cards === undefined ? timings.prepareMs : 0);
  const runMs = take(timings.runMs - timings.captureMs);
  const stateCommitMs = left;
  const steps = { stateReadMs, electionMs, deviceLoadMs, runMs, deviceUnloadMs: 0, stateCommitMs };
  return cards === undefined ? steps : { ...steps, cards };
}

/** The cell's run in core's books; undefined when core counts on none. */
export function executionOf(loop: CoreLoop, { execution, ticket }: Cell): Execution | undefined {
  const booked = loop.core.state.executions.slots[execution];
  return ticket !== 0 && booked?.ticket === ticket ? booked : undefined;
}

/** Whether the cell's code stands still, or is being stopped or restored. */
export function isSuspended(loop: CoreLoop, cell: Cell | undefined): boolean {
  const turn = cell && executionOf(loop, cell)?.turn;
  return turn !== undefined && turn.stoppedAt !== -1;
}

/** When a cell that a host reports was started, on core's clock; now where the log does not say. */
export function startedAtOf(loop: CoreLoop, { startedAt }: OpenCell): number {
  const now = loop.now();
  return startedAt === undefined ? now : Math.min(now, startedAt - loop.epochMs);
}

/** On core's clock, and never in its future, whatever the clock of the day did since. */
export function submittedAtOf(loop: CoreLoop, { receivedAt, submit }: Cell): number {
  return receivedAt === -1 ? Math.min(loop.now(), submit.submittedAt - loop.epochMs) : receivedAt;
}
