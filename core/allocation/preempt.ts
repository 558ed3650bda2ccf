import { userPriorityOfCell, weightedUsageOf } from '../fair-share/ranks.ts';
import {
  isPreemptibleAtOnce,
  preemptionVerdictFor,
  type WeakestUsefulVerdict,
} from '../fair-share/time-slices.ts';
import { gpuBitsAwaitedBySuspended } from '../gpus/gpu-choice.ts';
import { hostMbForSuspension, mbFreedOnResume } from '../gpus/parking-budget.ts';
import { minBy } from '../min-by.ts';
import type { CellPlan } from '../state/cell-plan-types.ts';
import { activeRunMs, type Execution, holdsGpus } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { ALL_GPU_BITS } from '../state/gpu-type-matching.ts';
import { countBits, type Host, leasedDeviceBits } from '../state/host.ts';
import { gpuBitsReservedForOthers } from '../state/preemption-nominations.ts';
import type { SchedulerState } from '../state/state.ts';
import { URGENCY } from '../state/user-fair-share.ts';
import { countSuspendedOnGpu, type PlacementCandidate } from './candidates.ts';
import { planAtCandidate } from './plan.ts';
import { awaitsLastExecutor, requiredGpuBits } from './plan-whole-gpus.ts';
import { eligibleCandidates } from './start-time-on-each-gpu.ts';

/** Finds running cells whose suspension gives a waiting cell a plan. Changes nothing. */

export interface Preemption {
  readonly plan: CellPlan;
  readonly victims: readonly Execution[];
  /** bit set of the GPUs to reserve until the plan is committed */
  readonly gpus: number;
  /** true if all victims may be suspended now */
  readonly isDue: boolean;
}

type Trial = Pick<Preemption, 'plan' | 'victims'>;

/** Index of the victims' estimated loss of time in the list that `costOf` returns. */
const HARM = 2;

/** The cheapest preemption in any place. `consent` is the weakest verdict that is of use. */
export function findPreemption(
  state: SchedulerState,
  cell: Execution,
  places: readonly PlacementCandidate[],
  consent: WeakestUsefulVerdict,
): Preemption | undefined {
  let best: { found: Preemption; cost: number[] } | undefined;
  for (const place of preemptionCandidates(state, cell, places)) {
    const isDue = best?.found.isDue;
    if (isDue && minHarmAt(state, cell, place) > best!.cost[HARM]!) continue;
    const found = preemptionAt(state, cell, place, isDue ? 'now' : consent);
    if (found === undefined) continue;
    const cost = costOf(state, cell, place, found);
    best = minBy(best ? [best, { found, cost }] : [{ found, cost }], (each) => each.cost);
  }
  return best?.found;
}

/** Leaves out the places that are reserved, and those to which the cell would not move yet. */
export function preemptionCandidates(
  state: SchedulerState,
  cell: Execution,
  places: readonly PlacementCandidate[],
): PlacementCandidate[] {
  // Two cells that gather whole GPUs on one host could deadlock, so any reservation closes it.
  const isFree = (place: PlacementCandidate): boolean =>
    (gpuBitsReservedForOthers(state, place.host, cell) & gpuBits(place)) === 0;
  if (places[0]?.gpu !== -1) return eligibleCandidates(state, cell, places).filter(isFree);
  if (cell.state === 'suspended' || !awaitsLastExecutor(state, cell)) return places.filter(isFree);
  return places.filter((each) => effortAt(state, cell, each) === 0 && isFree(each));
}

/** The GPUs of the place's host on which the cell could run, as a bit set. */
function gpuBits({ gpu }: PlacementCandidate): number {
  return gpu === -1 ? ALL_GPU_BITS : 1 << gpu;
}

export function holdsCandidateGpus(cell: Execution, place: PlacementCandidate): boolean {
  return holdsGpus(cell) && (leasedDeviceBits(cell) & gpuBits(place)) !== 0;
}

/** A preemption in one place: with victims that must leave now if possible, or else in advance. */
function preemptionAt(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  consent: WeakestUsefulVerdict,
): Preemption | undefined {
  const needed = place.gpu === -1 ? requiredGpuBits(state, cell, place) : 1 << place.gpu;
  const isOnNeeded = (each: Execution): number => Number((leasedDeviceBits(each) & needed) !== 0);
  const willing: Execution[] = [];
  const due: Execution[] = [];
  for (const each of state.runs!.on(place.host.id)) {
    if (!holdsCandidateGpus(each, place)) continue;
    const verdict = preemptionVerdictFor(state, each, cell, consent);
    if (verdict !== 'never') willing.push(each);
    if (verdict === 'now') due.push(each);
  }
  const order = (a: Execution, b: Execution): number =>
    isOnNeeded(b) - isOnNeeded(a) || bySacrifice(state, a, b);
  const reserve = ({ plan, victims }: Trial, isDue: boolean): Preemption | undefined => {
    const planned = (plan.devices || place.host.freeDevices) | needed;
    const gpus = victims.reduce((bits, each) => bits | leasedDeviceBits(each), planned);
    return victims.length === 0 ? undefined : { plan, victims, isDue, gpus };
  };

  const now = fewestVictims(state, cell, place, due.sort(order));
  if (now !== undefined && victimsFitHostMemory(state, cell, place.host, now.victims))
    return reserve(now, true);

  if (consent !== 'later') return undefined;
  if (now === undefined && willing.length === due.length) return undefined;
  // Only a starving cell waits for victims that the host cannot park, until they end.
  if (now !== undefined && cell.turn!.urgency !== URGENCY.starved) return undefined;
  const later = fewestVictims(state, cell, place, willing.sort(order));
  if (later === undefined) return undefined;
  // A reservation keeps freed GPUs idle until a cell has enough of them. A cell that needs one
  // particular GPU, which one other cell has to itself, gains nothing from that.
  const [first, second] = later.victims;
  const isOneForOne = countBits(needed) === 1 && second === undefined && first?.devices !== 0;
  return isOneForOne && place.gpu === -1 ? undefined : reserve(later, false);
}

/**
 * Picks victims greedily: adds running `cells` in order until the waiting cell would fit without
 * them, then drops each victim that turns out to be unnecessary. Undefined if it never fits.
 */
export function fewestVictims(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  cells: readonly Execution[],
): Trial | undefined {
  const isWhole = place.gpu === -1;
  const lacking = isWhole ? minGpuMillisToFree(cell, place.host) : 0;
  const taken = isWhole ? takenResumeGpuBits(cell, place.host) : 0;
  const planWithout = (victims: readonly Execution[]): CellPlan | undefined => {
    const freed = victims.reduce((sum, each) => sum + gpuMillisFreedByVictim(each), 0);
    const gpus = victims.reduce((bits, each) => bits | leasedDeviceBits(each), 0);
    return freed < lacking || (taken & ~gpus) !== 0
      ? undefined
      : planAtCandidate(state, cell, place, victims);
  };
  let victims: Execution[] = [];
  let plan: CellPlan | undefined;
  for (const each of cells) {
    victims.push(each);
    plan = planWithout(victims);
    if (plan !== undefined) break;
  }
  if (plan === undefined) return undefined;
  for (const spared of victims.toReversed()) {
    const others = victims.filter((each) => each !== spared);
    const smaller = planWithout(others);
    if (smaller !== undefined) [victims, plan] = [others, smaller];
  }
  return { plan, victims };
}

/** A lower bound on the whole GPUs that victims must free. It saves most trials on a large cluster. */
export function minGpuMillisToFree({ need }: Execution, host: Host): number {
  return need.gpuMillis - host.idle.gpuMillis - 1000 * countBits(host.heldDevices);
}

/** The whole GPUs on which a suspended cell must resume and that others have, as a bit set. */
export function takenResumeGpuBits({ state, need, turn }: Execution, host: Host): number {
  if (state !== 'suspended' || need.gpuMillis < 1000) return 0;
  return turn!.pause!.devices & ~(host.freeDevices | host.heldDevices);
}

export function gpuMillisFreedByVictim({ claim, need }: Execution): number {
  return claim === undefined ? need.gpuMillis : 1000;
}

/**
 * Whether the host can park all victims, and the cells that it is suspending already. It would
 * refuse the last one, after the others had been suspended for nothing.
 */
export function victimsFitHostMemory(
  state: SchedulerState,
  cell: Execution,
  host: Host,
  victims: readonly Execution[],
): boolean {
  const leaving = state
    .runs!.on(host.id)
    .filter((each) => each.state === 'suspending' || victims.includes(each));
  if (leaving.length < 2 || victims.every((each) => each.state === 'suspending')) return true;
  const sizeMb = ({ container, turn }: Execution): number =>
    Math.max(turn!.usedMb, processInContainer(host, container)?.keptMb ?? 0);
  return (
    leaving.reduce((sum, each) => sum + sizeMb(each), 0) <=
    hostMbForSuspension(state, host) + mbFreedOnResume(host, cell)
  );
}

/** The order in which running cells are suspended: those of the heaviest users first. */
function bySacrifice(state: SchedulerState, a: Execution, b: Execution): number {
  return (
    Number(b.state === 'suspending') - Number(a.state === 'suspending') ||
    Number(isPreemptibleAtOnce(b)) - Number(isPreemptibleAtOnce(a)) ||
    userPriorityOfCell(state, a) - userPriorityOfCell(state, b) ||
    weightedUsageOf(state, b) - weightedUsageOf(state, a) ||
    a.id - b.id
  );
}

/**
 * The cost of a preemption, as a list that is compared lexicographically; lower is better. Victims
 * that may be suspended now are preferred, and then victims that would lose no time. Lost time
 * counts for more if the waiting cell must first load its state or migrate, and for each other cell
 * that waits for the GPU, because the victims then stay suspended for longer.
 */
function costOf(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  { victims, isDue }: Preemption,
): number[] {
  const harmed = victims.filter((each) => harmOf(state, each) > 0);
  const harm = harmed.reduce((sum, each) => sum + harmOf(state, each), 0);
  const effort = effortAt(state, cell, place);
  const isAwaited = (gpuBitsAwaitedBySuspended(state, place.host) & gpuBits(place)) !== 0;
  const inLine =
    place.gpu === -1 ? Number(isAwaited) : countSuspendedOnGpu(state, place.host, place.gpu);
  return [
    Number(!isDue),
    Number(harmed.length > 0),
    harm * (1 + effort / 2) * (1 + inLine),
    effort,
    harmed.reduce((sum, { need }) => sum + need.gpuMillis, 0),
    Number(isAwaited),
    -Math.min(Number.MAX_VALUE, ...harmed.map((each) => weightedUsageOf(state, each))),
  ];
}

/** 0 if the cell's process is ready there, 1 if it must load its state, 2 if it must migrate. */
function effortAt(
  { sessions }: SchedulerState,
  cell: Execution,
  { replica, isMove }: PlacementCandidate,
): number {
  if (cell.state === 'suspended') return 0;
  if (replica === -1) return 2;
  return Number(isMove || replica !== sessions[cell.session]!.lastReplica);
}

/**
 * Scores the time that a running cell would lose by being suspended: about log2 of the minutes that
 * it has run. The cell would alternate with the waiting cell until either ends, and the longer a
 * cell has run, the longer it is likely to go on.
 */
function harmOf(state: SchedulerState, victim: Execution): number {
  if (isPreemptibleAtOnce(victim) || victim.state === 'suspending') return 0;
  return 31 - Math.clz32(2 + activeRunMs(state, victim) / 60_000);
}

/** A cheap lower bound on the harm in this place, so that most hosts need no trial. */
function minHarmAt(state: SchedulerState, cell: Execution, place: PlacementCandidate): number {
  const lacking = place.gpu === -1 ? minGpuMillisToFree(cell, place.host) : 0;
  if (lacking <= 0) return 0;
  let min = Number.POSITIVE_INFINITY;
  for (const each of state.runs!.on(place.host.id))
    if (holdsGpus(each))
      min = Math.min(
        min,
        harmOf(state, each) * Math.max(1, lacking / gpuMillisFreedByVictim(each)),
      );
  return min * (1 + effortAt(state, cell, place) / 2);
}
