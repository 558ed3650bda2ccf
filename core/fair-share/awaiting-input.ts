import type { CellAwaitingInput } from '../events.ts';
import { markUserDirty } from '../state/dirty-marks.ts';
import type { SchedulerState } from '../state/state.ts';
import { fairShareUserOf } from '../state/user-fair-share.ts';

/**
 * Records that a cell begins or ceases to wait for input from its user. While it waits, the cell
 * may be suspended for any other cell.
 */
export function setAwaitingInput(state: SchedulerState, { session, on }: CellAwaitingInput): void {
  const execution = state.executions.slots[state.sessions[session]?.active ?? -1];
  const turn = execution?.turn;
  if (execution === undefined || turn === undefined || on === (turn.prompt === 'open')) return;
  markUserDirty(state, fairShareUserOf(state.sessions[session]!));
  if (on) turn.prompt = 'open';
  else if (execution.state === 'running') delete turn.prompt;
  else turn.prompt = 'answered';
  if (on || execution.state !== 'suspended') return;
  // The time that the user took to answer must not count as starvation.
  state.queue.remove(execution);
  execution.waitingSince = state.now;
  state.queue.add(execution);
}
