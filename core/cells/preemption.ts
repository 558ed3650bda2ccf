import { candidateMatchesPlan } from '../allocation/candidates.ts';
import { placementCandidates, planStillFits } from '../allocation/plan.ts';
import { findPreemption, type Preemption } from '../allocation/preempt.ts';
import { PreemptionHostFilter } from '../allocation/preemption-host-filter.ts';
import { haveSameUser, mustJobWaitBehindUser } from '../fair-share/job-order.ts';
import { hasUserActed } from '../fair-share/ranking-timer.ts';
import { maxSuspendableMb } from '../fair-share/time-slices.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { NEIGHBOUR_CELL_WAIT_MS } from '../gpus/memory-booking.ts';
import type { Nomination } from '../state/cell-plan-types.ts';
import { type Execution, isDeferredByPolicy, mayShareGpu } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { remainingVictims, setNomination } from '../state/preemption-nominations.ts';
import { emitFact, mayPreempt, type SchedulerState } from '../state/state.ts';
import { URGENCY } from '../state/user-fair-share.ts';
import { removeFromGpuQueue } from './queue-for-gpus.ts';
import { requestSuspension } from './suspension.ts';
import { startAsPlanned } from './try-start.ts';

/** With up to this many waiting cells, each of them looks for victims at every event. */
const SHORT_QUEUE = 3;

/**
 * Preemption under fair sharing. In queue order, each waiting cell is nominated for the GPUs that
 * it can have soonest, and suspends the cells in its way once they have had their time slices.
 */
export function preemptCells(state: SchedulerState): void {
  if (state.queue.size === 0 || !mayPreempt(state)) return;
  const claimants = state.queue.front();
  const filter = new PreemptionHostFilter(state);
  // Whole GPUs stand idle while they are reserved, so only one cell may reserve them in advance.
  let mayAwait = true;
  for (const cell of claimants) {
    if (cell.nomination?.isDue) continue;
    const isHeld = cell.isOverQuota || isDeferredByPolicy(cell);
    if (!isHeld && mayShareGpu(cell) && canAwaitTimer(state, cell)) continue;
    const isOverdue = hasWaitedTooLong(state, cell);
    const ifWhole = mayAwait && isOverdue ? 'later' : 'now';
    if (isHeld || !(sharesGpu(state, cell) || filter.mayPreempt(cell, ifWhole))) {
      setNomination(state, cell, undefined);
      continue;
    }
    const places = placementCandidates(state, cell);
    const isWhole = places[0]?.gpu === -1;
    const consent = !isWhole && isOverdue ? 'later' : ifWhole;
    const found = findPreemption(state, cell, places, consent);
    if (found === undefined || (!found.isDue && wouldOvertake(state, cell, claimants))) {
      setNomination(state, cell, undefined);
      continue;
    }
    if (isWhole && !found.isDue) mayAwait = false;
    nominateCell(state, cell, found);
    if (found.isDue) filter.forget(found.plan.host);
  }
  const outranked = state.nominees.filter(
    (cell) => !cell.nomination!.isDue && !claimants.includes(cell),
  );
  for (const cell of outranked.sort(state.queue.compare)) setNomination(state, cell, undefined);
}

function nominateCell(
  state: SchedulerState,
  cell: Execution,
  { plan, victims, gpus, isDue }: Preemption,
): void {
  if (plan.claim === undefined && cell.nomination?.plan.host !== plan.host)
    emitFact(state, 'keep', plan.host, cell.session, cell.cell, cell.need.gpuMillis, '');
  setNomination(state, cell, { plan, victims: victims.map(({ ticket }) => ticket), gpus, isDue });
  for (const victim of isDue ? victims : [])
    if (victim.state === 'running')
      requestSuspension(state, victim, maxSuspendableMb(state, victim, cell));
}

/**
 * Starts each cell whose victims have left, by its stored plan and whatever its rank is by now.
 * Withdraws a nomination that a fault, a refusal or a process's growth has made useless.
 */
export function startNominatedCells(state: SchedulerState): void {
  for (const cell of state.nominees.filter(({ nomination }) => nomination!.isDue)) {
    const { plan } = cell.nomination!;
    const place = placementCandidates(state, cell).find((each) => candidateMatchesPlan(plan, each));
    const victims = remainingVictims(state, cell.nomination!);
    if (place !== undefined && victims.length === 0 && planStillFits(state, cell, place, plan)) {
      startAsPlanned(state, cell, plan);
      removeFromGpuQueue(state, cell);
    } else if (
      place === undefined ||
      (victims.length === 0 && !awaitsShortCell(state, cell.nomination!)) ||
      victims.some((each) => each.state === 'running')
    )
      setNomination(state, cell, undefined);
  }
}

/**
 * Whether an idle neighbour on the reserved GPUs has just begun a cell without GPUs. Its process
 * cannot be parked at once, but such a cell usually ends soon.
 */
function awaitsShortCell(
  { now, hosts, runs }: SchedulerState,
  { plan, gpus }: Nomination,
): boolean {
  return runs!.on(plan.host).some(({ need, container, executedAt }) => {
    const held = processInContainer(hosts[plan.host]!, container)?.held ?? 0;
    return need.gpuMillis === 0 && (held & gpus) !== 0 && now - executedAt < NEIGHBOUR_CELL_WAIT_MS;
  });
}

/**
 * Whether the search for the cell's victims can wait for the `turns` timer, which fires every few
 * seconds. Time slices end without an event anyway, and a long queue then costs little per event.
 */
function canAwaitTimer({ rankingAt, now, queue }: SchedulerState, cell: Execution): boolean {
  const isNew = cell.waitingSince === now || hasUserActed(cell);
  return rankingAt !== -1 && queue.size > SHORT_QUEUE && !isNew;
}

function hasWaitedTooLong(
  { now, config }: SchedulerState,
  { turn, waitingSince }: Execution,
): boolean {
  return turn!.urgency <= URGENCY.starved || now - waitingSince >= config.timeSliceMs;
}

/** Whether a reservation in advance would put this job ahead of its user's earlier work. */
function wouldOvertake(
  state: SchedulerState,
  cell: Execution,
  waiting: readonly Execution[],
): boolean {
  return (
    mustJobWaitBehindUser(cell) && waiting.find((each) => haveSameUser(state, each, cell)) !== cell
  );
}
