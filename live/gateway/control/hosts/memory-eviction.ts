import { byTerminationOrder } from '../../../../core/gpus/process-termination-order.ts';
import { reserveMb as reserveOf, spareMb } from '../../../protocol/wire/host-ram-reserve.ts';

/** Chooses the processes that end or go to swap when memory is short. All sizes are in MB. */

/** Kernels idle for less than this keep their processes, because they would soon be woken again. */
export const MIN_IDLE_BEFORE_EVICTION_MS = 60_000;
/** The idle time for less urgent needs, so that two people who take turns keep their processes. */
const MIN_LONG_IDLE_MS = 600_000;
/**
 * If hibernating all idle kernels would still leave a host short of memory, they hibernate only if
 * that raises the host's available memory by at least this fraction.
 */
const MIN_GAIN_SHARE = 0.5;

/** With less than this share of its reserve available, Linux is about to kill a process. */
const LAST_RESERVE_SHARE = 0.25;

/** Processes that can end together. */
export interface EvictionCandidate {
  readonly mb: number;
  readonly idleMs: number;
  /** Lower levels end first. */
  readonly keepLevel: number;
}

/** A process whose GPU memory could move to host memory. */
export interface ParkingCandidate {
  readonly mb: number;
  /** True if the process is idle, and has no other way to free its GPUs. */
  readonly isOnlyWay: boolean;
}

export interface HostMemoryState {
  readonly totalMb: number;
  /** Includes the memory of processes that are ending. */
  readonly availableMb: number;
  /** The processes that are on GPUs while a cell waits for GPUs. */
  readonly toPark?: readonly ParkingCandidate[];
}

export function isShortOfMemory(memory: HostMemoryState): boolean {
  return spareMb(memory) < 0;
}

/** The candidates that should end now. */
export function chooseEvictions<Each extends EvictionCandidate>(
  { totalMb, availableMb, toPark = [] }: HostMemoryState,
  candidates: readonly Each[],
): Each[] {
  const idleFor = (ms: number): Each[] =>
    candidates
      .filter(({ idleMs }) => idleMs >= ms)
      .sort((a, b) => byTerminationOrder(placeOf(a), placeOf(b)));
  const reserveMb = reserveOf({ totalMb });
  const idle = idleFor(MIN_IDLE_BEFORE_EVICTION_MS);
  const longIdle = idleFor(MIN_LONG_IDLE_MS);
  // One parked process may be enough for the cell, so make room for the smallest.
  for (const { mb, isOnlyWay } of toPark.toSorted((a, b) => a.mb - b.mb)) {
    const missingMb = mb + reserveMb - availableMb;
    const givers = isOnlyWay ? idle : longIdle;
    if (missingMb > 0 && missingMb <= sizeOf(givers)) return fewest(givers, missingMb);
  }

  const lackingMb = reserveMb - availableMb;
  const gains = sizeOf(idle) >= Math.min(lackingMb, availableMb * MIN_GAIN_SHARE);
  return gains ? fewest(idle, lackingMb) : [];
}

/**
 * Which of the `staying` processes should go to swap. While `memory` calls for it, they make up for
 * what ending the `lossless` ones would not free. Otherwise they make room for `mayPark` in advance,
 * because that loses nothing, and an allocation in a running cell cannot wait for it.
 */
export function choosePageOuts<Each extends EvictionCandidate>(
  memory: HostMemoryState,
  mayPark: readonly ParkingCandidate[],
  lossless: readonly EvictionCandidate[],
  staying: readonly Each[],
): Each[] {
  const needed = chooseEvictions(memory, [...lossless, ...staying]);
  if (needed.length > 0) return staying.filter((each) => needed.includes(each));
  return chooseEvictions({ ...memory, toPark: mayPark }, staying);
}

/**
 * The candidates that should end although a new process would differ, because Linux would otherwise
 * kill one without saving it. `ending` are those that end anyway.
 */
export function chooseEmergencyEvictions<Each extends EvictionCandidate>(
  { totalMb, availableMb }: HostMemoryState,
  candidates: readonly Each[],
  ending: readonly EvictionCandidate[],
): Each[] {
  const lackingMb = LAST_RESERVE_SHARE * reserveOf({ totalMb }) - availableMb - sizeOf(ending);
  const idle = candidates
    .filter(({ idleMs }) => idleMs >= MIN_IDLE_BEFORE_EVICTION_MS)
    .sort((a, b) => byTerminationOrder(placeOf(a), placeOf(b)));
  return lackingMb > 0 && lackingMb <= sizeOf(idle) ? fewest(idle, lackingMb) : [];
}

/** Chooses candidates that free `lackingMb`. Spares unneeded candidates, starting from the last. */
function fewest<Each extends EvictionCandidate>(
  ordered: readonly Each[],
  lackingMb: number,
): Each[] {
  let excessMb = sizeOf(ordered) - lackingMb;
  const chosen: Each[] = [];
  for (const each of ordered.toReversed())
    if (each.mb <= excessMb) excessMb -= each.mb;
    else chosen.unshift(each);
  return chosen;
}

/** A candidate's place in the order that also decides which process ends for a GPU. */
function placeOf({ keepLevel, idleMs }: EvictionCandidate) {
  return { keepLevel, turn: -idleMs };
}

function sizeOf(candidates: readonly EvictionCandidate[]): number {
  return candidates.reduce((sum, { mb }) => sum + mb, 0);
}
