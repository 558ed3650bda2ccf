import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { Message } from '../e2e/notebook-client.ts';
import { differences, firstLines, knownIn } from './compare.ts';
import { cellsOf, notebooks } from './notebook.ts';
import { normal, shownBy } from './shown.ts';

const message = (msg_type: string, content: object) =>
  ({ header: { msg_type }, content }) as Message;

test('cellsOf splits a script at its # %% markers', () => {
  assert.equal(cellsOf('# %%\na\n\n# %% title\nb\n'), ['a', 'b']);
});

test('output normalization hides addresses, timings and progress bars, and keeps other numbers', () => {
  assert.is(normal('<A at 0x7f00aa11> in 3.1 ms'), normal('<A at 0x7f00bb22> in 12 ms'));
  assert.is(normal(' 10%|#  | 1/9\r100%|###| 9/9'), normal('100%|###| 9/9 [00:01]'));
  assert.is.not(normal('12 of 13'), normal('11 of 13'));
});

test('an output difference is matched to a NotebookOS notice only if the cell uses that name', () => {
  const text = 'NotebookOS: `rows` stays behind\n';
  const noted = shownBy([message('stream', { name: 'stderr', text: `${text}hm\n` })], {});
  assert.equal(noted.notes, [text.trim()]);
  const cells = ['rows = 1', 'rows', 'other', 'same'];
  const plain = ['hm\n', 'a', 'b', 'c'].map((shown) => ({ text: shown, notes: [] }));
  const moved = ['hm\n', 'x', 'y', 'c'].map((shown) => ({ text: shown, notes: [] }));
  const known = knownIn('| n | 3 | it is so |\n');
  const found = differences(
    { name: 'n', cells },
    plain,
    [{ ...moved[0]!, notes: noted.notes }, ...moved.slice(1)],
    known,
  );
  assert.equal(
    found.map(({ cell, note, reason }) => [cell, note !== '', reason]),
    [
      [2, true, ''],
      [3, false, 'it is so'],
    ],
  );
  assert.is(firstLines(found[0]!), '    - a\n    + x');
});

test('notebooks have 5 to 12 cells', () => {
  const wrong = notebooks([]).filter(({ cells }) => cells.length < 5 || cells.length > 12);
  assert.equal(
    wrong.map(({ name }) => name),
    [],
  );
});

test.run();
