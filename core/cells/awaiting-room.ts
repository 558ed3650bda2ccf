import type { CellAwaitingRoom } from '../events.ts';
import { activeRunMs, hasRunInProgress, isAwaitingRoom, roomWaitMs } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';
import { newFairShareState } from '../state/user-fair-share.ts';

/**
 * Times the waits inside a running cell's allocations. They are measured in the cell's active run
 * time, which stops during a suspension, so that no moment counts as both kinds of wait.
 */

export function setAwaitingRoom(state: SchedulerState, { session, on }: CellAwaitingRoom): void {
  const cell = state.executions.slots[state.sessions[session]?.active ?? -1];
  if (cell === undefined || !hasRunInProgress(cell) || on === isAwaitingRoom(cell)) return;
  cell.turn ??= newFairShareState(false);
  const earlierMs = roomWaitMs(cell, state.now);
  cell.turn.room = { earlierMs, sinceRunMs: on ? activeRunMs(state, cell) : undefined };
}
