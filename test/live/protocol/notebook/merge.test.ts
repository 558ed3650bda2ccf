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

test("mergeNotebooks tags the other's version of a cell, and gives it a new id", () => {
  const [own, other] = merge(parse('a'), parse('a2'), parse('a3')).cells;
  assert.equal([own!.id, own!.metadata, other!.metadata], ['a', {}, { tags: [CONFLICT_TAG] }]);
  assert.is.not(other!.id, 'a');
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
 * Writers edit their own copies, and save or follow the file at random. Every source is unique, so
 * it must be in the final file exactly if no writer has deleted or edited it.
 */
function playWriters(seed: number, hasIds: boolean): void {
  const random = seedrandom.alea(`${seed}`);
  const below = (limit: number): number => Math.floor(random() * limit);
  const form = (each: ContentsNotebook): ContentsNotebook => (hasIds ? each : withoutIds(each));
  let made = 0;
  const written = new Set<string>();
  const replaced = new Set<string>();
  const newSource = (): string => {
    written.add(`s${++made}`);
    return `s${made}`;
  };
  let file = form(notebook([1, 2, 3].map(() => cell(randomUUID(), newSource()))));
  const writers = [1, 2, 3].map(() => ({ base: file, own: file }));
  const save = (writer: (typeof writers)[number]): void => {
    file = form(merge(writer.base, writer.own, file));
    writer.base = writer.own;
  };
  for (let step = 0; step < 60; step++) {
    const writer = writers[below(writers.length)]!;
    const cells = [...writer.own.cells];
    const at = below(cells.length);
    const action = cells.length === 0 ? 0 : below(8);
    if (action <= 1) cells.splice(below(cells.length + 1), 0, cell(randomUUID(), newSource()));
    else if (action === 2) replaced.add(cells.splice(at, 1)[0]!.source);
    else if (action === 3) {
      replaced.add(cells[at]!.source);
      cells[at] = { ...cells[at]!, source: newSource() };
    } else if (action === 4) cells[at] = cell(cells[at]!.id!, cells[at]!.source, step + 1);
    else if (action === 5) cells.splice(below(cells.length), 0, ...cells.splice(at, 1));
    writer.own = form(notebook(cells));
    if (action === 6) save(writer);
    if (action === 7)
      Object.assign(writer, { own: form(merge(writer.base, writer.own, file)), base: file });
  }
  writers.forEach(save);
  const expected = [...written].filter((source) => !replaced.has(source));
  const repeat = `NBOS_SEED=${seed} npm test -- notebook/merge`;
  assert.equal(sourcesOf(file).sort(), expected.sort(), repeat);
  if (hasIds) assert.is(new Set(file.cells.map(({ id }) => id)).size, file.cells.length, repeat);
}

for (const hasIds of [true, false])
  test(`three writers lose no cell and revive none, ${hasIds ? 'with' : 'without'} ids`, () => {
    for (const seed of seedsWith(seedCount(400), [1_200_005, 1_201_211])) playWriters(seed, hasIds);
  });

test.run();
