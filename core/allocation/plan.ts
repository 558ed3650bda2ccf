import { candidatesOfCell, type Candidate } from './candidates.ts';
import { hostWithout, holdGpusOfCopy } from './host-view.ts';
import { planSharedGpu, planSharedGpuAt, sharedGpuFits } from './shared-gpus.ts';
import {
  planWholeGpus,
  planWholeGpusAt,
  wholeCandidates,
  wholeGpusFit,
  isOpen,
} from './whole-gpus.ts';
import { sharesGpu } from '../gpus/choice.ts';
import type { Execution } from '../state/execution.ts';
import { processIn } from '../state/gpu.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import { isUsable } from '../state/session.ts';
import type { State } from '../state/state.ts';

/** Decides where a waiting cell can run. Nothing here changes the state or sets a timer. */

export function planFor(state: State, cell: Execution): Plan | Wait {
  if (cell.state === 'suspended' && !mayResume(state, cell)) return WAIT.paused;
  const candidates = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : undefined;
  return candidates?.length ? planSharedGpu(state, cell, candidates) : planWholeGpus(state, cell);
}

/** The places that `planFor` chooses among. */
export function candidatesFor(state: State, cell: Execution): Candidate[] {
  if (
    cell.state === 'suspended' ? !mayResume(state, cell) : !isUsable(state.sessions[cell.session]!)
  )
    return [];
  const candidates = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : [];
  return candidates.length > 0 ? candidates : wholeCandidates(state, cell);
}

/** The plan for one place, as if the running cells `without` had been suspended. */
export function planAt(
  state: State,
  cell: Execution,
  candidate: Candidate,
  without: readonly Execution[],
): Plan | undefined {
  const host = hostWithout(state, candidate.host, without);
  if (candidate.gpu === -1) holdGpusOfCopy(state, host);
  const trial = {
    ...candidate,
    host,
    proc: processIn(host, candidate.proc.container) ?? candidate.proc,
  };
  return (candidate.gpu === -1 ? planWholeGpusAt : planSharedGpuAt)(state, cell, trial);
}

/** The place of a stored plan; undefined if the cell can no longer run there, as after a fault. */
export function placeOf(state: State, cell: Execution, plan: Plan): Candidate | undefined {
  return candidatesFor(state, cell).find(
    ({ host, replica, gpu, isMove }) =>
      host.id === plan.host &&
      replica === plan.replica &&
      (isOpen(host) || (cell.state === 'suspended' && !host.isSuspect)) &&
      (plan.claim === undefined ? gpu === -1 && isMove === plan.isMove : 1 << gpu === plan.devices),
  );
}

/** Whether a stored plan still fits. Nothing is decided again: no patience, policy or rank counts. */
export function hasCapacity(
  state: State,
  cell: Execution,
  place: Candidate,
  { claim, devices }: Plan,
): boolean {
  return claim === undefined
    ? wholeGpusFit(state, cell, place, devices)
    : sharedGpuFits(state, place, claim);
}

/** A suspended cell also resumes on a host that is being drained. */
function mayResume({ now, hosts }: State, { turn, isOverQuota, ranOn }: Execution): boolean {
  return now >= turn!.refusedUntil && !isOverQuota && !hosts[ranOn]!.isSuspect;
}
