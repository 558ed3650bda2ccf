import { minBy } from '../min-by.ts';
import { LONG_CELL_MS, shared } from '../policies/shared.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda } from '../state/gpu.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import {
  type Candidate,
  candidatesOfCell,
  isPlaceOf,
  longCellsOn,
  mayMigrate,
} from './candidates.ts';
import {
  busyMs,
  isFullerThanHome,
  leaveAt,
  leavingMs,
  type Offer,
  offerAt,
  reachable,
} from './offers.ts';
import { plainOffer } from './plain.ts';
import { policyChoice } from './policy-choice.ts';

/** Plans for a cell that shares a GPU. */

export function planSharedGpu(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Plan | Wait {
  const choose = state.config.gpuSharing === 'plain' ? plainOffer : chosenOffer;
  const offer = choose(state, cell, candidates);
  if (offer === 'wait') return WAIT.policy;
  if (offer !== undefined && offer.readyAt <= state.now) return offer.plan!;
  const timer = offer && { host: offer.candidate.host.id, at: offer.readyAt };
  const useful = reachable(state, cell, candidates);
  const gpus = useful.reduce((bits, { gpu }) => bits | (1 << gpu), 0);
  return { kind: 'wait', reason: 'memory', plannedAt: state.now, gpus, timer };
}

/**
 * The GPU offer that the policy chooses for the cell or, if none is ready, the offer that will be
 * ready first. Undefined if no GPU has room.
 */
function chosenOffer(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer | 'wait' | undefined {
  const offers = offersFor(state, cell, candidates);
  const ready = offers.filter(({ readyAt }) => readyAt <= state.now);
  if (ready.length === 0) return minBy(offers, ({ readyAt }) => [readyAt]);
  if (cell.state === 'suspended' || (ready.length === 1 && hasBuiltInChoice(state)))
    return ready[0];
  return policyChoice(state, cell, ready);
}

function hasBuiltInChoice({ policy }: State): boolean {
  return policy.gpu === undefined || policy.gpu === shared.gpu;
}

function offersFor(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const offersAt = (some: Candidate[]): Offer[] =>
    some.flatMap((each) => offerAt(state, cell, each) ?? []);
  const atHome = offersAt(homes);
  if (homes.length === candidates.length) return atHome;
  const session = state.sessions[cell.session]!;
  const canStay = atHome.some(({ readyAt }) => readyAt <= state.now);
  // Planning a handover on every GPU is costly, and `shared` never moves for short cells.
  const wouldStay = hasBuiltInChoice(state) && gpuUseOf(session).usualRunMs < LONG_CELL_MS;
  if (canStay && (session.stays !== undefined || wouldStay)) return atHome;
  const moveAt = canStay ? state.now : leaveAt(state, cell, homes);
  const others = candidates.filter(
    (each) => each.isMove && !isFullerThanHome(state, cell, each, homes),
  );
  if (others.length === 0) return atHome;
  const moves =
    moveAt > state.now ? [{ candidate: others[0]!, readyAt: moveAt }] : offersAt(others);
  return [...atHome, ...moves];
}

/**
 * When a cell that shares GPUs would rather have an idle GPU on a host without a replica of its
 * kernel, given the planner's answer. Infinity for never.
 */
export function migrationAt(state: State, cell: Execution, answer: Plan | Wait): number {
  const session = state.sessions[cell.session]!;
  const hasOtherHost = state.up.length > session.replicas.length && mayMigrate(state, session);
  const shares = answer.kind === 'plan' ? answer.claim !== undefined : answer.reason === 'memory';
  if (!hasOtherHost || !shares || cell.migrations > 0 || cell.state === 'suspended')
    return Infinity;
  const candidates = candidatesOfCell(state, cell);
  if (session.pinned || candidates.some(({ proc }) => !proc.canRestart)) return Infinity;
  if (answer.kind === 'wait') return leaveAt(state, cell, candidates);
  if (session.stays !== undefined || !hasBuiltInChoice(state)) return Infinity;
  const home = candidates.find((each) => isPlaceOf(answer, each))!;
  if (!hasCuda(home.proc))
    return longCellsOn(state, home.host, home.gpu) > 0 ? state.now : Infinity;
  // A notebook with long cells may lose less by moving than by sharing.
  const { usualRunMs } = gpuUseOf(session);
  const gainMs = usualRunMs < LONG_CELL_MS ? 0 : Math.min(usualRunMs, busyMs(state, home));
  return gainMs > leavingMs(state, home) ? state.now : Infinity;
}
