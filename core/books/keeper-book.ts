import type { Keeper } from '../cards/giving-way.ts';

/**
 * The process of a replica that has had GPUs, as far as the scheduler knows. The books assume what
 * the host's agent will do, and its heartbeats correct them. Plain data.
 */
export interface BookedKeeper extends Keeper {
  readonly container: number;
  readonly session: number;
  /** `cards` as a bit set */
  devices: number;
  /** false: the cards are only its last lease, and CUDA may never have started */
  isKnown: boolean;
  /** its host reports that it cannot give way */
  isStuck: boolean;
  /** a cell runs in it, so it cannot give way before that ends */
  isBusy: boolean;
  /** it was ended for a neighbour, and its next cell begins in a rebuilt process */
  hasEnded: boolean;
  /** cards that count as its own beyond any lease, as a bit set */
  held: number;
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

export function keeperOf(
  { keepers }: { readonly keepers: readonly BookedKeeper[] },
  container: number,
): BookedKeeper | undefined {
  for (let at = 0; at < keepers.length; at++)
    if (keepers[at]!.container === container) return keepers[at];
  return undefined;
}
