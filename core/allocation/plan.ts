import { sharesGpu } from '../gpus/choice.ts';
import type { Execution } from '../state/execution.ts';
import { processIn } from '../state/gpu.ts';
import { canShare } from '../state/host.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import { isUsable } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, candidatesOfCell } from './candidates.ts';
import { isFreeFor } from './free-gpu.ts';
import { planHandover } from './handover.ts';
import { gpuHostOf, hostWithout } from './host-view.ts';
import { offerAt } from './offers.ts';
import { planSharedGpu } from './shared-gpus.ts';
import {
  isOpen,
  planWholeGpus,
  planWholeGpusAt,
  wholeCandidates,
  wholeGpusFit,
} from './whole-gpus.ts';

/** Decides where a waiting cell can run. Nothing here changes the state or sets a timer. */

export function planFor(state: State, cell: Execution): Plan | Wait {
  if (cell.state === 'suspended' && !mayResume(state, cell))
    return cell.isOverQuota ? WAIT.quota : WAIT.paused;
  const candidates = sharesGpu(state, cell) ? sharedPlaces(state, cell) : undefined;
  return candidates?.length ? planSharedGpu(state, cell, candidates) : planWholeGpus(state, cell);
}

/** The places that `planFor` chooses among, on the hosts that take new work. */
export function candidatesFor(state: State, cell: Execution): Candidate[] {
  const isSuspended = cell.state === 'suspended';
  if (isSuspended ? !mayResume(state, cell) : !isUsable(state.sessions[cell.session]!)) return [];
  const shared = sharesGpu(state, cell) ? sharedPlaces(state, cell) : [];
  const all = shared.length > 0 ? shared : wholeCandidates(state, cell);
  return all.filter(({ host }) => isOpen(host));
}

/**
 * The shared GPUs that the cell may use. If the user was advised to run the cell again on a free
 * GPU, only free GPUs are returned, as long as any exist.
 */
function sharedPlaces(state: State, cell: Execution): Candidate[] {
  const all = candidatesOfCell(state, cell);
  if (!cell.sharing!.leavesGpu || cell.state === 'suspended') return all;
  const free = all.filter((each) => isFreeFor(state, cell, each));
  return free.length > 0 ? free : all;
}

/** The plan for one place, as if the running cells `without` had been suspended. */
export function planAt(
  state: State,
  cell: Execution,
  place: Candidate,
  without: readonly Execution[],
): Plan | undefined {
  const trial = placeWithout(state, place, without);
  if (place.gpu === -1) return planWholeGpusAt(state, cell, trial);
  const offer = offerAt(state, cell, trial);
  return offer.readyAt <= state.now ? offer.plan : undefined;
}

/**
 * Returns the candidate with a copy of its host on which the running cells `without` are suspended.
 */
export function placeWithout(
  state: State,
  place: Candidate,
  without: readonly Execution[],
): Candidate {
  const host = hostWithout(state, place.host, without, place.gpu === -1);
  return { ...place, host, proc: processIn(host, place.proc.container) ?? place.proc };
}

/** Whether a stored plan still fits. The policy and the cell's rank are not asked again. */
export function hasCapacity(state: State, cell: Execution, place: Candidate, plan: Plan): boolean {
  if (plan.claim === undefined) return wholeGpusFit(state, cell, place, plan.devices);
  const { host, gpu, proc } = place;
  const { blockers } = planHandover(gpuHostOf(state, host), proc, [gpu], plan.claim);
  return canShare(host, gpu) && blockers.length === 0;
}

/**
 * Whether a suspended cell may try to resume: its host's last refusal has expired, it is within its
 * quota, and the host is not suspected of failure. Draining the host does not prevent it.
 */
function mayResume({ now, hosts }: State, { turn, isOverQuota, ranOn }: Execution): boolean {
  return now >= turn!.refusedUntil && !isOverQuota && !hosts[ranOn]!.isSuspect;
}
