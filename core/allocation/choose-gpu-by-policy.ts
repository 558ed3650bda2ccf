import { isSmallGpu } from '../gpus/gpu-choice.ts';
import { gpuView, sessionGpuLoad } from '../gpus/policy-gpu-views.ts';
import { isLongCellWithoutGpuMemory } from '../gpus/process-tracking.ts';
import type { GpuOffer, GpuRequest } from '../policies/views.ts';
import { askPolicyForGpu } from '../policy-calls/policy-hooks.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, processInContainer } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import { executionViewOf, type SchedulerState } from '../state/state.ts';
import {
  candidateGpuSizeMb,
  cellsOnGpu,
  countLongCellsOnGpu,
  type PlacementCandidate,
} from './candidates.ts';
import type { HandoverStepKind } from './handover.ts';
import {
  type GpuStartOffer,
  gpuBusyForMs,
  gpuMoveCostMs,
  isMemoryNeedUnknown,
} from './start-time-on-each-gpu.ts';
import { uncommittedMb } from './thrashing-prevention.ts';

/** Lets the policy choose among the shared GPUs that the scheduler's rules allow. */

/** The share of a GPU's memory that a notebook is assumed to take until it has been measured. */
const NEWCOMER_SHARE = 0.25;

export function chooseOfferByPolicy(
  state: SchedulerState,
  cell: Execution,
  ready: GpuStartOffer[],
): GpuStartOffer | 'wait' {
  const views = ready.map((each) => offerView(state, cell, each));
  const chosen = askPolicyForGpu(state, views, requestOf(state, cell, ready));
  return chosen === 'wait' ? chosen : ready[chosen]!;
}

function requestOf(
  state: SchedulerState,
  cell: Execution,
  [first]: readonly GpuStartOffer[],
): GpuRequest {
  const session = state.sessions[cell.session]!;
  const { neededMb = 0, usualRunMs } = gpuUseOf(session);
  const { candidate, plan } = first!;
  const claim = plan!.claim!;
  return Object.assign(executionViewOf(cell), {
    neededMb: Math.max(neededMb, isMemoryNeedUnknown(candidate, claim) ? 0 : claim.needMb),
    load: sessionGpuLoad(session),
    usualRunMs,
    prefersLast: session.stays === 'tied',
  });
}

function offerView(
  state: SchedulerState,
  cell: Execution,
  { candidate, steps = [] }: GpuStartOffer,
): GpuOffer {
  const { host, gpu, proc, isMove, replica } = candidate;
  const count = (step: HandoverStepKind): number =>
    steps.filter(({ kind, of }) => kind === step && of !== proc).length;
  return Object.assign(gpuView(state, host, gpu, proc), {
    isHome: hasCudaStarted(proc) && proc.cards.includes(gpu),
    isMove,
    moveMs: isMove ? Math.round(gpuMoveCostMs(state, originOf(state, candidate))) : 0,
    isLast: replica === state.sessions[cell.session]!.lastReplica,
    isSmall: isSmallGpu(host, gpu),
    parks: count('park'),
    ends: count('end'),
    likelyFreeMb: likelyFreeMb(state, candidate),
    longCells: countLongCellsOnGpu(state, host, gpu),
    busyMs: gpuBusyForMs(state, candidate),
  });
}

/** The process that a move to the candidate would end, and its host. */
function originOf(
  { sessions, hosts }: SchedulerState,
  move: PlacementCandidate,
): Pick<PlacementCandidate, 'host' | 'proc'> {
  if (hasCudaStarted(move.proc)) return move;
  const { replicas, lastReplica, lastContainer } = sessions[move.proc.session]!;
  const host = hosts[replicas[lastReplica]!.host]!;
  return { host, proc: processInContainer(host, lastContainer)! };
}

/** The GPU's free memory once the newcomers that have not been measured yet have taken theirs. */
function likelyFreeMb(state: SchedulerState, candidate: PlacementCandidate): number {
  const { host, gpu } = candidate;
  const newcomers = cellsOnGpu(state, host, gpu).filter(
    (each) =>
      isMemoryNeedUnknown(candidate, each.claim) &&
      !hasCudaStarted(processInContainer(host, each.container)) &&
      !isLongCellWithoutGpuMemory(state, each),
  );
  return (
    uncommittedMb(candidate) - newcomers.length * NEWCOMER_SHARE * candidateGpuSizeMb(candidate)
  );
}
