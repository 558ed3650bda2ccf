import { planHandover } from '../gpus/handover.ts';
import { gpuHostOf } from '../gpus/taking.ts';
import { hasCuda, processIn, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { takeMarks } from '../state/marks.ts';
import type { State } from '../state/state.ts';
import { candidatesOf, cellsOn, LONG_CELL_MS, longCellsOn } from './candidates.ts';
import { chargeSharers } from './charges.ts';
import { gpuUseOf, withMarginMb } from './need.ts';

/**
 * Looks after the shared GPUs of the hosts on which something has changed: updates the users'
 * charges, and asks idle notebooks to leave the GPUs of long cells.
 */
export function reviewSharedGpus(state: State): void {
  for (const id of takeMarks(state.marks.sharedGpus)) {
    const host = state.hosts[id]!;
    if (state.isFairShare) chargeSharers(state, host);
    if (state.config.gpuSharing !== 'managed' || host.state !== 'up') continue;
    for (const cell of state.runs!.on(id)) {
      const proc = processIn(host, cell.container);
      if (proc?.claim === undefined || proc.claim.spareMb === 0) continue;
      // A long cell has reached its size, and needs no more room to grow.
      if (hasCuda(proc) && hasCome(state, host, cell.executedAt + LONG_CELL_MS))
        proc.claim = { needMb: proc.claim.needMb, spareMb: 0 };
    }
    for (const proc of host.processes) {
      if (!shouldLeave(state, host, proc)) continue;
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

function shouldLeave(state: State, host: Host, proc: TrackedProcess): boolean {
  if (!hasCuda(proc) || !proc.canRestart || proc.cards.length !== 1) return false;
  const session = state.sessions[proc.session]!;
  if (session.active !== -1 || session.pinned || session.stays !== undefined) return false;
  // Ask a process to leave at most once in each idle period.
  if (proc.isWorking || (proc.askedToLeaveAt ?? -1) >= session.lastActiveAt) return false;
  const gpu = proc.cards[0]!;
  const cells = cellsOn(state, host, gpu).filter((each) =>
    hasCuda(processIn(host, each.container)),
  );
  if (cells.length === 0) return false;
  const since = Math.min(...cells.map(({ executedAt }) => executedAt));
  if (!hasCome(state, host, since + LONG_CELL_MS)) return false;
  const claim = { needMb: withMarginMb(gpuUseOf(session).peakMb), spareMb: 0 };
  const longCells = longCellsOn(state, host, gpu);
  return candidatesOf(state, session).some((candidate) => {
    if (!candidate.isMove || longCellsOn(state, candidate.host, candidate.gpu) >= longCells)
      return false;
    const { blockers, steps } = planHandover(
      gpuHostOf(state, candidate.host),
      candidate.proc,
      [candidate.gpu],
      claim,
    );
    return blockers.length === 0 && steps.every(({ kind, of }) => kind !== 'end' || of === proc);
  });
}

/** Whether the time `at` has come. If not, makes sure that the host is looked at again by then. */
export function hasCome(state: State, host: Host, at: number): boolean {
  if (at <= state.now) return true;
  if (host.reviewAt <= state.now || at < host.reviewAt) {
    host.reviewAt = at;
    state.effects.push({ kind: 'set-timer', timer: 'sharing', key: host.id, at });
  }
  return false;
}
