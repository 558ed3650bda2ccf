import type { Execution } from '../../../../core/state/execution.ts';
import type { CellTimings } from '../../../protocol/log/entries.ts';
import type { UnfinishedCellSummary } from '../../../protocol/wire/messages.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';

/**
 * Splits the ms since the scheduler gave the cell its GPUs into phases, such as loading and
 * running, that add up to that time.
 */
export function cellPhaseDurations(cell: GatewayCell, timings: CellTimings, now: number) {
  let left = Math.max(0, now - cell.executedAt);
  const take = (ms: number): number => {
    const taken = Math.max(0, Math.min(left, Math.round(ms)));
    left -= taken;
    return taken;
  };
  const electionMs = take(cell.startedAt - cell.executedAt);
  const { cards } = timings;
  // `cards` is set if processes were parked, restored or rebuilt to give the cell its GPUs. The
  // preparation time then counts as GPU loading, and otherwise as reading state.
  const deviceLoadMs = take(cards === undefined ? 0 : timings.prepareMs);
  const stateReadMs = take(cards === undefined ? timings.prepareMs : 0);
  const runMs = take(timings.runMs - timings.captureMs);
  const stateCommitMs = left;
  const steps = { stateReadMs, electionMs, deviceLoadMs, runMs, deviceUnloadMs: 0, stateCommitMs };
  return cards === undefined ? steps : { ...steps, cards };
}

/** The scheduler's state for the cell's current run; undefined if the cell has no run there. */
export function schedulerExecutionOf(
  loop: SchedulerLoop,
  { execution, ticket }: GatewayCell,
): Execution | undefined {
  const allocated = loop.core.state.executions.slots[execution];
  return ticket !== 0 && allocated?.ticket === ticket ? allocated : undefined;
}

/** Whether the cell is suspended, or is being suspended or resumed. */
export function isSuspended(loop: SchedulerLoop, cell: GatewayCell | undefined): boolean {
  const turn = cell && schedulerExecutionOf(loop, cell)?.turn;
  return turn?.pause !== undefined;
}

/** A reported cell's start time on the scheduler's clock, or now if the log has no start time. */
export function startedAtOf(loop: SchedulerLoop, { startedAt }: UnfinishedCellSummary): number {
  const now = loop.now();
  return startedAt === undefined ? now : Math.min(now, startedAt - loop.epochMs);
}

/**
 * The submission time on the scheduler's clock. Never in the future, even if the wall clock has
 * jumped.
 */
export function submittedAtOf(loop: SchedulerLoop, { receivedAt, submit }: GatewayCell): number {
  return receivedAt === -1 ? Math.min(loop.now(), submit.submittedAt - loop.epochMs) : receivedAt;
}
