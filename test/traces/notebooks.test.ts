import { chownSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTraceFile, traceIdentity } from '../../experiments/matrix/trace-source.ts';
import { type LoadedTrace, loadTrace } from '../../traces/formats/load.ts';
import { checkTrace } from '../../traces/inspect/check.ts';
import { nbosHere, works } from '../cli/here.ts';
import { skipAloud } from '../support/skip.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

const SCRATCH = scratchFolder();
const T0 = Date.UTC(2024, 2, 4);
const HOUR_S = 3_600;
const iso = (s: number): string => new Date(T0 + 1000 * s).toISOString().replace('Z', '000Z');

const colab = (fromS: number, toS: number, userId = '0815', status = 'ok') => ({
  executionInfo: {
    status,
    timestamp: T0 + 1000 * toS,
    elapsed: 1000 * (toS - fromS),
    user_tz: -60,
    user: { displayName: 'Secret Name', userId: `secret${userId}` },
  },
});
const lab = (fromS: number, toS: number) => ({
  execution: {
    'iopub.status.busy': iso(fromS - 0.5),
    'iopub.execute_input': iso(fromS),
    'shell.execute_reply': iso(toS),
    'iopub.status.idle': iso(toS + 0.5),
  },
});
/** Older versions of papermill write UTC without a zone. */
const papermill = (fromS: number, toS: number) => ({
  papermill: { start_time: iso(fromS).slice(0, -1), end_time: iso(toS).replace('Z', '+00:00') },
});
const cell = (metadata: object, count: number | null = null, source = 'import torch # secret') => ({
  cell_type: 'code',
  execution_count: count,
  metadata,
  source: source.split(/(?<=\n)/),
  outputs: [{ output_type: 'stream', name: 'stdout', text: ['secret'] }],
});
const notebook = (cells: unknown[], metadata = {}): string =>
  JSON.stringify({ cells, metadata, nbformat: 4, nbformat_minor: 5 }, null, 1);
const ONE_RUN = notebook([cell(lab(0, 5))]);

let folders = 0;
function folderOf(files: Record<string, string | Uint8Array>): string {
  const folder = join(SCRATCH, `secret-${folders++}`);
  for (const [name, content] of Object.entries(files)) put(join(folder, name), content);
  return folder;
}

/** Each session as "user: start+duration …", in seconds since T0. */
function sessionsOf({ trace: { sessions, cells, users, originMs } }: LoadedTrace): string[] {
  return sessions.ids.map((_, s) => {
    const [from, to] = sessions.firstCell.subarray(s);
    const runs = Array.from(
      cells.submitMs.subarray(from, to),
      (ms, at) => `${(ms + originMs - T0) / 1000}+${cells.durationMs[from! + at]! / 1000}`,
    );
    return `${users[sessions.user[s]!]}: ${runs.join(' ')}`;
  });
}
const read = async (...cells: unknown[]) => loadTrace(folderOf({ 'a.ipynb': notebook(cells) }));
const notesOf = ({ notes }: LoadedTrace): string => notes.map(({ message }) => message).join('\n');

test('timings from Colab, JupyterLab, papermill and ExecuteTime are read for code cells', async () => {
  const extension = (from: number, to: number) => ({ ExecuteTime: papermill(from, to).papermill });
  for (const timed of [colab, lab, papermill, extension]) {
    const text = { cell_type: 'markdown', metadata: timed(20, 21), source: [] };
    const loaded = await read(cell(timed(30, 32.5)), text, cell({}), cell(timed(0, 10)));
    assert.equal([loaded.format, sessionsOf(loaded)], ['notebooks', ['u1: 0+10 30+2.5']]);
  }
});

test("the time that Colab's cells were queued in Run All is not run time", async () => {
  const aborted = cell(colab(0, 70, '0815', 'aborted'));
  const loaded = await read(cell(colab(0, 10)), cell(colab(0, 10)), cell(colab(0, 70)), aborted);
  assert.equal(sessionsOf(loaded), ['u1: 0+10 10+0 10+60']);
});

test('of several records in a cell the latest run counts, with its most exact times', async () => {
  const rerun = cell({ ...lab(0, 5), ...colab(100, 101) });
  assert.equal(sessionsOf(await read(rerun)), ['u1: 100+1']);
  const twice = cell({ ...colab(0, 1), ...papermill(99, 106), ...lab(100, 105) });
  assert.equal(sessionsOf(await read(twice)), ['u1: 100+5']);
});

test('a restart, another account and a long pause each begin a session', async () => {
  const late = 9 * HOUR_S;
  const cells = [
    ...[cell(colab(0, 1), 3), cell(colab(5, 6), 9), cell(colab(60, 61), 1)],
    ...[cell(colab(70, 71, 'other'), 2), cell(colab(late, late + 1, 'other'), 3)],
  ];
  const loaded = await read(...cells);
  assert.equal(sessionsOf(loaded), ['u1: 0+1 5+1', 'u1: 60+1', 'u2: 70+1', `u2: ${late}+1`]);
  assert.is(loaded.trace.sessions.startMs[1], loaded.trace.sessions.endMs[0]);
  assert.match(notesOf(loaded), /only each cell's last run is known .*at least 5 more runs/);
  const longer = await loadTrace(folderOf({ 'a.ipynb': notebook(cells) }), { splitGapHours: 24 });
  assert.is(longer.trace.sessions.count, 3);
});

test('copies, checkpoints and installed examples add no work, and what is left out is counted', async () => {
  const unfinished = cell({ papermill: { start_time: iso(9), end_time: null } });
  const pending = cell({ papermill: { start_time: null, end_time: null } });
  const inSeconds = cell({ executionInfo: { timestamp: T0 / 1000, elapsed: 1 } });
  const other = notebook([cell(lab(50, 51))]);
  const folder = folderOf({
    'a/Copy of work.ipynb': ONE_RUN,
    'b/c/work.IPYNB': notebook([cell(lab(0, 5)), cell(lab(7, 8)), unfinished, pending, inSeconds]),
    'b/.ipynb_checkpoints/work-checkpoint.ipynb': other,
    'env/lib/site-packages/example.ipynb': other,
    '._work.ipynb': '\0\x05\x16\x07',
    'touched.ipynb': '',
    'cleared.ipynb': notebook([cell({})]),
    'old.ipynb': JSON.stringify({ nbformat: 3, worksheets: [{ cells: [] }] }),
  });
  symlinkSync(folder, join(folder, 'loop'));
  symlinkSync('gone', join(folder, 'broken.ipynb'));
  const loaded = await loadTrace(folder);
  assert.equal(sessionsOf(loaded), ['u1: 0+5 7+1']);
  assert.match(notesOf(loaded), /3 notebooks without.*1 run that another.*2 runs without an end/s);
});

test('only notebooks with a sign of a GPU are kept, unless all are asked for', async () => {
  const running = (at: number, code: string, metadata = {}) =>
    notebook([cell(lab(at, at + 1), 1, code)], metadata);
  const plain = running(0, 'import numpy, pytorchlike\n# import torch\nbarracuda = 1');
  const folder = folderOf({
    'plain.ipynb': plain,
    'colab.ipynb': running(1000, '', { accelerator: 'GPU' }),
    'kaggle.ipynb': running(2000, '', { kaggle: { isGpuEnabled: true } }),
    'list.ipynb': running(3000, 'x = 1\nimport os, tensorflow as tf'),
    'from.ipynb': running(4000, 'from transformers import pipeline'),
    'own.ipynb': running(5000, 'train(device="cuda:0")'),
  });
  const loaded = await loadTrace(folder);
  assert.equal(
    sessionsOf(loaded),
    [1, 2, 3, 4, 5].map((n) => `u${n}: ${n}000+1`),
  );
  assert.match(notesOf(loaded), /1 notebook with no sign.*each notebook counts as a user/s);
  assert.is((await loadTrace(folder, { gpuNotebooks: 'all' })).trace.sessions.count, 6);
  const none = folderOf({ 'plain.ipynb': plain });
  const { hint } = await refuses(() => loadTrace(none), 'trace-empty', /no sign of a GPU/);
  assert.match(hint, '--gpu-notebooks all');
  assert.match((await refuses(() => read(cell({})), 'trace-empty', /times/)).hint, 'recordTiming');
});

const BY_OWNER = "where notebooks have several owners, a file's owner is its user";
if (process.getuid?.() !== 0) skipAloud(test, BY_OWNER, 'only root can give files away');
else
  test(BY_OWNER, async () => {
    const at = (s: number) => notebook([cell(lab(s, s + 1))]);
    const path = folderOf({ 'a.ipynb': at(0), 'b.ipynb': at(10), 'c.ipynb': at(20) });
    const before = await traceIdentity({ path });
    chownSync(join(path, 'b.ipynb'), 54_321, 0);
    assert.equal(sessionsOf(await loadTrace(path)), ['u1: 0+1', 'u2: 10+1', 'u1: 20+1']);
    assert.is.not(await traceIdentity({ path }), before);
  });

test('a notebook reads the same however it was saved, and also alone', async () => {
  const forms = {
    'mark.ipynb': `\ufeff${ONE_RUN.replaceAll('\n', '\r\n')}`,
    'wide.ipynb': Buffer.from(`\ufeff${ONE_RUN}`, 'utf16le'),
    'packed.ipynb.gz': gzipSync(ONE_RUN),
    'nan.ipynb': ONE_RUN.replace('"stdout"', '[NaN, -Infinity]'),
    'renamed.json': ONE_RUN,
  };
  for (const [name, content] of Object.entries(forms)) {
    const path = join(folderOf({ [name]: content }), name);
    assert.equal(sessionsOf(await loadTrace(path)), ['u1: 0+5'], name);
  }
});

test('a damaged notebook is refused with its name and the cause, or dropped on request', async () => {
  const causes = {
    'is cut off': ONE_RUN.slice(0, ONE_RUN.indexOf('secret') + 6),
    'merge conflict': ONE_RUN.replace('\n', '\n<<<<<<< HEAD\n'),
    'Git LFS pointer': 'version https://git-lfs.github.com/spec/v1\n',
    'a web page': '\n<!DOCTYPE html><html>',
    'no list of cells': 'null',
    'cell_type of cell 1': ONE_RUN.replace('"code"', '"Code"'),
    'binary data': '\0\0\0\0',
  };
  for (const [cause, content] of Object.entries(causes)) {
    const folder = folderOf({ 'bad.ipynb': content, 'good.ipynb': ONE_RUN });
    await refuses(() => loadTrace(folder), 'file-corrupt', new RegExp(`bad.ipynb: .*${cause}`));
    const { findings } = await checkTrace(folder);
    assert.ok(findings.some(({ first }) => first.endsWith('bad.ipynb')));
    assert.match(notesOf(await loadTrace(folder, { badRows: 'drop' })), 'cannot be read (1)');
  }
});

test('the trace and the plan say that only last runs are known, and keep no text', async () => {
  const cells = [cell(colab(0, 60), 1), cell(colab(90, 95), 4)];
  const folder = folderOf({ 'secret/secret.ipynb': notebook(cells), 'secret.ipynb': '{"secret' });
  const out = join(SCRATCH, 'imported');
  const { stderr } = await nbosHere([
    'trace',
    'import',
    folder,
    '--bad-rows',
    'drop',
    '--out',
    out,
  ]);
  assert.match(stderr, "only each cell's last run is known");
  for (const name of readdirSync(out))
    assert.not.match(readFileSync(join(out, name), 'latin1'), /secret|torch/i, name);
  const flags = '--hosts 1 --gpus-per-host 1 --seeds 1 --policies auto --bad-rows drop'.split(' ');
  for (const trace of [folder, out]) {
    const plan = await works(['plan', '--trace', trace, '--json', ...flags]);
    assert.match(
      plan,
      /only each cell's last run is known.*1 session with 2 cells|1 session with 2 cells.*only each cell's last run is known/s,
    );
    assert.not.match(plan, /secret/i);
  }
});

test('a notebook that changes deep in the folder changes the keys of cached results', async () => {
  const path = folderOf({ 'a/b/c.ipynb': ONE_RUN });
  const before = await traceIdentity({ path });
  assert.equal(sessionsOf(await loadTraceFile({ path })), ['u1: 0+5']);
  put(join(path, 'a/b/notes.txt'), 'no input');
  assert.is(await traceIdentity({ path }), before);
  put(join(path, 'a/b/c.ipynb'), notebook([cell(lab(0, 5)), cell(lab(6, 7))]));
  assert.is.not(await traceIdentity({ path }), before);
  assert.equal(sessionsOf(await loadTraceFile({ path })), ['u1: 0+5 6+1']);
});

test.run();
