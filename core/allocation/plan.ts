import { sharesGpu } from '../gpus/choice.ts';
import type { Execution } from '../state/execution.ts';
import { processIn } from '../state/gpu.ts';
import { canShare } from '../state/host.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import { isUsable } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, candidatesOfCell } from './candidates.ts';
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
  if (cell.state === 'suspended' && !mayResume(state, cell)) return WAIT.paused;
  const candidates = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : undefined;
  return candidates?.length ? planSharedGpu(state, cell, candidates) : planWholeGpus(state, cell);
}

/** The places that `planFor` chooses among, on the hosts that take new work. */
export function candidatesFor(state: State, cell: Execution): Candidate[] {
  const isSuspended = cell.state === 'suspended';
  if (isSuspended ? !mayResume(state, cell) : !isUsable(state.sessions[cell.session]!)) return [];
  const shared = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : [];
  const all = shared.length > 0 ? shared : wholeCandidates(state, cell);
  return all.filter(({ host }) => isOpen(host));
}

/** The plan for one place, as if the running cells `without` had been suspended. */
export function planAt(
  state: State,
  cell: Execution,
  place: Candidate,
  without: readonly Execution[],
): Plan | undefined {
  const host = hostWithout(state, place.host, without, place.gpu === -1);
  const trial = { ...place, host, proc: processIn(host, place.proc.container) ?? place.proc };
  if (place.gpu === -1) return planWholeGpusAt(state, cell, trial);
  const offer = offerAt(state, cell, trial);
  return offer !== undefined && offer.readyAt <= state.now ? offer.plan : undefined;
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
