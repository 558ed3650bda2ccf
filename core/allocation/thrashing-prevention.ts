import { availableGpuMb, withMarginMb } from '../gpus/memory-booking.ts';
import {
  countSavingProcesses,
  parkAndRestoreMs,
  saveAndReloadMs,
} from '../gpus/save-and-move-estimates.ts';
import type { Execution } from '../state/execution.ts';
import { type HostCrowding, hasCudaStarted, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { cellsOnGpu, expectedRemainingMs, type PlacementCandidate } from './candidates.ts';
import type { HandoverPlan } from './handover.ts';
import { hostViewForHandover } from './handover-host-view.ts';

/** Makes cells wait where swapping processes would cost more than the work that it allows. */

/** A cell waits for its turn at most this many times as long as the swap for it takes. */
const TURN_SWAPS = 10;
/** A notebook's next cell counts as queued if it comes within this time, as during Run All. */
const QUEUED_MS = 1_000;
/** An idle notebook counts as in use for this many times as long as saving and loading it takes. */
const IN_USE_RELOADS = 5;
/** `TURN_SWAPS` and `IN_USE_RELOADS` allow for this many notebooks that save to one disk. */
const USUAL_SAVERS = 3;
/** Host memory is kept free for this many processes: one that swaps, and one that is suspended. */
const RESERVED_PROCESSES = 2;

export function waitingSince({ now }: SchedulerState, cell: Execution): number {
  return cell.waitingSince === -1 ? now : cell.waitingSince;
}

/**
 * When the cell may evict the processes in its way. A notebook keeps its GPU for queued cells. A
 * process in use is not ended for a newcomer, or while a running cell may free memory sooner.
 */
export function evictionAllowedAt(
  state: SchedulerState,
  cell: Execution,
  place: PlacementCandidate,
  { steps }: HandoverPlan<TrackedProcess>,
): number {
  const { host, proc } = place;
  let at = state.now;
  for (const { kind, of } of steps) {
    if ((kind !== 'park' && kind !== 'end') || of.session === cell.session) continue;
    const costMs = kind === 'park' ? parkAndRestoreMs(state, of) : saveAndReloadMs(state, of);
    const contention = kind === 'end' ? contentionOn(state, host) : 1;
    const patienceMs = contention * TURN_SWAPS * costMs;
    let sparedUntil = -Infinity;
    if (kind === 'end')
      sparedUntil = hasCudaStarted(proc) ? shortCellsUntil(state, place, patienceMs) : Infinity;
    const since =
      sparedUntil === Infinity ? inLineSince(state, cell, host) : waitingSince(state, cell);
    const idleAt =
      sparedUntil > state.now
        ? Math.min(sparedUntil, unusedAt(state, of, contention))
        : state.sessions[of.session]!.lastActiveAt + QUEUED_MS + (of.isBusy ? costMs : 0);
    at = Math.max(at, Math.round(Math.min(idleAt, since + patienceMs)));
  }
  return at;
}

/**
 * Until when some cell on the GPU is still expected to end within `withinMs`. A suspended cell
 * counts too, even for its own turn: ending a notebook in use costs more than a short cell gains.
 */
function shortCellsUntil(
  state: SchedulerState,
  { host, gpu }: PlacementCandidate,
  withinMs: number,
): number {
  const short = cellsOnGpu(state, host, gpu).filter(
    (each) => expectedRemainingMs(state, each) < withinMs,
  );
  return Math.max(...short.map(({ executedAt }) => Math.ceil(executedAt + withinMs)));
}

/**
 * Admission control. If the notebooks in use already fill the host's GPUs and its memory for
 * parking, each further one pushes another out to the disk. Such newcomers enter one at a time and
 * far apart. Returns when to try this cell again, or undefined if the host is not that full.
 */
export function newcomerAdmissionTime(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): number | undefined {
  const { proc } = candidate;
  if (hasCudaStarted(proc) || cell.state === 'suspended') return undefined;
  // Suspending a cell makes a host no emptier, so a trial copy of the host does not count.
  const host = state.hosts[candidate.host.id]!;
  if (!state.crowds.has(host)) state.crowds.set(host, crowdOn(state, host));
  const crowd = state.crowds.get(host);
  if (crowd === undefined) return undefined;
  const ownMb = sizeMb(state, proc);
  if (withMarginMb(ownMb) <= crowd.freeMb || ownMb <= crowd.spareMb) return undefined;
  // A notebook that fills a GPU has no margin there, but pushes nobody out of an empty one.
  const { memoryMb, outsideMb } = host.gpus[candidate.gpu]!;
  const isEmpty = uncommittedMb({ host, gpu: candidate.gpu }) >= memoryMb - outsideMb;
  if (isEmpty && ownMb <= memoryMb - outsideMb) return undefined;
  const since = inLineSince(state, cell, host);
  return Math.min(Math.round(since + crowd.turnMs), crowd.thinsAt);
}

/** The factor by which the waits before ending a process grow, because many saves share one disk. */
function contentionOn(state: SchedulerState, host: Host): number {
  return Math.max(1, countSavingProcesses(state, host) / USUAL_SAVERS);
}

function crowdOn(state: SchedulerState, host: Host): HostCrowding | undefined {
  const contention = contentionOn(state, host);
  const inUse = host.processes.filter(
    (each) =>
      (hasCudaStarted(each) || each.claim !== undefined) &&
      unusedAt(state, each, contention) > state.now,
  );
  const typical = typicalOf(inUse);
  if (typical === undefined || typical.keptMb === 0) return undefined;
  const usedMb = inUse.reduce((sum, each) => sum + sizeMb(state, each), 0);
  return {
    typical,
    freeMb: Math.max(...host.gpus.map((_, gpu) => uncommittedMb({ host, gpu }))),
    spareMb: capacityMb(state, host, typical) - usedMb,
    turnMs: contention * TURN_SWAPS * saveAndReloadMs(state, typical),
    thinsAt: Math.min(...inUse.map((each) => unusedAt(state, each, contention))),
  };
}

function sizeMb({ memory, sessions }: SchedulerState, proc: TrackedProcess): number {
  return proc.keptMb || memory.sizeMb(gpuUseOf(sessions[proc.session]!));
}

/** Each newcomer that pushes a notebook out of the host restarts the wait of the others. */
export function inLineSince(
  state: SchedulerState,
  cell: Execution,
  { overflowedAt = 0 }: Host,
): number {
  return Math.max(waitingSince(state, cell), overflowedAt);
}

/** The process of median size. */
function typicalOf(processes: readonly TrackedProcess[]): TrackedProcess | undefined {
  const known = processes.filter(hasCudaStarted).sort((a, b) => a.keptMb - b.keptMb);
  return known[Math.floor(known.length / 2)];
}

/** The memory of as many processes like this one as the host can hold, resident or parked. */
function capacityMb(
  state: SchedulerState,
  host: Host,
  { keptMb, canPark, session }: TrackedProcess,
): number {
  const parkedMb = canPark ? hostViewForHandover(state, host).parkedBudgetMb : 0;
  // A small host reserves room for the swap only, so that two notebooks can still alternate.
  const reservedMb = Math.max(keptMb, Math.min(RESERVED_PROCESSES * keptMb, parkedMb / 2));
  let mb = Math.max(0, parkedMb - reservedMb);
  // One process on each GPU must have room for its peak, or every cell would evict a neighbour.
  const peakMb = Math.max(
    keptMb,
    withMarginMb(state.memory.sizeMb(gpuUseOf(state.sessions[session]!))),
  );
  for (const { memoryMb } of host.gpus)
    mb += keptMb * (1 + Math.floor(Math.max(0, memoryMb - peakMb) / keptMb));
  return mb;
}

/** When the notebook stops counting as in use, unless another cell comes. */
function unusedAt(state: SchedulerState, proc: TrackedProcess, contention: number): number {
  const { active, lastActiveAt } = state.sessions[proc.session]!;
  return active === -1
    ? Math.round(lastActiveAt + contention * IN_USE_RELOADS * saveAndReloadMs(state, proc))
    : Infinity;
}

/** The GPU's free memory, minus what parked processes need to return and running cells to grow. */
export function uncommittedMb({
  host,
  gpu,
  proc,
}: Pick<PlacementCandidate, 'host' | 'gpu'> & Partial<PlacementCandidate>): number {
  let mb = availableGpuMb(host, gpu, proc);
  for (const other of host.processes) {
    if (other === proc || !other.cards.includes(gpu)) continue;
    mb -= other.state === 'parked' ? other.keptMb : (other.claim?.spareMb ?? 0);
  }
  return mb;
}
