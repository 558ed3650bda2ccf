import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MAX_PART_CHARS } from '../../../cli/live/exec/shortened-text.ts';
import type { CellRecord } from '../../../live/api/admin-types.ts';
import { PROGRAM } from '../../program.ts';
import { testWithPart } from '../../skip.ts';
import { gateIn } from './gate.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

const test = suite('nbos exec');
const top = mkdtempSync(join(tmpdir(), 'nbos-exec-'));
const workspace = join(top, 'workspace');
const laptop = join(top, 'laptop');
let system: System;

test.before(async () => {
  if (missingKernel) return;
  for (const folder of [workspace, join(workspace, 'other'), laptop]) mkdirSync(folder);
  const flags = ['--hosts', '1', '--trust-users', '--workspace', workspace];
  system = await System.up([...flags, ...LONG_HOST_TIMEOUT]);
});

test.after(async () => {
  const left = (await system?.stop()) ?? [];
  rmSync(top, { recursive: true });
  assert.equal(left, [], 'left behind');
});

/** Starts a command as the administrator in the workspace, or on a laptop with a stored login. */
function start(words: string[], { input = '', cwd = workspace } = {}) {
  const address = cwd === laptop ? {} : { NBOS_URL: system.url, NBOS_TOKEN: system.token };
  const env = { PATH: process.env['PATH'], XDG_STATE_HOME: join(top, 'state'), ...address };
  const child = spawn(process.execPath, [PROGRAM, ...words], { cwd, env });
  child.stdin.end(input);
  const printed = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const)
    child[stream].setEncoding('utf8').on('data', (text) => {
      printed[stream] += text;
    });
  const ended = once(child, 'close').then(([status]) => ({ status, ...printed }));
  const shows = (text: string) => system.until(text, async () => printed.stdout.includes(text));
  return { child, ended, shows };
}

const nbos = (...args: Parameters<typeof start>) => start(...args).ended;

async function works(...args: Parameters<typeof start>): Promise<string> {
  const { status, stdout, stderr } = await nbos(...args);
  assert.is(status, 0, stderr);
  return stdout;
}

/** Opens a notebook as JupyterLab does. */
async function inLab(path: string) {
  const body = JSON.stringify({ path, type: 'notebook', kernel: { name: 'python3' } });
  const session = await system.json<{ id: string; kernel: { id: string } }>('/api/sessions', {
    method: 'POST',
    body,
  });
  return { session, client: await system.client(session.kernel.id) };
}

testWithPart(test, missingKernel, 'runs cells, and tells failure by its exit code', async () => {
  assert.match((await nbos(['exec', 'a.ipynb', 'x = 1'])).stderr, /^file-not-found: .*--create/);
  assert.is(
    await works(['exec', 'a.ipynb', '--create', 'x = 1; print("a"); "b" + "c"']),
    "a\n'bc'\n",
  );
  const failed = await nbos(['exec', 'a.ipynb', 'x = 2; 1 / 0']);
  assert.equal([failed.status, failed.stdout], [1, '']);
  assert.match(failed.stderr, '\nZeroDivisionError: division by zero\n');
  await works(['exec', 'a.ipynb', '%undo']);
  await works(['sleep', 'a.ipynb']);
  assert.is(await works(['exec', 'a.ipynb'], { input: 'print(x)\n' }), '1\n');
  const { state, error } = JSON.parse((await nbos(['exec', 'a.ipynb', 'y', '--json'])).stdout);
  assert.equal([state, error.name], ['error', 'NameError']);
  assert.match((await nbos(['exec', 'a.ipynb'])).stderr, /^usage: there is no code/);
});

testWithPart(test, missingKernel, 'a namesake in another folder has its own kernel', async () => {
  const cwd = join(workspace, 'other');
  assert.is((await nbos(['exec', 'a.ipynb', 'x'], { cwd })).status, 1);
  const code = 'import os; print("x" in dir(), os.path.basename(os.getcwd()))';
  assert.is(await works(['exec', 'a.ipynb', '--create', code], { cwd }), 'False other\n');
});

testWithPart(test, missingKernel, 'says what a new process could not restore', async () => {
  writeFileSync(join(workspace, 'packing.py'), 'import zlib\npacker = zlib.compressobj()\n');
  await works(['exec', 'a.ipynb', 'import packing']);
  await works(['sleep', 'a.ipynb']);
  const { stdout, stderr } = await nbos(['exec', 'a.ipynb', 'print(x)']);
  assert.is(stdout, '1\n');
  assert.match(stderr, 'NotebookOS: the import has made `packing.packer` anew');
  await works(['exec', 'a.ipynb', 'del packing.packer']);
});

testWithPart(test, missingKernel, 'images and long output go to files', async () => {
  const code = `display({'image/png': 'AQID', 'text/plain': 'a figure'}, raw=True)
for i in range(9000): print(i)`;
  const { stdout, files, shortened } = JSON.parse(await works(['exec', 'a.ipynb', code, '--json']));
  assert.equal([...readFileSync(files[0])], [1, 2, 3]);
  const whole = `[image: ${files[0]}]\n${[...Array(9000).keys()].join('\n')}\n`;
  assert.is(readFileSync(shortened.stdout, 'utf8'), whole);
  const notice = `${whole.length - 2 * MAX_PART_CHARS} characters are left out here. The whole text is in ${shortened.stdout}`;
  const parts = [whole.slice(0, MAX_PART_CHARS), whole.slice(-MAX_PART_CHARS)];
  assert.is(stdout, parts.join(`\n[NotebookOS: ${notice}]\n`));
  assert.is((await works(['exec', 'a.ipynb', 'print("x" * 50000)', '--full'])).length, 50_001);
});

testWithPart(test, missingKernel, 'a long cell goes on, and nbos logs picks it up', async () => {
  const gate = gateIn(top);
  const code = `print('begun')\n${gate.waits}\nraise ValueError('late')`;
  const left = await nbos(['exec', 'a.ipynb', code, '--wait', '100ms']);
  assert.is(left.status, 75);
  const following = start(/To see its output: nbos (.*)/.exec(left.stderr)![1]!.split(' '));
  const queued = JSON.parse(await works(['exec', 'a.ipynb', 'x = 7', '--detach', '--json']));
  assert.is(queued.state, 'waiting');
  await following.shows('begun');
  gate.open();
  const { status, stdout, stderr } = await following.ended;
  assert.equal([status, stdout], [1, 'begun\n']);
  assert.match(stderr, 'ValueError: late');
  const next = await nbos(['exec', 'a.ipynb', 'x']);
  assert.is(next.stdout, '7\n', 'a failure cancels no other cell');
  assert.not.match(next.stderr, 'nbos output', 'no notebook lacks these outputs');
});

testWithPart(test, missingKernel, 'Ctrl-C interrupts the cell, and SIGTERM leaves it', async () => {
  const code = `print('begun')\n${gateIn(top).waits}`;
  for (const [signal, expected] of [
    ['SIGINT', 130],
    ['SIGTERM', 75],
  ] as const) {
    const running = start(['exec', 'a.ipynb', code]);
    await running.shows('begun');
    running.child.kill(signal);
    assert.is((await running.ended).status, expected);
  }
  assert.match(await works(['exec', 'a.ipynb', '--interrupt']), 'is being interrupted');
  assert.is(await works(['exec', 'a.ipynb', 'x']), '7\n');
});

testWithPart(
  test,
  missingKernel,
  'JupyterLab gets the kernel in which a command runs',
  async () => {
    const gate = gateIn(top);
    const running = start(['exec', 'a.ipynb', `print('begun')\n${gate.waits}\nx = 8`]);
    await running.shows('begun');
    const { client } = await inLab('a.ipynb');
    gate.open();
    assert.match((await client.run('print(x)')).text, /^8$/m);
    assert.equal(await running.ended.then(({ status, stdout }) => [status, stdout]), [
      0,
      'begun\n',
    ]);
    client.close(true);
  },
);

testWithPart(test, missingKernel, "Ctrl-C on a queued cell spares JupyterLab's cells", async () => {
  const { session, client } = await inLab('a.ipynb');
  const gate = gateIn(top);
  const cells = [client.execute(`print('in lab')\n${gate.waits}`), client.execute('x += 1')];
  await client.printed('in lab');
  const queued = start(['exec', 'a.ipynb', 'x = -1']);
  const list = () => system.json<CellRecord[]>(`/nbos/kernels/${session.kernel.id}/cells`);
  await system.until('it waits', async () => (await list()).some(({ code }) => code === 'x = -1'));
  cells.push(client.execute('x += 1'));
  await system.until('one follows', async () => (await list()).at(-1)!.code === 'x += 1');
  queued.child.kill('SIGINT');
  const { status, stdout } = await queued.ended;
  assert.equal([status, stdout], [130, '']);
  gate.open();
  for (const cell of cells) assert.is((await cell.done)['status'], 'ok');
  client.close(true);
  await system.json(`/api/sessions/${session.id}`, { method: 'DELETE' });
  assert.is(await works(['exec', 'server:a.ipynb', 'x']), '10\n', 'a closed notebook is reopened');
});

testWithPart(test, missingKernel, 'on a laptop, after nbos login, also with a fork', async () => {
  const wish = { method: 'POST', body: '{"name":"ann"}' };
  const { token } = await system.json<{ token: string }>('/nbos/tokens', wish);
  const cwd = laptop;
  await works(['login', system.url], { cwd, input: token });
  for (const [name, original, copy] of [
    ['train.ipynb', 'train.ipynb', 'try.ipynb'],
    ['server:ann/far.ipynb', 'far.ipynb', 'server:ann/try.ipynb'],
  ] as const) {
    await works(['exec', name, '--create', `model = ['${original}']`], { cwd });
    await works(['fork', name, '--to', 'try.ipynb'], { cwd });
    assert.is(await works(['exec', copy, 'model.pop()'], { cwd }), `'${original}'\n`);
    assert.is(await works(['exec', name, 'len(model)'], { cwd }), '1\n');
  }
  assert.match(await works(['shutdown', 'server:ann/try.ipynb'], { cwd }), 'kept for 7 days');
  assert.match(await works(['closed'], { cwd }), 'ann/try.ipynb');
  assert.is(await works(['exec', 'server:ann/try.ipynb', 'model'], { cwd }), '[]\n');
  await works(['shutdown', 'server:ann/try.ipynb', '--delete'], { cwd });
  assert.not.match(await works(['closed'], { cwd }), 'ann/try.ipynb');
  assert.is(await works(['exec', 'try.ipynb', 'model'], { cwd }), '[]\n', 'a namesake stays');
  const deleted = await nbos(['exec', 'server:ann/try.ipynb', 'model'], { cwd });
  assert.match(deleted.stderr, 'NameError');
  const logged = await works(['logs', 'server:ann/try.ipynb'], { cwd });
  assert.match(logged, "NameError: name 'model' is not defined", 'a pipe gets no colours');
  assert.ok(existsSync(join(workspace, 'ann/try.ipynb')));
  const theirs = (await system.status()).kernels.find(({ user }) => user === 'ann')!;
  assert.match((await nbos(['exec', theirs.id, '1'])).stderr, /^kernel-unknown/);
  assert.is((await nbos(['exec', 'server:a.ipynb', 'x'], { cwd })).status, 1);
});

testWithPart(
  test,
  missingKernel,
  'a cell that a restart has interrupted is not silent',
  async () => {
    const code = "steps = 7; print('begun', flush=True); import time; time.sleep(600)";
    const sent = await works(['exec', 'long.ipynb', '--create', '--detach', '--json', code]);
    const logs = ['logs', 'long.ipynb', '--id', JSON.parse(sent).id];
    await system.until('it runs', async () => (await nbos(logs)).stdout.includes('begun'));
    await system.restart();
    const next = await nbos(['exec', 'long.ipynb', 'steps']);
    assert.is(next.stdout, '7\n');
    assert.match(next.stderr, 'cell [1] did not finish');
    const { status, stderr } = await nbos(logs);
    assert.is(status, 1);
    assert.match(stderr, 'ServerStopped: The cell was interrupted');
  },
);

test.run();
