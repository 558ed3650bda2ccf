import { type Candidate, candidatesOfCell, longCellsOn } from './candidates.ts';
import { planHandover } from './handover.ts';
import { gpuHostOf } from './host-view.ts';
import { isWorthLeaving, leaveAt, type Offer, offerAt, reachable } from './offers.ts';
import { plainOffer } from './plain.ts';
import { chosenOffer, hasBuiltInChoice } from './policy-choice.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, type MemoryClaim } from '../state/gpu.ts';
import { type Host, canShare } from '../state/host.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import type { State } from '../state/state.ts';

/** Plans for a cell that shares a GPU. */

export function planSharedGpu(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Plan | Wait {
  const choose = state.config.gpuSharing === 'plain' ? plainOffer : chosenOffer;
  const offer = choose(state, cell, candidates);
  if (offer === 'wait') return WAIT.policy;
  if (offer !== undefined && offer.readyAt <= state.now) return planOf(offer);
  const timer = offer && { host: offer.candidate.host.id, at: offer.readyAt };
  const useful = reachable(state, cell, candidates);
  const gpus = useful.reduce((bits, { gpu }) => bits | (1 << gpu), 0);
  return { kind: 'wait', reason: 'memory', plannedAt: state.now, gpus, timer };
}

function planOf({ candidate, claim, isOverflow }: Offer): Plan {
  const { host, replica, gpu, isMove } = candidate;
  return { kind: 'plan', host: host.id, replica, devices: 1 << gpu, isMove, claim, isOverflow };
}

export function planSharedGpuAt(
  state: State,
  cell: Execution,
  candidate: Candidate,
): Plan | undefined {
  const offer = offerAt(state, cell, candidate);
  return offer !== undefined && offer.readyAt <= state.now ? planOf(offer) : undefined;
}

export function sharedGpuFits(
  state: State,
  { host, gpu, proc }: Candidate,
  claim: MemoryClaim,
): boolean {
  const { blockers } = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
  return canShare(host, gpu) && blockers.length === 0;
}

/**
 * From when a cell that shares GPUs would rather have an idle GPU on a host without a replica of its
 * kernel, given the planner's answer. Undefined if never.
 */
export function migrationTime(
  state: State,
  cell: Execution,
  answer: Plan | Wait,
): { host: Host; at: number } | undefined {
  const { pinned, replicas, stays } = state.sessions[cell.session]!;
  if (!state.policy.migrates || state.up.length <= replicas.length || cell.migrations > 0)
    return undefined;
  if (pinned || replicas.some((each) => each.state === 'recovering')) return undefined;
  const candidates = candidatesOfCell(state, cell);
  if (candidates.some(({ proc }) => !proc.canRestart)) return undefined;
  if (answer.kind === 'wait')
    return { host: candidates[0]!.host, at: leaveAt(state, cell, candidates) };
  if (stays !== undefined || !hasBuiltInChoice(state)) return undefined;
  const planned = candidates.find(
    ({ host, gpu }) => host.id === answer.host && 1 << gpu === answer.devices,
  )!;
  const isBusy = hasCuda(planned.proc)
    ? isWorthLeaving(state, cell, planned)
    : longCellsOn(state, planned.host, planned.gpu) > 0;
  return isBusy ? { host: planned.host, at: state.now } : undefined;
}
