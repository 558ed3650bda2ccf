import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LocalNotebook } from '../../../../live/client/notebook/notebook-file.ts';
import { newCodeCell } from '../../../../live/client/notebook/notebook-json-editor.ts';
import { testWithPart } from '../../../support/skip.ts';

const test = suite('trust in notebooks');
const folder = mkdtempSync(join(tmpdir(), 'nbos-trust-'));
const file = join(folder, 'a.ipynb');
const before = process.env['JUPYTER_DATA_DIR'];
test.before(() => {
  process.env['JUPYTER_DATA_DIR'] = folder;
});
test.after(() => {
  if (before === undefined) delete process.env['JUPYTER_DATA_DIR'];
  else process.env['JUPYTER_DATA_DIR'] = before;
  rmSync(folder, { recursive: true, force: true });
});

const python = (code: string): string =>
  spawnSync('python3', ['-c', `from nbformat import read, sign\n${code}`, file]).stdout.toString();
const missing = python('print("there")') === '' ? 'no python3 with nbformat' : '';

const isTrusted = (): boolean =>
  python(`print(sign.NotebookNotary().check_signature(read(${JSON.stringify(file)}, 4)))`) ===
  'True\n';

const sign = (): string => python(`sign.NotebookNotary().sign(read(${JSON.stringify(file)}, 4))`);
const shows = (type: string): object[] => [
  { output_type: 'display_data', data: { [type]: 'a\n"é"' }, metadata: { flags: [true, null] } },
];

/** The metadata has what a signature leaves out, and numbers that JavaScript would change. */
function write(type: string): void {
  const cells = [{ ...newCodeCell('a', '', 1, shows(type)), metadata: { trusted: true } }];
  const text = JSON.stringify({ nbformat: 4, nbformat_minor: 5, cells });
  const metadata = '"signature": "x", "b": 1.0, "a": [1e-7, 12345678901234567890]';
  writeFileSync(file, `{"metadata": {${metadata}}, ${text.slice(1)}`);
}

/** Returns the notes for the user, and the requests to the gateway. */
async function append(type: string): Promise<{ notes: string[]; requests: object[] }> {
  const notes: string[] = [];
  const requests: object[] = [];
  const send = async (_: string, { body }: { body?: unknown } = {}): Promise<string> => {
    requests.push(Object(body));
    return '';
  };
  await new LocalNotebook(file, { send }, (text) => notes.push(text)).change((notebook) =>
    notebook.insert(0, newCodeCell(`c${notebook.cells.length}`, '', 2, shows(type))),
  );
  return { notes, requests };
}

const hashOfFile = (): string => createHash('sha256').update(readFileSync(file)).digest('hex');

testWithPart(test, missing, 'a changed notebook is trusted exactly if it was before', async () => {
  write('text/html');
  assert.not(isTrusted());
  const from = hashOfFile();
  assert.equal(await append('text/html'), { notes: [], requests: [{ from, to: hashOfFile() }] });
  assert.not(isTrusted());
  sign();
  for (const type of ['text/plain', 'application/javascript']) {
    await append(type);
    assert.ok(isTrusted(), type);
  }
});

testWithPart(test, missing, 'the first figure of a notebook is trusted', async () => {
  write('image/png');
  assert.not(isTrusted());
  const { requests } = await append('text/html');
  assert.equal(requests, [{ from: undefined, to: hashOfFile() }]);
  assert.ok(isTrusted());
});

testWithPart(test, missing, 'without a python3, a change advises jupyter trust', async () => {
  write('text/html');
  sign();
  const path = process.env['PATH'];
  process.env['PATH'] = folder;
  const { notes } = await append('text/html').finally(() => {
    process.env['PATH'] = path;
  });
  assert.match(notes.join(), 'jupyter trust');
});

test.run();
