import { candidatesOfCell } from '../allocation/candidates.ts';
import { haveSameUser, isJobInLine } from '../fair-share/jobs.ts';
import { awaitsTurnTimer } from '../fair-share/ranks.ts';
import { maxMbOf } from '../fair-share/time-slices.ts';
import { sharesGpu } from '../gpus/choice.ts';
import { type Execution, isDeferred } from '../state/execution.ts';
import { URGENCY } from '../state/share.ts';
import type { State } from '../state/state.ts';
import { Reservations } from './old-reservations.ts';
import { preemptionForMemory } from './old-shared.ts';
import { preemptionForWholeGpus } from './old-whole.ts';
import { isUnaffected } from './retries.ts';
import { suspend } from './suspension.ts';

/** The number of waiting cells that may preempt others in one pass. Bounds the work per event. */
const MAX_CLAIMANTS = 64;

/**
 * Preemption under fair sharing. In queue order, each waiting cell reserves the GPUs that it can
 * have soonest, and suspends the cells in its way. Every pass starts afresh, so that no reservation
 * goes stale. A cell keeps what it has reserved only while a suspension is under way for it, or
 * while it `canAwaitTimer`.
 */
export function makeWay(state: State): void {
  if (state.queue.size + state.reservedGpus === 0 || !state.config.deviceIds) return;
  if (state.policy.commit !== 'execution') return;
  const waiting = state.queue.inOrder();
  const reservations = new Reservations(state, waiting);
  // Whole GPUs stand idle while they are reserved, so only one cell may reserve them in advance.
  let mayAwait = true;
  for (const cell of waiting.slice(0, MAX_CLAIMANTS)) {
    if (reservations.served.has(cell) || cell.isOverQuota || isHeldBack(state, cell)) continue;
    if (isDeferred(cell)) continue;
    const shares = sharesGpu(state, cell);
    if (shares && canAwaitTimer(state, cell)) {
      reservations.renew(cell);
      continue;
    }
    const candidates = shares ? candidatesOfCell(state, cell) : [];
    const isWhole = candidates.length === 0;
    const min = (mayAwait || !isWhole) && hasWaitedTooLong(state, cell) ? 'later' : 'now';
    const open = candidates.filter(({ host }) => !reservations.hosts.has(host));
    const found = isWhole
      ? preemptionForWholeGpus(state, cell, reservations.affectedHosts, min)
      : preemptionForMemory(state, cell, open, reservations.gpus, min);
    if (found === undefined || (!found.isDue && wouldOvertake(state, cell, waiting))) continue;
    if (isWhole && !found.isDue) mayAwait = false;
    reservations.add(cell, found, isWhole);
    for (const victim of found.isDue ? found.victims : [])
      if (victim.state === 'running') suspend(state, victim, maxMbOf(state, victim, cell));
  }
  reservations.apply();
}

/** Whether the search for cells to suspend for `cell` can wait for the periodic `turns` timer. */
function canAwaitTimer(state: State, cell: Execution): boolean {
  if (awaitsTurnTimer(state, cell)) return true;
  const changed = state.marks.sharedGpus;
  if (!state.turnTimerArmed || cell.waitingSince === state.now) return false;
  return changed.length > 0 && isUnaffected(state, cell, changed);
}

/** A suspended cell that was just taken over from another scheduler cannot resume yet. */
function isHeldBack({ now }: State, { state, turn }: Execution): boolean {
  return state === 'suspended' && now < turn!.refusedUntil;
}

function hasWaitedTooLong({ now, config }: State, { turn, waitingSince }: Execution): boolean {
  return turn!.urgency <= URGENCY.starved || now - waitingSince >= config.timeSliceMs;
}

/** Whether a reservation in advance would put this job ahead of its user's earlier work. */
function wouldOvertake(state: State, cell: Execution, waiting: readonly Execution[]): boolean {
  return isJobInLine(cell) && waiting.find((each) => haveSameUser(state, each, cell)) !== cell;
}
