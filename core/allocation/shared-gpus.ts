import { roomMb } from '../gpus/booking.ts';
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
  suspendedOn,
} from './candidates.ts';
import {
  busyMs,
  isAdmitted,
  isFullerThanHome,
  leaveAt,
  leavingMs,
  type Offer,
  offerAt,
  shortageAt,
} from './offers.ts';
import { plainOffers } from './plain.ts';
import { policyChoice } from './policy-choice.ts';

/** Plans for a cell that shares a GPU. */

export function planSharedGpu(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Plan | Wait {
  const isPlain = state.config.gpuSharing === 'plain';
  const offers = isPlain
    ? plainOffers(state, cell, candidates)
    : offersFor(state, cell, candidates);
  const ready = offers.filter(({ readyAt }) => readyAt <= state.now);
  if (ready.length === 0) return waitAmong(state, cell, offers, candidates);
  const hasNoChoice = ready.length === 1 && hasBuiltInChoice(state);
  if (isPlain || cell.state === 'suspended' || hasNoChoice) return ready[0]!.plan!;
  const offer = policyChoice(state, cell, ready);
  return offer === 'wait' ? WAIT.policy : offer.plan!;
}

/**
 * Builds the `Wait` of a cell that cannot start on any offered GPU yet. The reported cause comes
 * from the most promising GPU.
 */
function waitAmong(
  state: State,
  cell: Execution,
  offers: readonly Offer[],
  candidates: readonly Candidate[],
): Wait {
  const first = minBy(offers, ({ readyAt }) => [readyAt])!;
  const timer =
    first.readyAt === Infinity ? undefined : { host: first.candidate.host.id, at: first.readyAt };
  let gpus = 0;
  for (const { candidate, cause } of offers)
    if (cause !== 'before-move' && isAdmitted(state, cell, candidate)) gpus |= 1 << candidate.gpu;
  // A GPU that was left out for its suspended cells becomes a choice once they have resumed.
  if (state.config.gpuSharing === 'managed')
    for (const { host, gpu, isMove } of candidates)
      if (isMove && suspendedOn(state, host, gpu) > 0) gpus |= 1 << gpu;
  const { cause, candidate } = minBy(
    offers,
    ({ candidate: { isMove, host, gpu, proc }, readyAt, cause }) => [
      Number(isMove),
      readyAt,
      Number(cause !== 'running-cells'),
      -roomMb(host, gpu, proc),
    ],
  )!;
  const shortage = shortageAt(state, cell, candidate);
  return { kind: 'wait', reason: 'memory', cause, shortage, plannedAt: state.now, gpus, timer };
}

function hasBuiltInChoice({ policy }: State): boolean {
  return policy.gpu === undefined || policy.gpu === shared.gpu;
}

function offersFor(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const offersAt = (some: Candidate[]): Offer[] => some.map((each) => offerAt(state, cell, each));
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
  if (moveAt <= state.now) return [...atHome, ...offersAt(others)];
  return [...atHome, { candidate: others[0]!, readyAt: moveAt, cause: 'before-move' }];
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
