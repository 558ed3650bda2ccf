import { sharesGpu } from '../gpus/gpu-choice.ts';
import { CELL_WAIT_PRESETS, type CellPlan, type CellWait } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { isGpuOpenForSharing } from '../state/host.ts';
import { canKernelRunCell } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { gpuCandidatesForCell, type PlacementCandidate } from './candidates.ts';
import { isGpuFreeForMove } from './free-gpu-advice.ts';
import { planHandover } from './handover.ts';
import { hostViewForHandover, hostWithoutVictims } from './handover-host-view.ts';
import { planSharedGpu } from './plan-shared-gpu.ts';
import {
  isHostUpAndResponsive,
  planWholeGpus,
  planWholeGpusAt,
  wholeGpuCandidates,
  wholeGpusFit,
} from './plan-whole-gpus.ts';
import { offerForCandidate } from './start-time-on-each-gpu.ts';

/** Decides where a waiting cell can run. Nothing here changes the state or sets a timer. */

export function planFor(state: SchedulerState, cell: Execution): CellPlan | CellWait {
  if (cell.state === 'suspended' && !mayResume(state, cell))
    return cell.isOverQuota ? CELL_WAIT_PRESETS.quota : CELL_WAIT_PRESETS.paused;
  const candidates = sharesGpu(state, cell) ? sharedPlaces(state, cell) : undefined;
  return candidates?.length ? planSharedGpu(state, cell, candidates) : planWholeGpus(state, cell);
}

/** The places that `planFor` chooses among, on the hosts that take new work. */
export function placementCandidates(state: SchedulerState, cell: Execution): PlacementCandidate[] {
  const isSuspended = cell.state === 'suspended';
  if (isSuspended ? !mayResume(state, cell) : !canKernelRunCell(state.sessions[cell.session]!))
    return [];
  const shared = sharesGpu(state, cell) ? sharedPlaces(state, cell) : [];
  const all = shared.length > 0 ? shared : wholeGpuCandidates(state, cell);
  return all.filter(({ host }) => isHostUpAndResponsive(host));
}

/**
 * The shared GPUs that the cell may use. If the user was advised to run the cell again on a free
 * GPU, only free GPUs are returned, as long as any exist.
 */
function sharedPlaces(state: SchedulerState, cell: Execution): PlacementCandidate[] {
  const all = gpuCandidatesForCell(state, cell);
  if (!cell.sharing!.leavesGpu || cell.state === 'suspended') return all;
  const free = all.filter((each) => isGpuFreeForMove(state, cell, each));
  return free.length > 0 ? free : all;
}

/** The plan for one place, as if the running cells `without` had been suspended. */
export function planAtCandidate(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  without: readonly Execution[],
): CellPlan | undefined {
  const trial = candidateWithoutVictims(state, place, without);
  if (place.gpu === -1) return planWholeGpusAt(state, cell, trial);
  const offer = offerForCandidate(state, cell, trial);
  return offer.readyAt <= state.now ? offer.plan : undefined;
}

/**
 * Returns the candidate with a copy of its host on which the running cells `without` are suspended.
 */
export function candidateWithoutVictims(
  state: SchedulerState,
  place: PlacementCandidate,
  without: readonly Execution[],
): PlacementCandidate {
  const host = hostWithoutVictims(state, place.host, without, place.gpu === -1);
  return { ...place, host, proc: processInContainer(host, place.proc.container) ?? place.proc };
}

/** Whether a stored plan still fits. The policy and the cell's rank are not asked again. */
export function planStillFits(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  plan: CellPlan,
): boolean {
  if (plan.claim === undefined) return wholeGpusFit(state, cell, place, plan.devices);
  const { host, gpu, proc } = place;
  const { blockers } = planHandover(hostViewForHandover(state, host), proc, [gpu], plan.claim);
  return isGpuOpenForSharing(host, gpu) && blockers.length === 0;
}

/**
 * Whether a suspended cell may try to resume: its host's last refusal has expired, it is within its
 * quota, and the host is not suspected of failure. Draining the host does not prevent it.
 */
function mayResume(
  { now, hosts }: SchedulerState,
  { turn, isOverQuota, ranOn }: Execution,
): boolean {
  return now >= turn!.refusedUntil && !isOverQuota && !hosts[ranOn]!.isSuspect;
}
