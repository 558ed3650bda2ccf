// time-limit: 600 s
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { TRUNCATION_KEEP_CHARS } from '../../../cli/live/exec/output-truncator.ts';
import { outputsText } from '../../../cli/live/inspect/outputs-text.ts';
import {
  cellSourceText,
  type NotebookCell,
} from '../../../live/client/notebook/notebook-json-editor.ts';
import type { CellRecord } from '../../../live/protocol/api/admin-types.ts';
import { PROGRAM } from '../../support/program.ts';
import { testWithPart } from '../../support/skip.ts';
import { gateIn } from './gate.ts';
import { missingKernel, missingModule } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

const test = suite('nbos exec');
const top = mkdtempSync(join(tmpdir(), 'nbos-exec-'));
const workspace = join(top, 'workspace');
const laptop = join(top, 'laptop');
let system: System;

const NOTEBOOK = { metadata: {}, nbformat: 4, nbformat_minor: 5 };

test.before(async () => {
  if (missingKernel) return;
  for (const folder of [workspace, join(workspace, 'other'), laptop]) mkdirSync(folder);
  const flags = [
    '--hosts',
    '1',
    '--policy',
    'auto',
    '--trust-users',
    '--workspace',
    workspace,
    '--set',
    'undoMb=400',
  ];
  system = await System.up([...flags, ...LONG_HOST_TIMEOUT]);
});

test.after(async () => {
  const left = (await system?.stop()) ?? [];
  rmSync(top, { recursive: true });
  assert.equal(left, [], 'left behind');
});

/** Starts a command as the administrator in the workspace, or on a laptop with a stored login. */
function start(words: string[], { input = '', cwd = workspace, state = 'state' } = {}) {
  const address = cwd === laptop ? {} : { NBOS_URL: system.url, NBOS_TOKEN: system.token };
  const env = {
    PATH: process.env['PATH'],
    XDG_STATE_HOME: join(top, state),
    JUPYTER_DATA_DIR: top,
    ...address,
  };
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

testWithPart(
  test,
  missingKernel,
  'nbos exec runs cells, and exits with 1 when a cell fails',
  async () => {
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
  },
);

testWithPart(
  test,
  missingKernel,
  'nbos exec gives a notebook of the same name in another folder its own kernel',
  async () => {
    const cwd = join(workspace, 'other');
    assert.is((await nbos(['exec', 'a.ipynb', 'x'], { cwd })).status, 1);
    const code = 'import os; print("x" in dir(), os.path.basename(os.getcwd()))';
    assert.is(await works(['exec', 'a.ipynb', '--create', code], { cwd }), 'False other\n');
  },
);

testWithPart(
  test,
  missingKernel,
  'nbos exec reports what could not be restored after a forced hibernation',
  async () => {
    writeFileSync(join(workspace, 'packing.py'), 'import zlib\npacker = zlib.compressobj()\n');
    await works(['exec', 'a.ipynb', 'import packing']);
    await works(['sleep', '--force', 'a.ipynb']);
    const { stdout, stderr } = await nbos(['exec', 'a.ipynb', 'print(x)']);
    assert.is(stdout, '1\n');
    assert.match(stderr, '`packing.packer` could not be saved, so the import has made it anew');
    await works(['exec', 'a.ipynb', 'del packing.packer']);
  },
);

testWithPart(test, missingKernel, 'nbos exec writes images and long output to files', async () => {
  const code = `display({'image/png': 'AQID', 'text/plain': 'a figure'}, raw=True)
for i in range(9000): print(i)`;
  const { stdout, files, shortened } = JSON.parse(
    await works(['exec', 'a.ipynb', code, '--json', '--no-full']),
  );
  assert.equal([...readFileSync(files[0])], [1, 2, 3]);
  const whole = `[image: ${files[0]}]\n${[...Array(9000).keys()].join('\n')}\n`;
  assert.is(readFileSync(shortened.stdout, 'utf8'), whole);
  const notice = `${whole.length - 2 * TRUNCATION_KEEP_CHARS} characters are left out here. The whole text is in ${shortened.stdout}`;
  const parts = [whole.slice(0, TRUNCATION_KEEP_CHARS), whole.slice(-TRUNCATION_KEEP_CHARS)];
  assert.is(stdout, parts.join(`\n[NotebookOS: ${notice}]\n`));
});

testWithPart(test, missingKernel, 'nbos exec passes all output unchanged to a pipe', async () => {
  const code = 'print("a\\rb" * 20000)';
  for (const flags of [[], ['--full']])
    assert.is(await works(['exec', 'a.ipynb', code, ...flags]), `${'a\rb'.repeat(20_000)}\n`);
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
  assert.match(await works(['exec', 'server:a.ipynb', '%undo shutdown-1']), 'Restored');
  assert.is(await works(['exec', 'server:a.ipynb', 'x']), '10\n');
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
  const reopened = await nbos(['exec', 'server:ann/try.ipynb', 'model'], { cwd });
  assert.match(reopened.stderr, /started empty.*%undo shutdown-1.*NameError/s);
  await works(['exec', 'server:ann/try.ipynb', '%undo shutdown-1'], { cwd });
  assert.is(await works(['exec', 'server:ann/try.ipynb', 'model'], { cwd }), '[]\n');
  await works(['shutdown', 'server:ann/try.ipynb', '--delete'], { cwd });
  assert.not.match(await works(['closed'], { cwd }), 'ann/try.ipynb');
  assert.is(await works(['exec', 'try.ipynb', 'model'], { cwd }), '[]\n', 'a namesake stays');
  const deleted = await nbos(['exec', 'server:ann/try.ipynb', 'model'], { cwd });
  assert.match(deleted.stderr, 'NameError');
  const logged = await works(['logs', 'server:ann/try.ipynb'], { cwd });
  assert.match(logged, "NameError: name 'model' is not defined", 'a pipe gets no colours');
  assert.ok(existsSync(join(workspace, 'ann/try.ipynb')));
  const foreign = await works(['shutdown', 'server:ann/far.ipynb']);
  assert.match(foreign, 'you had no kernel for it');
  const theirs = (await system.status()).kernels.find(({ user }) => user === 'ann')!;
  assert.match((await nbos(['exec', theirs.id, '1'])).stderr, /^kernel-unknown/);
  assert.is((await nbos(['exec', 'server:a.ipynb', 'x'], { cwd })).status, 1);
});

testWithPart(
  test,
  missingKernel,
  'nbos exec and nbos logs report a cell that a server restart interrupted',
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

const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);
const cellsIn = (name: string): NotebookCell[] =>
  JSON.parse(readFileSync(join(workspace, name), 'utf8')).cells;
const sourcesIn = (name: string): string[] => cellsIn(name).map(cellSourceText);
const shownIn = (name: string): string[] =>
  cellsIn(name).map(({ outputs = [] }) => outputsText(outputs).trim().split('\n').at(-1)!);

function writeNotebook(name: string, sources: readonly string[]): void {
  const cells = sources.map((source) => ({
    id: createHash('sha1').update(source).digest('hex'),
    metadata: {},
    source,
    ...(source.startsWith('#')
      ? { cell_type: 'markdown' }
      : { cell_type: 'code', outputs: [], execution_count: null }),
  }));
  writeFileSync(join(workspace, name), JSON.stringify({ cells, ...NOTEBOOK }, null, 1));
}

check('a cell right after a large one can be undone, or is told that it cannot', async () => {
  const run = (code: string) => nbos(['exec', 'large.ipynb', '--create', code]);
  // Both cells are queued at once, so that no pause lies between them.
  const gate = gateIn(top);
  const large = `${gate.waits}\ndata = bytearray(300 * 2**20)`;
  for (const code of [large, 'data = data[:5]'])
    await works(['exec', 'large.ipynb', '--create', code, '--detach']);
  gate.open();
  assert.match((await run('%undo')).stdout, 'Restored: data');
  const size = await run('len(data) >> 20');
  assert.equal([size.stdout, size.stderr.includes('cannot be undone')], ['300\n', false]);
  await run('more = bytearray(b"a") * (150 * 2**20)');
  const warned = await run('import sys; print("ran", file=sys.stderr)');
  assert.match(warned.stderr, /NotebookOS: the variables take 450 MB.*400 MB.*%keep.*^ran$/ms);
  await run('%keep all');
  assert.not.match((await run('pass')).stderr, 'cannot be undone');
  await works(['shutdown', 'large.ipynb', '--delete']);
});

check('exit() ends only the cell, and a script that fails fails the command', async () => {
  const run = (code: string, ...flags: string[]) =>
    nbos(['exec', 'exit.ipynb', '--create', code, ...flags]);
  const left = await run('x = 1\ntry: exit()\nexcept Exception: pass\nx = 2', '--append');
  assert.is(left.status, 0);
  assert.match(left.stderr, /^NotebookOS: exit\(\) has ended the cell.*\n.*not added.*\n$/);
  assert.match(left.stderr, 'run %undo');
  assert.equal(sourcesIn('exit.ipynb'), []);
  const gate = gateIn(top);
  const detached = await run(`${gate.waits}\nexit()`, '--append', '--detach', '--json');
  gate.open();
  await works(['logs', 'exit.ipynb', '--id', JSON.parse(detached.stdout).id, '--follow']);
  await run('pass');
  assert.equal(sourcesIn('exit.ipynb'), []);
  const failed = await run('x += 2; quit(3); x = 0');
  assert.equal([failed.status, /SystemExit: 3/.test(failed.stderr)], [1, true]);
  await run('%undo');
  assert.is((await run('x')).stdout, '1\n');
  writeFileSync(join(workspace, 'train.py'), 'raise ValueError("the shapes differ")\n');
  const script = await run('%run train.py', '--json');
  const { state, error, id } = JSON.parse(script.stdout);
  assert.equal([script.status, state, error.name], [1, 'error', 'ValueError']);
  assert.is((await nbos(['logs', 'exit.ipynb', '--id', id])).status, 1);
});

check('a progress bar is folded, and hides no warning', async () => {
  const code = `import sys
for step in range(1000):
    sys.stderr.write(f"\\r{step:30}/999")
    if step == 500: print("\\nthe loss is nan", file=sys.stderr, flush=True)`;
  const { stderr } = await nbos(['exec', 'exit.ipynb', code, '--no-full']);
  assert.match(stderr, /^ +500\/999\nthe loss is nan\n +999\/999$/);
});

check('--cells writes outputs, stops at a failure, and is undone cell by cell', async () => {
  const name = 'cells.ipynb';
  writeNotebook(name, ['# Title', 'n = 1; n', 'n += 1; print(n)', 'n / 0', 'n = 9']);
  const all = await nbos(['exec', name, '--cells', 'all']);
  assert.equal([all.status, all.stdout], [1, '1\n2\n']);
  assert.match(all.stderr, /cell 4 of cells.ipynb has failed. Not run: --cells 5\n$/);
  assert.equal(shownIn(name).slice(0, 3), ['', '1', '2']);
  assert.match(shownIn(name)[3]!, 'ZeroDivisionError');
  assert.equal(cellsIn(name)[4]!.execution_count, null);
  await works(['exec', name, '%undo 1']);
  assert.is(await works(['exec', name, 'n']), '1\n');
  assert.is(cellsIn(name).length, 5, 'only appended cells are removed');
  const { cells } = JSON.parse(await works(['exec', name, '--cells', '3,5-', '--json']));
  assert.equal(
    cells.map(({ cell, state }: Record<string, unknown>) => `${cell} ${state}`),
    ['3 ok', '5 ok'],
  );
  for (const words of [['0'], ['4-3'], ['2-6'], ['all', 'n'], ['all', '--append']])
    assert.match((await nbos(['exec', name, '--cells', ...words])).stderr, /^usage: /);
});

check('a save in JupyterLab during a cell is kept, also if the command has left', async () => {
  const name = 'saved.ipynb';
  const [first, second] = [gateIn(top), gateIn(top)];
  const slow = `print('begun')\n${first.waits}\nprint('done')`;
  writeNotebook(name, [slow]);
  const running = start(['exec', name, '--cells', 'all']);
  await running.shows('begun');
  writeNotebook(name, ['# New', slow, 'mine = 1']);
  first.open();
  assert.is((await running.ended).status, 0);
  assert.equal(shownIn(name), ['', 'done', '']);
  const late = `${second.waits}\nprint('late')`;
  const { id } = JSON.parse(await works(['exec', name, '--append', late, '--detach', '--json']));
  writeNotebook(name, ['# Newer']);
  second.open();
  await works(['logs', name, '--id', id, '--follow']);
  assert.equal(
    [sourcesIn(name), shownIn(name)],
    [
      ['# Newer', late],
      ['', 'late'],
    ],
  );
});

check('the next command writes the outputs of a --cells that was killed', async () => {
  const name = 'killed.ipynb';
  const gate = gateIn(top);
  writeNotebook(name, ['print(1)', `print('begun')\n${gate.waits}\nprint(2)`, 'print(3)']);
  const running = start(['exec', name, '--cells', 'all']);
  await running.shows('begun');
  running.child.kill('SIGKILL');
  await running.ended;
  gate.open();
  const { status, stderr } = await nbos(['exec', name, 'pass']);
  assert.equal([status, shownIn(name)], [0, ['1', '2', '']]);
  assert.not.match(stderr, 'not written');
});

check('a shutdown writes the appended cells that have ended, and names the others', async () => {
  const name = 'afresh.ipynb';
  const detach = async (code: string): Promise<{ kernel: string; id: string }> =>
    JSON.parse(await works(['exec', name, '--create', '--append', code, '--detach', '--json']));
  const [first, never] = [gateIn(top), gateIn(top)];
  const { kernel, id } = await detach(first.waits);
  await detach(`unfinished = 1\n${never.waits}`);
  first.open();
  await system.until('the first has ended', async () => {
    const cells = await system.json<CellRecord[]>(`/nbos/kernels/${kernel}/cells`);
    return cells.some(({ msgId, state }) => msgId === id && state === 'ok');
  });
  const { stderr } = await nbos(['shutdown', name, '--delete']);
  assert.equal(sourcesIn(name), [first.waits]);
  assert.match(stderr, /is not added to .*afresh.ipynb.*\nunfinished = 1/);
  const next = await detach(`elsewhere = 1\n${never.waits}`);
  await system.json(`/api/kernels/${next.kernel}?final`, { method: 'DELETE' });
  const all = await nbos(['exec', name, '--cells', 'all']);
  assert.match(all.stderr, /is not added to .*\nelsewhere = 1/);
  assert.not.match(all.stderr, 'unfinished');
});

const missingBars = missingKernel || missingModule('tqdm') || missingModule('ipywidgets');
testWithPart(test, missingBars, "tqdm's widgets and nested bars show their state", async () => {
  const name = 'bars.ipynb';
  const append = (code: string, ...flags: string[]) =>
    works(['exec', name, '--create', '--append', code, ...flags]);
  const whole = await append(`from tqdm.auto import tqdm
for i in tqdm(range(3), 'a<b'):
    for j in tqdm(range(2), leave=False): pass`);
  assert.match(whole, /^a<b: 100%\| 3\/3 \[.*\]\n$/);
  const gate = gateIn(top);
  const code = `bar = tqdm(total=16, mininterval=0); bar.update(7)\n${gate.waits}\nbar.update(9); bar.close()`;
  const logs = ['logs', name, '--id', JSON.parse(await append(code, '--detach', '--json')).id];
  await system.until('it shows 7', async () => (await nbos(logs)).stdout.includes(' 7/16 '));
  gate.open();
  assert.match(await works([...logs, '--follow']), ' 16/16 ');
  assert.match(shownIn(name)[1]!, /^100%\| 16\/16 /);
  assert.not.match(JSON.stringify(cellsIn(name)), 'widget-view');
  await append(`from tqdm import trange
for i in trange(3, mininterval=0):
    for j in trange(300, mininterval=0, leave=False): pass`);
  assert.match(outputsText(cellsIn(name)[2]!.outputs!), /^100%.* 3\/3 .*\s*$/);
});

check('--create names the kernelspec and the language', async () => {
  for (const name of ['named.ipynb', 'server:far-named.ipynb']) {
    await works(['exec', name, '--create', '--append', 'x = 1']);
    const text = readFileSync(join(workspace, name.replace('server:', '')), 'utf8');
    const { kernelspec, language_info } = JSON.parse(text).metadata;
    const { spec } = await system.json<{ spec: { display_name: string } }>(
      '/api/kernelspecs/python3',
    );
    assert.equal(kernelspec, {
      display_name: spec.display_name,
      language: 'python',
      name: 'python3',
    });
    assert.is(language_info.file_extension, '.py');
    assert.is(await works(['exec', name, 'x']), '1\n');
  }
});

check('--cells follows the edits that are saved while it runs', async () => {
  const name = 'edited.ipynb';
  for (const [choice, printed, missed] of [
    ['all', 'one\nbegun\nnew\nadded\n', '1'],
    ['2-4', 'begun\nnew\n', undefined],
  ] as const) {
    const gate = gateIn(top);
    const slow = `print('begun')\n${gate.waits}`;
    writeNotebook(name, ['print("one")', slow, 'print("deleted")', 'print("old")']);
    const running = start(['exec', name, '--cells', choice]);
    await running.shows('begun');
    const [one, two, , four] = cellsIn(name);
    const cells = [
      { ...one, source: 'print("late")' },
      two,
      { ...four, source: 'print("new")' },
      { ...four, id: 'added', source: 'print("added")' },
    ];
    writeFileSync(join(workspace, name), JSON.stringify({ cells, ...NOTEBOOK }));
    gate.open();
    const { status, stdout, stderr } = await running.ended;
    assert.equal([status, stdout, shownIn(name)[2]], [0, printed, 'new']);
    assert.match(stderr, 'was --cells 3: skipped');
    assert.is(/Not run: --cells (.*)/.exec(stderr)?.[1], missed);
  }
});

check('--append says once that an earlier appended cell was overwritten', async () => {
  const append = (code: string) => nbos(['exec', 'lost.ipynb', '--create', '--append', code]);
  await append('first = 1');
  writeNotebook('lost.ipynb', ['# Mine']);
  assert.match((await append('second = 2')).stderr, /has lost 1 appended cell.*\nfirst = 1\n/);
  assert.not.match((await append('third = 3')).stderr, 'has lost');
});

for (const name of ['log.ipynb', 'server:far-log.ipynb'])
  check(`--append keeps ${name} in step with undos and forks`, async () => {
    const file = name.replace('server:', '');
    const run = (code: string) => nbos(['exec', name, '--create', code]);
    const append = (code: string) => nbos(['exec', name, '--create', '--append', code]);
    await append('data = [1, 2, 3]');
    await run('%undo');
    assert.equal(sourcesIn(file), []);
    await run('%undo');
    assert.match((await append('%keep start')).stderr, 'is not added');
    await append('data.clear()');
    assert.match((await append('data[0]')).stderr, 'has failed');
    assert.equal(sourcesIn(file), ['data = [1, 2, 3]', 'data.clear()', 'data[0]']);
    assert.match((await run('%undo start')).stderr, 'removed 2 appended cells');
    await run('len(data)');
    await Promise.all([append('sum(data)'), append('sum(data)')]);
    assert.equal(shownIn(file), ['', '6', '6']);
    await works(['fork', name, '--to', `fork-${file}`, '--at', '5']);
    assert.equal(sourcesIn(`fork-${file}`), ['data = [1, 2, 3]', 'data.clear()']);
    const path = join(workspace, file);
    writeFileSync(path, readFileSync(path, 'utf8').replace('sum(data)', 'max(data)'));
    assert.match((await run('%undo start')).stderr, 'keeps 1 undone cell');
    const { kernel } = JSON.parse(await works(['exec', name, 'pass', '--json']));
    await system.json(`/api/kernels/${kernel}/restart`, { method: 'POST' });
    for (const code of ['other = 1', '%undo 0']) assert.is((await run(code)).status, 0);
    assert.equal(sourcesIn(file), ['data = [1, 2, 3]', 'max(data)'], 'cells before a restart stay');
  });

for (const name of ['two.ipynb', 'server:far-two.ipynb'])
  check(`two agents with their own state lose no cell of ${name}`, async () => {
    const agents = ['ann', 'bob'];
    const codesOf = (agent: string): string[] => [1, 2, 3].map((at) => `${agent}${at} = ${at}`);
    const large = `display({'image/png': 'A' * 3_000_000}, raw=True)`;
    await works(['exec', name, '--create', '--append', large]);
    await Promise.all(
      agents.map(async (state) => {
        for (const code of codesOf(state)) await works(['exec', name, '--append', code], { state });
      }),
    );
    const appended = sourcesIn(name.replace('server:', '')).slice(1);
    assert.equal(appended.sort(), agents.flatMap(codesOf));
    await works(['shutdown', name, '--delete']);
  });

check('a failed --append stays in the file until it is undone', async () => {
  const name = 'prices.ipynb';
  const append = (code: string) => nbos(['exec', name, '--create', '--append', code]);
  const convert = (sum: string) => `prices = [p / 100 for p in prices]\nprint(${sum}(prices))`;
  await append('prices = [100, 200]');
  assert.match((await append('print(prices')).stderr, 'has not run, so it is not added');
  assert.match((await append(convert('summ'))).stderr, 'Run %undo before you send a correction');
  assert.equal(cellsIn(name)[1]!.metadata, { tags: ['raises-exception'] });
  await append(convert('sum'));
  const shown = shownIn(name);
  await works(['exec', name, '--cells', 'all']);
  assert.equal([shownIn(name), shown[2]], [shown, '0.03'], 'the file reruns to what it shows');
  await append(convert('summ'));
  await works(['exec', name, '%undo']);
  assert.is(cellsIn(name).length, 3);
  await works(['exec', name, 'rate = 2']);
  const unmade = await append('[p * rate for p in prices]');
  assert.match(unmade.stderr, 'no earlier cell of prices.ipynb makes rate, so');
  assert.not.match((await append('len(prices)')).stderr, 'no earlier cell');
});

check(
  '--cells skips a cell with the tag skip-execution, and updates earlier displays',
  async () => {
    const name = 'tags.ipynb';
    const show = "print('a'); status = display('begun', display_id=True)";
    writeNotebook(name, [show, 'status = None', "status.update('done')"]);
    const cells = cellsIn(name);
    cells[1]!.metadata = { tags: ['skip-execution'] };
    writeFileSync(join(workspace, name), JSON.stringify({ cells, ...NOTEBOOK }));
    assert.match((await nbos(['exec', name, '--cells', 'all'])).stderr, /cell 2 .* skipped/);
    assert.equal(shownIn(name), ["'done'", '', '']);
    await works(['exec', name, '--append', "status.display('again')"]);
    assert.equal(shownIn(name), ["'again'", '', '', "'again'"]);
    await works(['exec', name, '--append', "status.update('last')"]);
    assert.equal(shownIn(name), ["'last'", '', '', "'last'", '']);
    assert.not.match(JSON.stringify(cellsIn(name)).replace(show, ''), 'display_id"');
  },
);

check('--cells writes the outputs of earlier cells while a long cell runs', async () => {
  const name = 'early.ipynb';
  const gate = gateIn(top);
  const short = Array.from({ length: 70 }, (_, at) => `${at}`);
  writeNotebook(name, [...short, gate.waits]);
  const running = start(['exec', name, '--cells', 'all']);
  const isWritten = async () => shownIn(name)[69] === '69';
  // The file does not parse while it is being written.
  await system.until('it is written', () => isWritten().catch(() => false));
  gate.open();
  assert.is((await running.ended).status, 0);
  assert.equal(shownIn(name), [...short, '']);
});

check("an undone cell's large output leaves the journal, and returns with the cell", async () => {
  const name = 'undone.ipynb';
  const run = (...words: string[]) => works(['exec', name, ...words], { state: 'undone' });
  await run('--create', '--append', `display({'image/png': 'A' * 2_000_000}, raw=True)`);
  const before = cellsIn(name);
  await run('%undo');
  const folder = join(top, 'undone/nbos/cells');
  const [journal] = readdirSync(folder).filter((each) => each.endsWith('.json'));
  assert.ok(statSync(join(folder, journal!)).size < 10_000);
  await run('%undo');
  assert.equal(cellsIn(name), before);
});

check("the server's JupyterLab trusts the figures that an agent appends", async () => {
  const html = `display({'text/html': '<script></script>'}, raw=True)`;
  for (const name of ['figure.ipynb', 'server:far-figure.ipynb']) {
    for (const code of [html, 'x = 1']) await works(['exec', name, '--create', '--append', code]);
    const url = `/api/contents/${name.replace('server:', '')}`;
    const { content } = await system.json<{ content: { cells: NotebookCell[] } }>(url);
    assert.equal(content.cells[0]!.metadata, { trusted: true });
  }
});

const mayMount = spawnSync('unshare', ['--mount', 'true']).status === 0;
const missingTmpfs = missingKernel || (mayMount ? '' : 'a small tmpfs cannot be mounted here');
testWithPart(test, missingTmpfs, '--create on a full disk leaves no file', async () => {
  const cwd = join(workspace, 'small');
  mkdirSync(cwd);
  assert.is(spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', cwd]).status, 0);
  try {
    writeFileSync(join(cwd, 'filler'), Buffer.alloc(64 * 1024));
    const full = await nbos(['exec', 'new.ipynb', '--create', '--append', 'x = 1'], { cwd });
    assert.match(full.stderr, 'no space is left');
    assert.equal(readdirSync(cwd), ['filler']);
  } finally {
    spawnSync('umount', [cwd]);
  }
});

test.run();
