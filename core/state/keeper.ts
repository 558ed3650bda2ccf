/** A kernel process that has started CUDA, and therefore keeps GPU memory between cells. */
export interface Keeper {
  /** the process's GPUs, in the order in which it sees them */
  cards: readonly number[];
  isParked: boolean;
  /** the process's memory on all its GPUs, including CUDA contexts */
  keptMb: number;
  canPark: boolean;
  canRestart: boolean;
  /**
   * sequence number, per host, of the process's latest use of GPUs; the process with the lowest
   * number has been idle longest
   */
  turn: number;
}

/**
 * The scheduler's record of a replica's process that has used GPUs. The scheduler predicts what the
 * host's agent will do, and the agent's heartbeats correct the record. Plain data.
 */
export interface TrackedKeeper extends Keeper {
  readonly container: number;
  readonly session: number;
  /** the ids of the process's GPUs (`cards`), as a bit set */
  devices: number;
  /**
   * true once CUDA is known to have started in the process; until then, `cards` only lists the GPUs
   * that its latest cell leased
   */
  isKnown: boolean;
  /**
   * true if the host reports that the process cannot free its GPUs, either by moving its GPU state
   * to host memory or by restarting
   */
  isStuck: boolean;
  /** a cell is in progress in the process, which cannot give up its GPUs until the cell ends */
  isBusy: boolean;
  /** the process was ended to make room for another kernel; its next cell must reload the state */
  hasEnded: boolean;
  /**
   * bit set of the GPUs that no cell has leased, but that count as allocated because this process
   * occupies them and cannot free them now
   */
  held: number;
  /** when the saving of its latest GPU cell's result presumably began, or will; -1 or absent if unknown */
  savingAt?: number;
  /** when its latest finished GPU cell ended; -1 during a GPU cell; absent in older snapshots */
  usedAt?: number;
  /** how long that cell ran */
  ranMs?: number;
}

/** Ids in a bit set of devices. */
export function devicesIn(bits: number): number[] {
  const devices: number[] = [];
  for (let rest = bits; rest !== 0; rest &= rest - 1) devices.push(31 - Math.clz32(rest & -rest));
  return devices;
}

/** The first `count` of these devices, as a bit set. */
export function bitsOf(devices: readonly number[], count = devices.length): number {
  let bits = 0;
  for (let at = 0; at < count && at < devices.length; at++) bits |= 1 << devices[at]!;
  return bits;
}

/** Finds the host's record of the GPU-using process in this container, if there is one. */
export function keeperOf(
  { keepers }: { readonly keepers: readonly TrackedKeeper[] },
  container: number,
): TrackedKeeper | undefined {
  for (let at = 0; at < keepers.length; at++)
    if (keepers[at]!.container === container) return keepers[at];
  return undefined;
}
