import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { RedrawnLineFilter } from '../../../../cli/live/exec/redrawn-line-filter.ts';
import {
  hasExecJournal,
  isCellInCurrentState,
  kernelsWithUnwrittenResults,
  openJournalInbox,
  withExecJournal,
} from '../../../../live/client/exec/sent-cells-journal.ts';
import {
  NotebookJsonEditor,
  newCodeCell,
} from '../../../../live/client/notebook/notebook-json-editor.ts';
import { readOutputs } from '../../../../live/client/stored-outputs.ts';

const ODD = `"metadata": {"b": 1.0, "2": 12345678901234567890, "cells": ["\\u00e9 \\" ] }\\\\"]}`;
const CELL = `{"cell_type": "code", ${ODD}, "source": "x", "outputs": [ ], "execution_count": null}`;
const OUTPUT = { output_type: 'stream', name: 'stdout', text: 'a\nb' };

const STORED = { name: 'stdout', output_type: 'stream', text: ['a\n', 'b'] };
const textOf = ({ bytes }: NotebookJsonEditor): string => Buffer.concat(bytes.pieces).toString();

for (const [layout, newline] of Object.entries({ compact: '', Unix: '\n ', Windows: '\r\n\t' }))
  test(`edits leave the rest of a ${layout} notebook as it is`, () => {
    const text = `{${newline}${ODD},"cells":[${CELL} , ${CELL}],"nbformat":4,"nbformat_minor":4}`;
    const notebook = new NotebookJsonEditor(Buffer.from(text), 'a.ipynb');
    assert.is(textOf(notebook), text);
    for (const at of [0, 1, 2]) {
      notebook.insert(at, newCodeCell('new', 'y\nz', 3, [OUTPUT]));
      const { id, source } = JSON.parse(textOf(notebook)).cells[at];
      assert.equal([id, source], [undefined, ['y\n', 'z']], 'nbformat 4.4 has no ids');
      notebook.remove(at);
    }
    assert.is(textOf(notebook).replaceAll(' ', ''), text.replaceAll(' ', ''));
    notebook.setOutputs(1, 7, [OUTPUT]);
    assert.is(textOf(notebook).split(ODD).length, 4);
    const { outputs, execution_count } = JSON.parse(textOf(notebook)).cells[1];
    assert.equal([outputs, execution_count], [[STORED], 7]);
  });

test('a first cell is laid out as Jupyter would', () => {
  const laidOut = (cells: object[]): string =>
    JSON.stringify({ cells, metadata: {}, nbformat: 4, nbformat_minor: 5 }, null, 1);
  const notebook = new NotebookJsonEditor(Buffer.from(laidOut([])), 'a.ipynb');
  const cell = newCodeCell('a', 'x', 1, [OUTPUT]);
  notebook.insert(0, cell);
  assert.is(textOf(notebook), laidOut([{ ...cell, outputs: [STORED], source: ['x'] }]));
  notebook.remove(0);
  assert.is(textOf(notebook), laidOut([]));
});

test('a damaged notebook is refused', () => {
  const whole = `{"nbformat":4,"cells":[${CELL}]}`;
  const torn = [...whole].map((_, end) => whole.slice(0, end));
  torn.push(`${whole}}`, whole.replace('[ ]', '[<<<<<<< HEAD]'), whole.replace('[ ]', '[1,]'));
  for (const text of ['', 'null', '{"nbformat":4}', '{"nbformat":4,"cells":[null]}', ...torn])
    assert.throws(
      () => new NotebookJsonEditor(Buffer.from(text), 'a.ipynb'),
      /a.ipynb is not a notebook/,
    );
});

test('an undo of an undo brings back the cells of the state that it returns to', () => {
  const undos = [
    { count: 3, to: 1 },
    { count: 5, to: 2 },
    { count: 7, to: 4 },
  ];
  const after = (now: number) =>
    [1, 2, 4, 6].filter((count) => isCellInCurrentState({ undos }, count, now));
  assert.equal([2, 4, 6, Infinity].map(after), [
    [1, 2],
    [1, 4],
    [1, 2, 6],
    [1, 4],
  ]);
});

test('a journal takes each sent cell once, even if a command dies before it tidies up', async () => {
  const top = mkdtempSync(join(tmpdir(), 'nbos-journal-'));
  process.env['XDG_STATE_HOME'] = top;
  try {
    const inbox = await openJournalInbox('k', '/a.ipynb');
    const cells = ['z', 'a'].map((id, sentAt) => ({ id, code: 'x', sentAt }));
    for (const cell of cells) inbox.add(cell);
    writeFileSync(join(inbox.folder, 'cut-off.json'), '');
    assert.equal(kernelsWithUnwrittenResults('/a.ipynb'), ['k']);
    await withExecJournal('k', ({ sent }) => assert.equal(sent.splice(0), cells));
    assert.equal(inbox.read(), []);
    inbox.add(cells[0]!);
    assert.equal(kernelsWithUnwrittenResults('/a.ipynb'), []);
    await withExecJournal('k', ({ sent }) => assert.equal(sent, []));
  } finally {
    rmSync(top, { recursive: true });
  }
});

test('commands take turns with a journal, also where the state directory is closed', async () => {
  const top = mkdtempSync(join(tmpdir(), 'nbos-journal-'));
  writeFileSync(join(top, 'nbos'), 'no directory');
  Object.assign(process.env, { XDG_STATE_HOME: top, TMPDIR: top });
  try {
    assert.not(hasExecJournal('k'));
    const add = (count: number) =>
      withExecJournal('k', ({ undos }) => void undos.push({ count, to: 0 }));
    await Promise.all([1, 2, 3].map(add));
    assert.ok(hasExecJournal('k'));
    await withExecJournal('k', ({ undos }) => assert.is(undos.length, 3));
  } finally {
    rmSync(top, { recursive: true });
  }
});

function folded(...pieces: string[]): string {
  let all = '';
  const text = new RedrawnLineFilter((part) => {
    all += part;
  });
  for (const piece of pieces) text.write(piece);
  text.close();
  return all;
}

test('only lines that are redrawn are folded', () => {
  const plain = 'a,b\r\n\n  \u001b[1mc \n\nd';
  assert.is(folded(plain), plain);
  assert.is(folded('\r1/3', '\r2/3', '\r   \rnan\n', '\r3/3\n'), 'nan\n3/3\n');
  assert.is(folded('1/2', '\b\b\b2/2', '\n'), '2/2\n');
  assert.is(folded('a long state', '\r\u001b[Kshort\n'), 'short\n');
  const inner = (step: number) => ['\n', `\rbatch ${step}`, '\u001b[A'];
  const nested = ['\repoch 0', ...[1, 2, 3].flatMap(inner), '\repoch 1', ...inner(4)];
  assert.is(folded(...nested), 'epoch 1\nbatch 4');
  assert.is(folded('x'.repeat(150_000), 'y'.repeat(150_000)).length, 300_000);
});

test('following nested bars does not repeat the lines above them', async () => {
  const texts = ['log\n', 'log\nepoch 0\nbatch 1', 'log\nepoch 1\nbatch 0'];
  const pieces: string[] = [];
  await readOutputs(
    {
      cells: async () => [
        { cell: 1, msgId: 'a', count: 1, state: texts.length > 1 ? 'running' : 'ok' },
      ],
      outputs: async () => [{ ...OUTPUT, text: texts.shift() }],
    },
    'kernel',
    'a',
    { follows: true, onOutput: (output) => pieces.push('text' in output ? output.text : '') },
  );
  assert.equal(pieces, ['log\n', 'epoch 0\nbatch 1', '\u001b[A\repoch 1\nbatch 0']);
});

test.run();
