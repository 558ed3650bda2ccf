import { availableGpuMb } from '../gpus/memory-booking.ts';
import { minBy } from '../min-by.ts';
import { LONG_CELL_MS, sharedPolicy } from '../policies/shared.ts';
import { CELL_WAIT_PRESETS, type CellPlan, type CellWait } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  candidateMatchesPlan,
  countLongCellsOnGpu,
  countSuspendedOnGpu,
  gpuCandidatesForCell,
  mayMigrate,
  type PlacementCandidate,
} from './candidates.ts';
import { chooseOfferByPolicy } from './choose-gpu-by-policy.ts';
import { plainSharingOffers } from './plain-sharing-offers.ts';
import {
  earliestMoveAt,
  type GpuStartOffer,
  gpuBusyForMs,
  gpuMoveCostMs,
  isBusierThanCurrentGpu,
  memoryShortageAt,
  offerForCandidate,
} from './start-time-on-each-gpu.ts';

/** Plans for a cell that shares a GPU. */

export function planSharedGpu(
  state: SchedulerState,
  cell: Execution,
  candidates: readonly PlacementCandidate[],
): CellPlan | CellWait {
  const isPlain = state.config.gpuSharing === 'plain';
  const offers = isPlain
    ? plainSharingOffers(state, cell, candidates)
    : offersFor(state, cell, candidates);
  const ready = offers.filter(({ readyAt }) => readyAt <= state.now);
  if (ready.length === 0) return waitAmong(state, cell, offers, candidates);
  const hasNoChoice = ready.length === 1 && hasBuiltInChoice(state);
  if (isPlain || cell.state === 'suspended' || hasNoChoice) return ready[0]!.plan!;
  const offer = chooseOfferByPolicy(state, cell, ready);
  return offer === 'wait' ? CELL_WAIT_PRESETS.policy : offer.plan!;
}

/**
 * Builds the `CellWait` of a cell that cannot start on any offered GPU yet. The reported cause
 * comes from the most promising GPU.
 */
function waitAmong(
  state: SchedulerState,
  cell: Execution,
  offers: readonly GpuStartOffer[],
  candidates: readonly PlacementCandidate[],
): CellWait {
  const first = minBy(offers, ({ readyAt }) => [readyAt])!;
  const timer =
    first.readyAt === Infinity ? undefined : { host: first.candidate.host.id, at: first.readyAt };
  const gpus = state.sessions[cell.session]!.replicas.map(() => 0);
  for (const { candidate, cause } of offers)
    if (cause !== 'before-move' && cause !== 'crowded')
      gpus[candidate.replica]! |= 1 << candidate.gpu;
  // A GPU that was left out for its suspended cells becomes a choice once they have resumed.
  if (state.config.gpuSharing === 'managed')
    for (const { replica, host, gpu, isMove } of candidates)
      if (isMove && countSuspendedOnGpu(state, host, gpu) > 0) gpus[replica]! |= 1 << gpu;
  const { cause, candidate } = minBy(
    offers,
    ({ candidate: { isMove, host, gpu, proc }, readyAt, cause }) => [
      Number(isMove),
      readyAt,
      Number(cause !== 'running-cells'),
      -availableGpuMb(host, gpu, proc),
    ],
  )!;
  const shortage = memoryShortageAt(state, cell, candidate);
  return { kind: 'wait', reason: 'memory', cause, shortage, plannedAt: state.now, gpus, timer };
}

function hasBuiltInChoice({ policy }: SchedulerState): boolean {
  return policy.gpu === undefined || policy.gpu === sharedPolicy.gpu;
}

function offersFor(
  state: SchedulerState,
  cell: Execution,
  candidates: readonly PlacementCandidate[],
): GpuStartOffer[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const offersAt = (some: PlacementCandidate[]): GpuStartOffer[] =>
    some.map((each) => offerForCandidate(state, cell, each));
  const atHome = offersAt(homes);
  if (homes.length === candidates.length) return atHome;
  const session = state.sessions[cell.session]!;
  const canStay = atHome.some(({ readyAt }) => readyAt <= state.now);
  // Planning a handover on every GPU is costly, and `sharedPolicy` never moves for short cells.
  const wouldStay = hasBuiltInChoice(state) && gpuUseOf(session).usualRunMs < LONG_CELL_MS;
  if (canStay && (session.stays !== undefined || wouldStay)) return atHome;
  const moveAt = canStay ? state.now : earliestMoveAt(state, cell, homes);
  const others = candidates.filter(
    (each) => each.isMove && !isBusierThanCurrentGpu(state, cell, each, homes),
  );
  if (others.length === 0) return atHome;
  if (moveAt <= state.now) return [...atHome, ...offersAt(others)];
  return [...atHome, { candidate: others[0]!, readyAt: moveAt, cause: 'before-move' }];
}

/**
 * When a cell that shares GPUs would rather have an idle GPU on a host without a replica of its
 * kernel, given the planner's answer. Infinity for never.
 */
export function migrationDueAt(
  state: SchedulerState,
  cell: Execution,
  answer: CellPlan | CellWait,
): number {
  const session = state.sessions[cell.session]!;
  const hasOtherHost = state.up.length > session.replicas.length && mayMigrate(state, session);
  const shares = answer.kind === 'plan' ? answer.claim !== undefined : answer.reason === 'memory';
  if (!hasOtherHost || !shares || cell.migrations > 0 || cell.state === 'suspended')
    return Infinity;
  const candidates = gpuCandidatesForCell(state, cell);
  if (session.pinned || candidates.some(({ proc }) => !proc.canRestart)) return Infinity;
  if (answer.kind === 'wait') return earliestMoveAt(state, cell, candidates);
  if (session.stays !== undefined || !hasBuiltInChoice(state)) return Infinity;
  const home = candidates.find((each) => candidateMatchesPlan(answer, each))!;
  if (!hasCudaStarted(home.proc))
    return countLongCellsOnGpu(state, home.host, home.gpu) > 0 ? state.now : Infinity;
  // A notebook with long cells may lose less by moving than by sharing.
  const { usualRunMs } = gpuUseOf(session);
  const gainMs = usualRunMs < LONG_CELL_MS ? 0 : Math.min(usualRunMs, gpuBusyForMs(state, home));
  return gainMs > gpuMoveCostMs(state, home) ? state.now : Infinity;
}
