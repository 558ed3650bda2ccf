import type { Blob, Delta, StateUnit, UnreplicatedVariable } from './entries.ts';
import { pickPinFields } from './reasons-to-keep-process.ts';

/**
 * Operations on a kernel's state table, which maps ids to units (saved groups of variables), and on
 * deltas, which are changes to that table.
 */

/** The units (groups of variables) that a process must load or drop to match the kernel's log. */
export interface StateDifference {
  readonly units: StateUnit[];
  readonly dropped: string[];
}

/**
 * Compares the kernel's saved groups of variables (`table`) with the versions that a process has
 * loaded (`have`), and returns the groups that the process must load or drop.
 */
export function diffStateUnits(
  table: ReadonlyMap<string, StateUnit>,
  have: ReadonlyMap<string, number>,
): StateDifference {
  const units: StateUnit[] = [];
  let shared = 0;
  for (const unit of table.values()) {
    const version = have.get(unit.id);
    if (version !== undefined) shared++;
    if (version !== unit.version) units.push(unit);
  }
  const dropped = shared === have.size ? [] : [...have.keys()].filter((id) => !table.has(id));
  return { units, dropped };
}

/** Combines two consecutive changes to a kernel's variables into one with the same effect. */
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
  const { unreplicated, stateBytes } = second;
  const changed = { units: [...units.values()], dropped: [...dropped] };
  return { ...changed, unreplicated, ...pickPinFields(second), stateBytes };
}

/**
 * Lists the distinct blobs (serialized data) of these groups of variables that are stored in files,
 * rather than inline in the Raft log.
 */
export function fileBlobsOf(units: readonly StateUnit[]): Blob[] {
  const blobs = new Map<string, Blob>();
  for (const { skeleton, buffers } of units)
    for (const blob of [skeleton, ...buffers])
      if (blob.inline === undefined) blobs.set(blob.hash, blob);
  return [...blobs.values()];
}

/** Estimates how many bytes these saved groups of variables take up in a Raft log entry. */
export function inlineBytes({ units }: Pick<Delta, 'units'>): number {
  let sum = 0;
  for (const { skeleton, buffers } of units) {
    sum += entryBytesOf(skeleton);
    for (const buffer of buffers) sum += entryBytesOf(buffer);
  }
  return sum;
}

function entryBytesOf({ inline }: Blob): number {
  return (inline?.length ?? 0) + 200;
}

/**
 * Blobs of up to this many base64 characters stay inline even in an oversized log entry, because a
 * separate file would cost more than it saves.
 */
const SMALL_CHARS = 400;

/**
 * Shrinks a state change for the Raft log by moving its largest embedded blobs to files, until it
 * fits in `most` bytes or only small blobs remain. `write` must resolve only once the blob is in
 * its file.
 */
export async function moveInlineBlobsToFiles(
  delta: Delta,
  max: number,
  write: (blob: Blob, bytes: Uint8Array) => Promise<void>,
): Promise<Delta> {
  let over = inlineBytes(delta) - max;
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

/** The kinds of saved kernel state in loading order: a later kind may depend on earlier ones. */
const KINDS = ['definition', 'ambient', 'modules', 'names'];
/** Id of the saved state that says in which directories the user's own modules are. */
export const IMPORT_FOLDERS_UNIT_ID = 'ambient:import-folders';

export function sortInLoadingOrder(units: readonly StateUnit[]): StateUnit[] {
  const rank = ({ id, kind }: StateUnit): number =>
    id === IMPORT_FOLDERS_UNIT_ID ? -2 : KINDS.indexOf(kind);
  return [...units].sort((a, b) => rank(a) - rank(b));
}

/**
 * Lists the variables to report to the user as not replicated: `names`, plus the variables that the
 * kernel's process failed to load.
 */
export function unreplicatedVariables(
  names: readonly UnreplicatedVariable[],
  failed: Iterable<{ readonly names: readonly string[]; readonly message: string }>,
): UnreplicatedVariable[] {
  const all = new Map(names.map((each) => [each.name, each]));
  for (const { names: lost, message } of failed)
    for (const name of lost) all.set(name, { name, reason: message, isGone: true });
  return [...all.values()];
}

/** Whether IPython assigned the name itself: `_`, `__`, `___` or `Out[3]`. */
export function isIPythonResultName(name: string): boolean {
  return /^(_{1,3}|Out\[.*)$/.test(name);
}

/**
 * Whether a name in the saved state is a user's variable, rather than an IPython result such as
 * `Out[3]` or a description of process state such as "log handlers".
 */
export function isUserVariableName(name: string): boolean {
  return !isIPythonResultName(name) && !name.includes(' ');
}
