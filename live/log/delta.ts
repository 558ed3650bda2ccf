import type { Blob, Delta, Unit, Unreplicated } from './entries.ts';

/** Arithmetic on the table of state, unit → version, and on its changes. */

/** What a process lacks of the table, and what it has beyond it. */
export interface Difference {
  readonly units: Unit[];
  readonly dropped: string[];
}

export function differenceOf(
  table: ReadonlyMap<string, Unit>,
  have: ReadonlyMap<string, number>,
): Difference {
  const units: Unit[] = [];
  for (const unit of table.values()) if (have.get(unit.id) !== unit.version) units.push(unit);
  const dropped: string[] = [];
  for (const id of have.keys()) if (!table.has(id)) dropped.push(id);
  return { units, dropped };
}

/** Two changes as one: `second` came after `first`. */
export function mergeDeltas(first: Delta, second: Delta): Delta {
  const units = new Map(first.units.map((unit) => [unit.id, unit]));
  const dropped = new Set(first.dropped);
  for (const id of second.dropped) {
    units.delete(id);
    dropped.add(id);
  }
  for (const unit of second.units) {
    units.set(unit.id, unit);
    dropped.delete(unit.id);
  }
  const { unreplicated, pinned, stateBytes } = second;
  return { units: [...units.values()], dropped: [...dropped], unreplicated, pinned, stateBytes };
}

/** How the helper's reason begins when it has put off saving; the agent can make up for that. */
const LAG = 'the saved state lags: ';

/** The cells that only the kernel's process has, such as "cells 5 to 7"; '' for none. */
export function lagOf({ pinned }: Pick<Delta, 'pinned'>): string {
  return pinned[0]?.startsWith(LAG) ? pinned[0].slice(LAG.length) : '';
}

/** The first thing that would be lost with a kernel's process, for people; '' for nothing. */
export function heldBy({ pinned, unreplicated }: Pick<Delta, 'pinned' | 'unreplicated'>): string {
  const held = unreplicated.find(({ isGone }) => !isGone);
  return (
    pinned[lagOf({ pinned }) === '' ? 0 : 1] ??
    (held === undefined ? '' : `${held.name}: ${held.reason}`)
  );
}

/** How the helper's reason begins for a tensor whose values travel without their autograd graph. */
const GRAPH = 'graph of a tensor';

/** Whether nothing but autograd graphs would be lost with a kernel's process. */
export function holdsOnlyGraphs({
  pinned,
  unreplicated,
}: Pick<Delta, 'pinned' | 'unreplicated'>): boolean {
  const held = unreplicated.filter(({ isGone }) => !isGone);
  return (
    held.every(({ reason }) => reason.split('; ').every((part) => part.startsWith(GRAPH))) &&
    pinned.every((pin) => held.some(({ name, reason }) => pin === `${name}: ${reason}`))
  );
}

/** Blobs that lie in files rather than in the entry. */
export function filesOf(units: readonly Unit[]): Blob[] {
  const blobs = new Map<string, Blob>();
  for (const { skeleton, buffers } of units)
    for (const blob of [skeleton, ...buffers])
      if (blob.inline === undefined) blobs.set(blob.hash, blob);
  return [...blobs.values()];
}

/** Bytes that a change takes up in an entry, about. */
export function inlineBytes({ units }: Pick<Delta, 'units'>): number {
  let sum = 0;
  for (const { skeleton, buffers } of units)
    for (const { inline } of [skeleton, ...buffers]) sum += (inline?.length ?? 0) + 200;
  return sum;
}

/** A part that is smaller stays inline whatever the limit is: a file would take more. */
const SMALL_CHARS = 400;

/**
 * The change with its largest inline parts taken out until it is within `most` bytes; `write` must
 * have put each of them into a file when it resolves.
 */
export async function withFewerInline(
  delta: Delta,
  most: number,
  write: (blob: Blob, bytes: Uint8Array) => Promise<void>,
): Promise<Delta> {
  let over = inlineBytes(delta) - most;
  if (over <= 0) return delta;
  const inline = delta.units
    .flatMap(({ skeleton, buffers }) => [skeleton, ...buffers])
    .filter(({ inline: text }) => text !== undefined && text.length > SMALL_CHARS)
    .sort((a, b) => b.inline!.length - a.inline!.length);
  const moved = new Set<string>();
  for (const blob of inline) {
    if (over <= 0) break;
    over -= blob.inline!.length;
    if (moved.has(blob.hash)) continue;
    moved.add(blob.hash);
    await write(blob, Buffer.from(blob.inline!, 'base64'));
  }
  const outside = (blob: Blob): Blob =>
    moved.has(blob.hash) ? { hash: blob.hash, bytes: blob.bytes, mac: blob.mac } : blob;
  const units = delta.units.map((unit) => ({
    ...unit,
    skeleton: outside(unit.skeleton),
    buffers: unit.buffers.map(outside),
  }));
  return { ...delta, units };
}

/** Where one unit must be there before another can be loaded. */
const KINDS = ['definition', 'ambient', 'modules', 'names'];

export function inLoadingOrder(units: readonly Unit[]): Unit[] {
  return [...units].sort((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind));
}

/** What the user is told of names: the table's, and what this process could not load. */
export function unreplicatedWith(
  names: readonly Unreplicated[],
  failed: Iterable<{ readonly names: readonly string[]; readonly message: string }>,
): Unreplicated[] {
  const all = new Map(names.map((each) => [each.name, each]));
  for (const { names: lost, message } of failed)
    for (const name of lost) all.set(name, { name, reason: message, isGone: true });
  return [...all.values()];
}
