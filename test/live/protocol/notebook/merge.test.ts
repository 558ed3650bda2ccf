import { randomUUID } from 'node:crypto';
import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { fingerprintNotebook } from '../../../../live/protocol/notebook/fingerprints.ts';
import { CONFLICT_TAG, mergeNotebooks } from '../../../../live/protocol/notebook/merge.ts';
import type { ContentsCell, ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import { seedCount, seedsWith } from '../../../support/seeds.ts';
import { cell, notebook, withoutIds } from './notebooks.ts';

const digest = (text: string): string => text;

function merge(
  base: ContentsNotebook | undefined,
  mine: ContentsNotebook,
  theirs: ContentsNotebook,
): ContentsNotebook {
  const { cells, metadata } = mergeNotebooks({
    base: base && fingerprintNotebook(base, digest),
    mine,
    theirs,
    digest,
    newId: randomUUID,
  });
  return { ...mine, metadata, cells: cells.map((each) => each.cell) };
}

const sourcesOf = ({ cells }: ContentsNotebook): string[] => cells.map(({ source }) => source);

/** Reads "a b2 c:4": the cells a, b in its second version, and c with the execution count 4. */
function parse(text: string): ContentsNotebook {
  const cells = [...text.matchAll(/((\w)\w*)(?::(\d+))?/g)];
  return notebook(
    cells.map(([, code, id, count]) => cell(id!, code, count ? Number(count) : null)),
  );
}

const CASES = {
  'keeps the cells that both have added': ['a', 'a m', 'a t', 'a m t'],
  'puts the cell first that ran first': ['a', 'a m:5 n', 'a t:4 u:6', 'a t:4 m:5 u:6 n'],
  'keeps deletions of both': ['a b c', 'b c', 'a b', 'b'],
  'keeps a deletion of a cell that the other has only run': ['a b', 'a b:1', 'a', 'a'],
  'keeps an edit of a cell that the other has deleted': ['a b c', 'b2 c', 'a2 c', 'b2 a2 c'],
  'keeps both of two edits': ['a b', 'a2 b', 'a3 b', 'a2 a3 b'],
  'keeps one of two equal edits': ['a b', 'a2 b', 'a2 b', 'a2 b'],
  "joins an edit with the other's outputs": ['a b', 'a2 b', 'a:1 b', 'a2:1 b'],
  'takes the later of two runs': ['a b', 'a:1 b:4', 'a:3 b:2', 'a:3 b:4'],
  'follows a move, and leaves an appended cell last': ['a b c', 'c a b', 'a b c t', 'c a b t'],
  "follows the other's move": ['a b c', 'a m b c', 'c a b', 'c a m b'],
  'keeps the moves of both': ['a b c d e', 'b a c d e', 'a b c e d', 'b a c e d'],
  'keeps two moves that cross': ['a b c', 'b a c', 'a c b', 'c b a'],
  'keeps a move of each past the other': ['a b c d', 'b c a d', 'a d b c', 'd b c a'],
} as const;

for (const [name, [base, mine, theirs, expected]] of Object.entries(CASES))
  for (const form of [(same: ContentsNotebook) => same, withoutIds]) {
    // Without ids, an edit next to a deletion cannot be told from an edit of the deleted cell.
    if (form === withoutIds && name.includes('has deleted')) continue;
    test(`mergeNotebooks ${name}${form === withoutIds ? ', without ids' : ''}`, () => {
      const { cells } = merge(form(parse(base)), form(parse(mine)), form(parse(theirs)));
      const words = cells.map(({ source, execution_count: n }) => source + (n ? `:${n}` : ''));
      assert.is(words.join(' '), expected);
    });
  }

/** Reads "a=x b=": the cell a with the source x, and the empty cell b. */
function withSources(text: string): ContentsNotebook {
  return notebook([...text.matchAll(/(\S+)=(\S*)/g)].map(([, id, source]) => cell(id!, source)));
}

test('a cell that outlives its deletion is marked, and a new cell is not', () => {
  const base = fingerprintNotebook(withSources('a=1 b=2'), digest);
  const [joined, edited] = [withSources('n=1+2'), withSources('a=3 b=2')];
  for (const [mine, theirs] of [
    [joined, edited],
    [edited, joined],
  ] as const) {
    const { cells } = mergeNotebooks({ base, mine, theirs, digest, newId: () => '01234567' });
    assert.equal(
      cells.flatMap(({ cell, outlivesDeletion }) => (outlivesDeletion ? cell.source : [])),
      ['3'],
    );
  }
});

const IDENTITIES = {
  'keeps a copy of a cell that both have edited': ['a=1 t=t', 'a=2 t=t n=1', 'a=3 t=t', '2,3,t,1'],
  'keeps once an empty cell that both have filled': ['a=1 e=', 'a=1 e=x', 'a=1 e=x n=', '1,x,'],
  'follows a cell that was cut and pasted with a new id': ['a=1 b=2', 'b=2 n=1', 'a=3 b=2', '2,3'],
  'deletes the right one of two equal cells': ['a=1 b=2 c=1', 'b=2 c=1', 'a=1 b=2 c=3', '2,3'],
  'lets an edit outlive the clearing of its cell': ['a=1', 'a=', 'a=2', '2'],
  'finds its own version after a conflict': ['a=2', 'a=4', 'a=3 a--0123abcd=2', '3,4'],
} as const;

for (const [name, versions] of Object.entries(IDENTITIES))
  test(`mergeNotebooks ${name}`, () => {
    const [base, mine, theirs] = versions.map(withSources);
    assert.is(sourcesOf(merge(base, mine!, theirs!)).join(), versions[3]);
  });

test("mergeNotebooks tags the other's version of a cell, and gives it a new id", () => {
  const [own, other] = merge(parse('a'), parse('a2'), parse('a3')).cells;
  assert.equal([own!.id, own!.metadata, other!.metadata], ['a', {}, { tags: [CONFLICT_TAG] }]);
  assert.match(other!.id!, /^a--[0-9a-f]{8}$/);
});

test('mergeNotebooks merges metadata by key', () => {
  const withMetadata = (metadata: ContentsCell['metadata']): ContentsNotebook => ({
    ...notebook([{ ...cell('a'), metadata }]),
    metadata,
  });
  const { cells, metadata } = merge(
    withMetadata({ gone: 1, mine: 1, theirs: 1 }),
    withMetadata({ gone: 1, mine: 2, theirs: 1 }),
    withMetadata({ mine: 1, theirs: 2, added: 1 }),
  );
  for (const each of [metadata, cells[0]!.metadata])
    assert.equal(each, { mine: 2, theirs: 2, added: 1 });
});

test("mergeNotebooks gives the other's outputs only the other's trust", () => {
  const mine = notebook([{ ...cell('a'), metadata: { trusted: true } }]);
  assert.equal(merge(mine, mine, parse('a:1')).cells[0]!.metadata, { trusted: false });
});

test('mergeNotebooks without a base keeps every source once', () => {
  for (const form of [(same: ContentsNotebook) => same, withoutIds])
    assert.equal(sourcesOf(merge(undefined, form(parse('a b2 m')), form(parse('a b t')))).sort(), [
      'a',
      'b',
      'b2',
      'm',
      't',
    ]);
});

/**
 * Writers edit their own copies, and save or follow the file at random. Each text that a writer
 * puts into a cell is a version, which must be in the final file exactly if no writer has deleted
 * or edited it. Without ids, cells are known by their sources, so those are unique.
 * Returns how many versions were expected, and how many of these were excused.
 */
function playWriters(seed: number, hasIds: boolean): [number, number] {
  const random = seedrandom.alea(`${seed}`);
  const below = (limit: number): number => Math.floor(random() * limit);
  const form = (each: ContentsNotebook): ContentsNotebook => (hasIds ? each : withoutIds(each));
  const versions: { source: string; line: number; isReplaced?: true }[] = [];
  /** A line is a cell with all that edits have made of it. */
  const deletedLines = new Set<number>();
  const write = (id: string, source: string, line = versions.length): ContentsCell => ({
    ...cell(id, source),
    metadata: { version: versions.push({ source, line }) - 1 },
  });
  // Finds a cell's entry in `versions`. The number in its metadata can be wrong after a merge has
  // joined one writer's metadata with another's source, so the source is checked too.
  const versionOf = ({ metadata, source }: ContentsCell): number => {
    const tagged = metadata['version'] as number;
    if (versions[tagged]!.source === source) return tagged;
    return versions.findIndex((each) => each.source === source);
  };
  const unique = (): string => `s${versions.length}`;
  let file = form(notebook([1, 2, 3].map(() => write(randomUUID(), unique()))));
  const writers = [1, 2, 3].map(() => ({ base: file, own: file }));
  const save = (writer: (typeof writers)[number]): void => {
    file = form(merge(writer.base, writer.own, file));
    writer.base = writer.own;
  };
  for (let step = 0; step < 60; step++) {
    const writer = writers[below(writers.length)]!;
    const cells = [...writer.own.cells];
    const at = below(cells.length);
    const chosen = cells[at]!;
    const add = (source: string) =>
      cells.splice(below(cells.length + 1), 0, write(randomUUID(), hasIds ? source : unique()));
    const action = cells.length === 0 ? 0 : below(10);
    if (action === 2 || action === 3) versions[versionOf(chosen)]!.isReplaced = true;
    if (action === 0) add(unique());
    else if (action === 1) add(['', '', 'model.eval()'][below(3)]!);
    else if (action === 2) deletedLines.add(versions[versionOf(cells.splice(at, 1)[0]!)]!.line);
    else if (action === 3)
      cells[at] = write(chosen.id!, unique(), versions[versionOf(chosen)]!.line);
    else if (action === 4) cells[at] = { ...chosen, execution_count: step + 1 };
    else if (action === 5) cells.splice(below(cells.length), 0, ...cells.splice(at, 1));
    else if (action === 6) add(chosen.source);
    writer.own = form(notebook(cells));
    if (action === 7 || action === 8) save(writer);
    if (action >= 8)
      Object.assign(writer, { own: form(merge(writer.base, writer.own, file)), base: file });
  }
  writers.forEach(save);
  const repeat = `NBOS_SEED=${seed} npm test -- notebook/merge`;
  // A cell that is added while an equal one is deleted cannot be told from a cut and paste.
  const mayBePasted = (source: string): boolean =>
    source !== '' && versions.some((each) => each.source === source && deletedLines.has(each.line));
  const missing = versions.flatMap(({ source, isReplaced }) => (isReplaced ? [] : source));
  const expected = missing.length;
  const surplus: string[] = [];
  for (const source of sourcesOf(file))
    if (missing.includes(source)) missing.splice(missing.indexOf(source), 1);
    else surplus.push(source);
  const unexcused = (sources: string[]) => sources.filter((each) => !hasIds || !mayBePasted(each));
  assert.equal([unexcused(missing), unexcused(surplus)], [[], []], repeat);
  if (hasIds) assert.is(new Set(file.cells.map(({ id }) => id)).size, file.cells.length, repeat);
  return [expected, missing.length + surplus.length];
}

for (const hasIds of [true, false])
  test(`three writers lose no cell and revive none, ${hasIds ? 'with' : 'without'} ids`, () => {
    const seeds = seedsWith(seedCount(400), [1_200_005, 1_201_211, 898_430_932]);
    const counts = Array.from(seeds, (seed) => playWriters(seed, hasIds));
    const [expected, excused] = [0, 1].map((at) =>
      counts.reduce((sum, each) => sum + each[at]!, 0),
    );
    const told = `${excused} of ${expected} cells were excused as cut and pasted`;
    if (hasIds) console.log(told);
    assert.ok(excused! <= 3 + expected! / 50, told);
  });

test('every pair of cells that either author has swapped is swapped after the merge', () => {
  for (const seed of seedsWith(seedCount(200), [])) {
    const random = seedrandom.alea(`${seed}`);
    const base = [...'abcdefgh'];
    const moved = (): string[] => {
      const order = [...base];
      for (let moves = 0; moves < 2; moves++)
        order.splice(random() * base.length, 0, ...order.splice(random() * base.length, 1));
      return order;
    };
    const [mine, theirs] = [moved(), moved()];
    const merged = (one: string[], other: string[]): string[] =>
      sourcesOf(merge(parse(base.join(' ')), parse(one.join(' ')), parse(other.join(' '))));
    const swapsOf = (order: string[]): string[] =>
      order.flatMap((one, at) => order.slice(at).flatMap((two) => (two < one ? one + two : [])));
    const swaps = swapsOf(merged(mine, theirs));
    for (const swap of [mine, theirs].flatMap(swapsOf)) assert.ok(swaps.includes(swap), `${seed}`);
    assert.equal(merged(mine, theirs), merged(theirs, mine));
    assert.equal(merged(mine, base), mine);
  }
});

test.run();
