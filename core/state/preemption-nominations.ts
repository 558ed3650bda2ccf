import type { Nomination } from './cell-plan-types.ts';
import { markHostDirty } from './dirty-marks.ts';
import { type Execution, holdsGpus } from './execution.ts';
import type { Host } from './host.ts';
import type { SchedulerState } from './state.ts';

/** Keeps the GPUs that waiting cells have reserved under fair sharing. */

/** Sets the waiting cell's nomination, or withdraws it. Other cells may then use the freed GPUs. */
export function setNomination(
  state: SchedulerState,
  cell: Execution,
  next: Nomination | undefined,
): void {
  const { nominees } = state;
  const previous = cell.nomination;
  cell.nomination = next;
  if (previous === undefined) {
    if (next === undefined) return;
    nominees.push(cell);
    nominees.sort((a, b) => a.id - b.id);
    return;
  }
  if (next === undefined) nominees.splice(nominees.indexOf(cell), 1);
  const { host } = previous.plan;
  const kept = next?.plan.host === host ? next.gpus : 0;
  if ((previous.gpus & ~kept) !== 0) markHostDirty(state, host, previous.gpus);
}

/** The other waiting cells whose nominations on this host `cell` must respect. */
export function rivalNomineesOn(state: SchedulerState, host: Host, cell: Execution): Execution[] {
  return state.nominees.filter(
    (other) =>
      other.nomination!.plan.host === host.id && other !== cell && !mayPass(state, cell, other),
  );
}

/**
 * Whether `cell` may take GPUs that `nominee` has reserved. Whole GPUs have stood idle for the
 * nominee, so lower recent usage, which changes all the time, is not enough to take them.
 */
function mayPass({ queue }: SchedulerState, cell: Execution, nominee: Execution): boolean {
  const { plan, isDue } = nominee.nomination!;
  if (isDue || queue.compare(nominee, cell) < 0) return false;
  const [own, other] = [cell.turn!, nominee.turn!];
  return plan.claim !== undefined || own.priority > other.priority || own.urgency < other.urgency;
}

/** The host's GPUs that are reserved for other cells than `cell`, as a bit set. */
export function gpuBitsReservedForOthers(
  state: SchedulerState,
  host: Host,
  cell: Execution,
): number {
  if (state.nominees.length === 0) return 0;
  return rivalNomineesOn(state, host, cell).reduce(
    (gpus, { nomination }) => gpus | nomination!.gpus,
    0,
  );
}

/** The nomination's victims that still have their GPUs. */
export function remainingVictims(
  { runs }: SchedulerState,
  { plan, victims }: Nomination,
): Execution[] {
  return runs!.on(plan.host).filter((each) => holdsGpus(each) && victims.includes(each.ticket));
}
