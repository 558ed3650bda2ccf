import { CellMatching } from './cell-matching.ts';
import {
  type CellFingerprints,
  type DigestFunction,
  fingerprintNotebook,
  type MetadataFingerprints,
  type NotebookFingerprints,
} from './fingerprints.ts';
import { type ContentsCell, type ContentsNotebook, versionIdOf } from './model.ts';

/** The tag of the other author's version of a cell that two authors have edited. */
export const CONFLICT_TAG = 'conflicting-edit';

export interface MergeInput {
  /** What the author of `mine` last read or saved. If that is unknown, no cell counts as deleted. */
  base: NotebookFingerprints | undefined;
  mine: ContentsNotebook;
  /** the file as it is now */
  theirs: ContentsNotebook;
  digest: DigestFunction;
  /** a random id that begins with eight hex digits */
  newId(): string;
}

export interface MergedCell {
  cell: ContentsCell;
  /** the cell's index in `mine`; undefined for a cell that only the file has */
  mineAt?: number;
  /** whether this is the file's version of a cell that both authors have edited */
  isConflict?: boolean;
  /** whether one author has deleted the cell, and it stays because the other has edited it */
  outlivesDeletion?: true;
}

export interface MergedNotebook {
  cells: MergedCell[];
  metadata: Record<string, unknown>;
}

/** One author's version of a cell. */
interface Version {
  at: number;
  cell: ContentsCell;
  outline: CellFingerprints;
  /** the index of the same cell in the base; undefined for a new cell */
  baseAt: number | undefined;
  /** the other author's version of the same cell */
  other?: Version;
}

/**
 * Merges two versions of a notebook, cell by cell. Source, result and each metadata key come from
 * the author who has changed them. No edit of a source is lost: two edits give two cells, and an
 * edit outlives a deletion. Any other deleted cell stays deleted.
 */
export function mergeNotebooks(input: MergeInput): MergedNotebook {
  const base = input.base ?? { cells: [], metadata: [] };
  const myOutline = fingerprintNotebook(input.mine, input.digest);
  const theirOutline = fingerprintNotebook(input.theirs, input.digest);
  const mine = versionsOf(input.mine, myOutline, base);
  const theirs = versionsOf(input.theirs, theirOutline, base);
  pairVersions(mine, theirs, input.base === undefined);
  const shared = withMovesOfBoth(mine.filter(({ other }) => other !== undefined));
  const myGaps = gapsOf(mine, base);
  const theirGaps = gapsOf(theirs, base);
  const gapAfter = (mine: Gap, theirs: Gap): MergedCell[] =>
    inOrderOfRuns(myGaps.get(mine) ?? [], theirGaps.get(theirs) ?? []);
  const cells = [
    ...gapAfter('start', 'start'),
    ...shared.flatMap((each) => [
      ...mergeCell(base, each, each.other!, input.newId),
      ...gapAfter(each, each.other!),
    ]),
    ...gapAfter('end', 'end'),
  ];
  const metadata = mergeMetadata(
    base.metadata,
    [input.mine.metadata, myOutline.metadata],
    [input.theirs.metadata, theirOutline.metadata],
  );
  return { cells: withUniqueIds(cells, input.newId), metadata };
}

/** The author's own cells keep their ids. */
function withUniqueIds(cells: readonly MergedCell[], newId: () => string): MergedCell[] {
  const own = new Set(cells.flatMap(({ cell, mineAt }) => (mineAt === undefined ? [] : cell.id)));
  const seen = new Set<string>();
  return cells.map((each) => {
    const { id } = each.cell;
    if (id === undefined) return each;
    const isTaken = seen.has(id) || (each.mineAt === undefined && own.has(id));
    if (!isTaken) seen.add(id);
    return isTaken ? { ...each, cell: { ...each.cell, id: versionIdOf(id, newId()) } } : each;
  });
}

function versionsOf(
  { cells }: ContentsNotebook,
  outline: NotebookFingerprints,
  base: NotebookFingerprints,
): Version[] {
  const matching = new CellMatching(base.cells, outline.cells).byId().bySource().byPlace();
  return cells.map((cell, at) => ({
    at,
    cell,
    outline: outline.cells[at]!,
    baseAt: matching.earlierOf.get(at),
  }));
}

/** Sets `other` on the cells that both authors have. */
function pairVersions(mine: Version[], theirs: Version[], isBaseUnknown: boolean): void {
  const pair = (one: Version, other: Version): void => {
    one.other = other;
    other.other = one;
  };
  const theirsByBase = new Map(theirs.map((each) => [each.baseAt, each]));
  for (const each of mine)
    if (each.baseAt !== undefined && theirsByBase.has(each.baseAt))
      pair(each, theirsByBase.get(each.baseAt)!);
  const myNew = mine.filter(({ baseAt }) => baseAt === undefined);
  const theirNew = theirs.filter(({ baseAt }) => baseAt === undefined);
  const outlinesOf = (versions: Version[]): CellFingerprints[] =>
    versions.map(({ outline }) => outline);
  const matching = new CellMatching(outlinesOf(myNew), outlinesOf(theirNew)).byId();
  if (isBaseUnknown) matching.bySource();
  for (const [myAt, theirAt] of matching.laterOf) pair(myNew[myAt]!, theirNew[theirAt]!);
}

/**
 * Orders the cells that both authors have. Two cells change places if either author has swapped
 * them, or if other swaps force them to.
 */
function withMovesOfBoth(mine: readonly Version[]): Version[] {
  // A cell that both authors have added has no rank in the base, so it takes its predecessor's.
  let rank = -1;
  const ranks = new Map(mine.map((each) => [each, (rank = each.baseAt ?? rank)]));
  const order: Version[] = [];
  let myLast = -1;
  let theirLast = -1;
  for (const each of mine.toSorted((a, b) => ranks.get(a)! - ranks.get(b)!)) {
    const theirAt = each.other!.at;
    if (each.at > myLast && theirAt > theirLast) order.push(each);
    else {
      const firstOvertaken = order.findIndex(
        ({ at, other }) => at > each.at || other!.at > theirAt,
      );
      order.splice(firstOvertaken, 0, each);
    }
    myLast = Math.max(myLast, each.at);
    theirLast = Math.max(theirLast, theirAt);
  }
  return order;
}

/** A place between the cells that both authors have: after one of them, or at either end. */
type Gap = Version | 'start' | 'end';

/** The cells that only this author has, and that are new or edited, by their place. */
function gapsOf(versions: readonly Version[], base: NotebookFingerprints): Map<Gap, Version[]> {
  const gaps = new Map<Gap, Version[]>();
  let gap: Gap = 'start';
  let cells: Version[] = [];
  for (const each of versions)
    if (each.other !== undefined) {
      gaps.set(gap, cells);
      gap = each;
      cells = [];
    } else if (each.outline.source !== base.cells[each.baseAt ?? -1]?.source) cells.push(each);
  return gaps.set('end', cells);
}

/**
 * Interleaves the cells that two authors have put in one place. The cell that ran first comes
 * first, so that the notebook reruns. Cells that have not run yet come last.
 */
function inOrderOfRuns(mine: readonly Version[], theirs: readonly Version[]): MergedCell[] {
  const myCounts = nextCounts(mine);
  const theirCounts = nextCounts(theirs);
  const cells: MergedCell[] = [];
  let taken = 0;
  for (const [index, own] of mine.entries()) {
    while ((theirCounts[taken] ?? Infinity) < (myCounts[index] ?? Infinity))
      cells.push(cellOfOneAuthor(theirs[taken++]!));
    cells.push({ ...cellOfOneAuthor(own), mineAt: own.at });
  }
  return [...cells, ...theirs.slice(taken).map(cellOfOneAuthor)];
}

function cellOfOneAuthor({ cell, baseAt, outline }: Version): MergedCell {
  return baseAt === undefined || outline.isEmpty ? { cell } : { cell, outlivesDeletion: true };
}

/** For each cell its execution count, or else that of the next cell which has run. */
function nextCounts(versions: readonly Version[]): (number | undefined)[] {
  const counts: (number | undefined)[] = [];
  for (const { cell } of versions.toReversed()) counts.push(cell.execution_count ?? counts.at(-1));
  return counts.reverse();
}

function mergeCell(
  base: NotebookFingerprints,
  mine: Version,
  theirs: Version,
  newId: () => string,
): MergedCell[] {
  const before = base.cells[mine.baseAt ?? -1];
  const changersOf = (part: 'source' | 'result'): Version[] =>
    mine.outline[part] === theirs.outline[part]
      ? []
      : [mine, theirs].filter(({ outline }) => outline[part] !== before?.[part]);
  const changers = changersOf('source');
  // If one author empties a cell and the other edits it, the edit wins without a conflict.
  const writers = changers.filter(({ outline }) => !outline.isEmpty);
  const editors = writers.length > 0 ? writers : changers.slice(0, 1);
  if (editors.length === 2) {
    const { metadata } = theirs.cell;
    const tags = [...new Set([metadata['tags'] ?? [], CONFLICT_TAG].flat())];
    const id = versionIdOf(theirs.cell.id ?? mine.cell.id ?? newId(), newId());
    const copy = { ...theirs.cell, id, metadata: { ...metadata, tags } };
    return [
      { cell: mine.cell, mineAt: mine.at },
      { cell: copy, isConflict: true },
    ];
  }
  const runners = changersOf('result');
  const isTheirsLater = (theirs.cell.execution_count ?? 0) > (mine.cell.execution_count ?? 0);
  const runner =
    runners.length === 2 ? (editors[0] ?? (isTheirsLater ? theirs : mine)) : runners[0];
  const cell = { ...(editors[0] ?? mine).cell, id: mine.cell.id ?? theirs.cell.id };
  cell.metadata = mergeMetadata(
    before?.metadata ?? [],
    [mine.cell.metadata, mine.outline.metadata],
    [theirs.cell.metadata, theirs.outline.metadata],
  );
  if (cell.cell_type === 'code') {
    const { outputs = [], execution_count = null, metadata } = (runner ?? mine).cell;
    Object.assign(cell, { outputs, execution_count });
    // Trust belongs to the outputs: it lets their scripts run.
    if (runner === theirs) cell.metadata['trusted'] = metadata['trusted'] === true;
  }
  return [{ cell, mineAt: mine.at }];
}

type Metadata = [values: Record<string, unknown>, outline: MetadataFingerprints];

/** Takes the keys that only the file has changed. */
function mergeMetadata(base: MetadataFingerprints, mine: Metadata, theirs: Metadata) {
  const before = new Map(base);
  const myDigests = new Map(mine[1]);
  const theirDigests = new Map(theirs[1]);
  const merged = new Map(Object.entries(mine[0]));
  for (const key of new Set([...before.keys(), ...theirDigests.keys()])) {
    const old = before.get(key);
    if (myDigests.get(key) !== old || theirDigests.get(key) === old) continue;
    if (theirDigests.has(key)) merged.set(key, theirs[0][key]);
    else merged.delete(key);
  }
  return Object.fromEntries(merged);
}
