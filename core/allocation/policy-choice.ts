import { askGpu } from '../asking/choices.ts';
import { isSmallGpu } from '../gpus/choice.ts';
import { isOffGpu } from '../gpus/processes.ts';
import { gpuView, loadOf } from '../gpus/views.ts';
import type { GpuOffer, GpuRequest } from '../policies/views.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import { type State, viewOf } from '../state/state.ts';
import { type Candidate, cellsOn, longCellsOn, sizeMb } from './candidates.ts';
import type { StepKind } from './handover.ts';
import { busyMs, isNewcomer, leavingMs, type Offer } from './offers.ts';
import { uncommittedMb } from './thrashing.ts';

/** Lets the policy choose among the shared GPUs that the scheduler's rules allow. */

/** The share of a GPU's memory that a notebook is assumed to take until it has been measured. */
const NEWCOMER_SHARE = 0.25;

export function policyChoice(state: State, cell: Execution, ready: Offer[]): Offer | 'wait' {
  const views = ready.map((each) => offerView(state, cell, each));
  const chosen = askGpu(state, views, requestOf(state, cell, ready));
  return chosen === 'wait' ? chosen : ready[chosen]!;
}

function requestOf(state: State, cell: Execution, [first]: readonly Offer[]): GpuRequest {
  const session = state.sessions[cell.session]!;
  const { neededMb = 0, usualRunMs } = gpuUseOf(session);
  const { candidate, plan } = first!;
  const claim = plan!.claim!;
  return Object.assign(viewOf(cell), {
    neededMb: Math.max(neededMb, isNewcomer(candidate, claim) ? 0 : claim.needMb),
    load: loadOf(session),
    usualRunMs,
    prefersLast: session.stays === 'tied',
  });
}

function offerView(state: State, cell: Execution, { candidate, steps = [] }: Offer): GpuOffer {
  const { host, gpu, proc, isMove, replica } = candidate;
  const count = (step: StepKind): number =>
    steps.filter(({ kind, of }) => kind === step && of !== proc).length;
  return Object.assign(gpuView(state, host, gpu, proc), {
    isHome: hasCuda(proc) && proc.cards.includes(gpu),
    isMove,
    moveMs: isMove ? Math.round(leavingMs(state, originOf(state, candidate))) : 0,
    isLast: replica === state.sessions[cell.session]!.lastReplica,
    isSmall: isSmallGpu(host, gpu),
    parks: count('park'),
    ends: count('end'),
    likelyFreeMb: likelyFreeMb(state, candidate),
    longCells: longCellsOn(state, host, gpu),
    busyMs: busyMs(state, candidate),
  });
}

/** The process that a move to the candidate would end, and its host. */
function originOf({ sessions, hosts }: State, move: Candidate): Pick<Candidate, 'host' | 'proc'> {
  if (hasCuda(move.proc)) return move;
  const { replicas, lastReplica, lastContainer } = sessions[move.proc.session]!;
  const host = hosts[replicas[lastReplica]!.host]!;
  return { host, proc: processIn(host, lastContainer)! };
}

/** The GPU's free memory once the newcomers that have not been measured yet have taken theirs. */
function likelyFreeMb(state: State, candidate: Candidate): number {
  const { host, gpu } = candidate;
  const newcomers = cellsOn(state, host, gpu).filter(
    (each) =>
      isNewcomer(candidate, each.claim) &&
      !hasCuda(processIn(host, each.container)) &&
      !isOffGpu(state, each),
  );
  return uncommittedMb(candidate) - newcomers.length * NEWCOMER_SHARE * sizeMb(candidate);
}
