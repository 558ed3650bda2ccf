import { type Candidate, cellsOn, longCellsOn, sizeMb } from './candidates.ts';
import type { StepKind } from './handover.ts';
import {
  busyMs,
  isNewcomer,
  laterOffer,
  leaveAt,
  leavingMs,
  type Offer,
  offersAt,
} from './offers.ts';
import { uncommittedMb } from './thrashing.ts';
import { askGpu } from '../asking/choices.ts';
import { isSmallGpu } from '../gpus/choice.ts';
import { isOffGpu } from '../gpus/processes.ts';
import { gpuView, loadOf } from '../gpus/views.ts';
import { minBy } from '../min-by.ts';
import { LONG_CELL_MS, shared } from '../policies/shared.ts';
import type { GpuOffer, GpuRequest } from '../policies/views.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import { type State, viewOf } from '../state/state.ts';

/** Lets the policy choose among the shared GPUs that the scheduler's rules allow. */

/** The share of a GPU's memory that a notebook is assumed to take until it has been measured. */
const NEWCOMER_SHARE = 0.25;

/**
 * The GPU offer that the policy chooses for the cell or, if none is ready, the offer that will be
 * ready first. Undefined if no GPU has room.
 */
export function chosenOffer(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer | 'wait' | undefined {
  const offers = offersFor(state, cell, candidates);
  const ready = offers.filter(({ readyAt }) => readyAt <= state.now);
  if (ready.length === 0) return minBy(offers, ({ readyAt }) => [readyAt]);
  if (cell.state === 'suspended' || (ready.length === 1 && hasBuiltInChoice(state)))
    return ready[0];
  const views = ready.map((each) => offerView(state, cell, each));
  const chosen = askGpu(state, views, requestOf(state, cell, ready));
  return chosen === 'wait' ? chosen : ready[chosen];
}

export function hasBuiltInChoice({ policy }: State): boolean {
  return policy.gpu === undefined || policy.gpu === shared.gpu;
}

function offersFor(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const atHome = offersAt(state, cell, homes);
  if (homes.length === candidates.length) return atHome;
  const session = state.sessions[cell.session]!;
  const canStay = atHome.some(({ readyAt }) => readyAt <= state.now);
  // Planning a handover on every GPU is costly, and `shared` never moves for short cells.
  const wouldStay = hasBuiltInChoice(state) && gpuUseOf(session).usualRunMs < LONG_CELL_MS;
  if (canStay && (session.stays !== undefined || wouldStay)) return atHome;
  const moveAt = canStay ? state.now : leaveAt(state, cell, homes);
  const others = candidates.filter(({ isMove }) => isMove);
  const moves =
    moveAt > state.now ? [laterOffer(others[0]!, moveAt)] : offersAt(state, cell, others);
  return [...atHome, ...moves];
}

function requestOf(state: State, cell: Execution, [first]: readonly Offer[]): GpuRequest {
  const session = state.sessions[cell.session]!;
  const { neededMb = 0, usualRunMs } = gpuUseOf(session);
  const { candidate, claim } = first!;
  return Object.assign(viewOf(cell), {
    neededMb: Math.max(neededMb, isNewcomer(candidate, claim) ? 0 : claim.needMb),
    load: loadOf(session),
    usualRunMs,
    prefersLast: session.stays === 'sticky',
  });
}

function offerView(state: State, cell: Execution, { candidate, steps }: Offer): GpuOffer {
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
