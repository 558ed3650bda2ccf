import { isSmallGpu } from '../gpus/gpu-choice.ts';
import { withMarginMb } from '../gpus/memory-booking.ts';
import { LONG_CELL_MS } from '../policies/shared.ts';
import { markHostDirty, takeDirtyMarks } from '../state/dirty-marks.ts';
import { hasCudaStarted, processInContainer, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { cellsOnGpu, countLongCellsOnGpu, reachableGpuCandidates } from './candidates.ts';
import { planHandover } from './handover.ts';
import { hostViewForHandover } from './handover-host-view.ts';
import { chargeSharedGpuUsers } from './shared-gpu-charges.ts';

/**
 * Looks after the shared GPUs of the hosts on which something has changed: updates the users'
 * charges and what cells book, and asks idle notebooks to leave the GPUs of long cells.
 */
export function reviewSharedGpus(state: SchedulerState): void {
  for (const id of takeDirtyMarks(state.marks.sharedGpus)) {
    const host = state.hosts[id]!;
    if (state.takesTurns) chargeSharedGpuUsers(state, host);
    if (state.config.gpuSharing !== 'managed' || host.state !== 'up') continue;
    refreshMemoryBookings(state, host);
    const hasLongCell: boolean[] = [];
    for (const proc of host.processes) {
      if (!mayLeave(state, proc)) continue;
      const gpu = proc.cards[0]!;
      hasLongCell[gpu] ??= checkLongCellOrScheduleReview(state, host, gpu);
      if (!hasLongCell[gpu] || !hasCalmerGpu(state, host, proc)) continue;
      proc.askedToLeaveAt = state.now;
      proc.savingAt = Math.min(proc.savingAt ?? -1, state.now);
      state.effects.push({
        kind: 'vacate-gpu',
        session: proc.session,
        container: proc.container,
        host: id,
      });
    }
  }
}

/** Updates what the host's running cells book, since promises of memory expire. */
export function refreshMemoryBookings(state: SchedulerState, host: Host): void {
  let firstAt = Infinity;
  for (const cell of state.runs!.on(host.id)) {
    const proc = processInContainer(host, cell.container);
    if (proc?.claim === undefined) continue;
    const at = state.memory.rebook(state, cell, proc);
    if (at > state.now) firstAt = Math.min(firstAt, at);
  }
  // Set only the earliest timer, because a restored snapshot lists the runs in another order.
  if (firstAt !== Infinity) reviewBy(state, host, firstAt);
}

function mayLeave(state: SchedulerState, proc: TrackedProcess): boolean {
  if (!hasCudaStarted(proc) || !proc.canRestart || proc.cards.length !== 1) return false;
  const session = state.sessions[proc.session]!;
  if (session.active !== -1 || session.pinned || session.stays !== undefined) return false;
  // Ask a process to leave at most once in each idle period.
  return !proc.isWorking && (proc.askedToLeaveAt ?? -1) < session.lastActiveAt;
}

/** Whether a cell has used the GPU for long. If one will have, the host is looked at then. */
function checkLongCellOrScheduleReview(state: SchedulerState, host: Host, gpu: number): boolean {
  const cells = cellsOnGpu(state, host, gpu).filter((each) =>
    hasCudaStarted(processInContainer(host, each.container)),
  );
  if (cells.length === 0) return false;
  const since = Math.min(...cells.map(({ executedAt }) => executedAt));
  return checkDueOrScheduleReview(state, host, since + LONG_CELL_MS);
}

/** Whether the idle notebook fits on a GPU with fewer long cells, without ending a process there. */
function hasCalmerGpu(state: SchedulerState, host: Host, proc: TrackedProcess): boolean {
  const session = state.sessions[proc.session]!;
  const claim = { needMb: withMarginMb(state.memory.sizeMb(gpuUseOf(session))), spareMb: 0 };
  const longCells = countLongCellsOnGpu(state, host, proc.cards[0]!);
  return reachableGpuCandidates(state, session).some((candidate) => {
    if (!candidate.isMove || countLongCellsOnGpu(state, candidate.host, candidate.gpu) >= longCells)
      return false;
    if (isSmallGpu(candidate.host, candidate.gpu)) return false;
    const { blockers, steps } = planHandover(
      hostViewForHandover(state, candidate.host),
      candidate.proc,
      [candidate.gpu],
      claim,
    );
    return blockers.length === 0 && steps.every(({ kind, of }) => kind !== 'end' || of === proc);
  });
}

/** Whether the time `at` has come. If not, makes sure that the host is looked at again by then. */
export function checkDueOrScheduleReview(state: SchedulerState, host: Host, at: number): boolean {
  reviewBy(state, host, at);
  return at <= state.now;
}

/** Each review sets the next timer, so one that an earlier timer has replaced is ignored. */
export function handleReviewTimer(state: SchedulerState, host: Host): void {
  if (host.reviewAt <= state.now) markHostDirty(state, host.id, 0);
}

function reviewBy({ now, effects }: SchedulerState, host: Host, at: number): void {
  if (at <= now || (host.reviewAt > now && host.reviewAt <= at)) return;
  host.reviewAt = at;
  effects.push({ kind: 'set-timer', timer: 'sharing', key: host.id, at });
}
