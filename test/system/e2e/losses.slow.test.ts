import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { UNKNOWN_IMPORT_LOCK } from '../../live/helper/later-python.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { untilSaved } from './stored.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const PID = 'import os; print(os.getpid())';
const SPLITS = `import functools, random
@functools.cache
def test_ids():
    return frozenset(random.sample(range(1000), 200))
`;

ownCache();
const test = suite('losses');

type Body = (system: System, workspace: string) => Promise<void>;

function withSystem(what: string, hosts: number, body: Body, more: string[] = []): void {
  testWithPart(test, missingKernel, what, async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-losses-'));
    const words = ['--hosts', String(hosts), '--workspace', workspace, ...more];
    const system = await System.up([...NO_POOL, ...words, ...LONG_HOST_TIMEOUT]);
    let left: unknown[] = [];
    try {
      await body(system, workspace);
    } finally {
      left = await system.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
    assert.equal(left, [], 'left behind');
  });
}

withSystem('a kernel moves until a move would lose something', 3, async (system, workspace) => {
  writeFileSync(join(workspace, 'splits.py'), SPLITS);
  writeFileSync(join(workspace, 'config.py'), 'def rate(): return 1\n');
  const { id, client } = await system.notebook();
  await system.until('all replicas are ready', async () => {
    const { replicas } = await system.kernel(id);
    return replicas.filter(({ process }) => process === 'ready').length === 3;
  });
  await system.fault({ fault: 'move-every-cell', on: true });
  const pid = async (): Promise<string> => (await client.run(PID)).text;
  await client.run('import config, importlib, splits');
  assert.is.not(await pid(), await pid());

  for (const [ties, releases] of [
    ['splits.test_ids();', 'splits.test_ids.cache_clear()'],
    ['layers = [[1], [2]]; frozen = {id(layers[0])}', 'del frozen'],
  ] as const) {
    await client.run(ties);
    assert.is(await pid(), await pid(), ties);
    await client.run(releases);
    assert.is.not(await pid(), await pid(), releases);
  }

  // No cell follows the edit, so only the check at the moment of the move can find it.
  const before = await pid();
  await system.until(
    'it is saved',
    async () => (await system.kernel(id)).saving?.state === 'saved',
  );
  writeFileSync(join(workspace, 'config.py'), 'def rate(): return 22\n');
  assert.is((await client.run(`${PID}; print(config.rate())`)).text, `${before}1\n`);
  assert.match((await system.nbos(['sleep', id])).stderr, 'config changed on disk');
});

withSystem('no process runs code that is neither saved nor on disk', 3, async (system, folder) => {
  const edit = (rate: number): void =>
    writeFileSync(join(folder, 'config.py'), `def rate(): return ${rate}\n`);
  edit(1);
  const { id, client } = await system.notebook();
  const untilReady = () =>
    system.until('all replicas are ready', async () => {
      const { replicas } = await system.kernel(id);
      return replicas.filter(({ process }) => process === 'ready').length === 3;
    });
  await client.run('import config');
  await untilReady();
  edit(22);
  await system.crashKernel(id);
  // The new process has imported the second version, and the standbys have the first.
  edit(333);
  assert.is((await client.run('config.rate()')).reply['ename'], 'StateChanged');
  assert.is((await client.run('print(config.rate())')).text, '333\n');
  await untilReady();
  await system.fault({ fault: 'move-every-cell', on: true });
  const pids = new Set<string>();
  while (pids.size < 2) {
    const [pid, rate] = (await client.run(`${PID}; print(config.rate())`)).text.split('\n');
    assert.is(rate, '333');
    pids.add(pid!);
  }
});

withSystem('a restart of the site is no use of a notebook', 1, async (system) => {
  const { id, client } = await system.notebook();
  await client.run('x = 1');
  const ranAt = Date.now();
  await system.restart();
  await system.until('it is back', async () => (await system.kernel(id)).state === 'idle');
  const sinceMs = Date.now() - ranAt;
  assert.ok((await system.kernel(id)).idleMs! >= sinceMs);
});

withSystem('a loss stops one cell, and those queued behind it', 1, async (system, workspace) => {
  const edit = (rate: number): void =>
    writeFileSync(join(workspace, 'config.py'), `def rate(): return ${rate}\n`);
  edit(1);
  const { id, client } = await system.notebook();
  const saves = 'open("checkpoint", "w").close(); print(config.rate())';
  const tie = 'config.batches = (n for n in range(9))';
  await client.run(`import config, os\n${tie}`);
  await system.crashKernel(id);
  await system.until('the new process has no pin', async () => {
    return (await system.kernel(id)).pinned.length === 0;
  });
  assert.is((await client.run('1', { silent: true })).reply['status'], 'ok');
  assert.is((await client.run('')).reply['status'], 'ok');
  const queued = [saves, saves].map((code) => client.execute(code, { stopOnError: false }).done);
  const [first, second] = await Promise.all(queued);
  assert.equal([first!['ename'], second!['status']], ['StateChanged', 'aborted']);
  assert.match(
    String(first!['evalue']),
    /^Your kernel crashed \(.*SIGKILL.*`config\.batches`.*generator.*Everything else is back/s,
    String(first!['evalue']),
  );
  assert.not.ok(existsSync(join(workspace, 'checkpoint')));
  assert.is((await client.run(saves)).text, '1\n');

  // The error of a cell that dies with its process has already named the loss.
  await client.run(`${tie}\nimport atexit; atexit.register(int);`);
  const died = await client.run('os._exit(1)');
  assert.match(String(died.reply['evalue']), /batches.*atexit\.register/);
  assert.is((await client.run(saves)).reply['status'], 'ok');

  // The user has asked for this loss.
  await client.run(tie);
  assert.is((await system.nbos(['sleep', '--force', id])).stderr, '');
  assert.is((await client.run(saves)).reply['status'], 'ok');

  // Nothing could show an edit that comes while the kernel hibernates.
  assert.is((await system.nbos(['sleep', id])).stderr, '');
  edit(22);
  assert.match(
    String((await client.run(saves)).reply['evalue']),
    /^Your notebook hibernated.*module `config` was edited/s,
  );
  assert.is((await client.run(saves)).text, '22\n');

  await client.run(tie);
  await system.restart();
  const later = await system.client(id);
  assert.match(
    String((await later.run(saves)).reply['evalue']),
    /^The server restarted.*`config\.batches`/s,
  );
  assert.is((await later.run(saves)).text, '22\n');
});

withSystem("TensorBoard's end gets a note, and no stop", 1, async (system, workspace) => {
  writeFileSync(join(workspace, 'tensorboard'), 'import signal; signal.pause()');
  const { id, client } = await system.notebook();
  await client.run("import subprocess, sys; subprocess.Popen([sys.executable, 'tensorboard']);");
  assert.match((await system.nbos(['sleep', id])).stderr, 'tensorboard) is running');
  await system.crashKernel(id);
  const { reply, text } = await client.run('pass');
  assert.is(reply['status'], 'ok', String(reply['evalue']));
  assert.match(text, 'TensorBoard has ended');
});

const COUNTER = 'n = 0\ndef new():\n    global n; n += 1; return n\n';

function writeIn(folder: string, files: Record<string, string>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
}

withSystem('every replica calls a restart of the site by its name', 3, async (system) => {
  const { id, client } = await system.notebook();
  await client.run('import atexit; atexit.register(int)');
  await system.restart();
  await system.fault({ fault: 'move-every-cell', on: true });
  const later = await system.untilAvailable('it is back', () => system.client(id));
  assert.match(String((await later.run('1')).reply['evalue']), /^The server restarted/);
});

withSystem("a crash in Run All names a library's lost state", 1, async (system, workspace) => {
  writeIn(workspace, {
    'site-packages/ids.py': 'import itertools\nnew = itertools.count().__next__',
  });
  const { client } = await system.notebook();
  const cells = ["import os, sys; sys.path.append('site-packages'); import ids", 'ids.new()'];
  const replies = [...cells, 'os._exit(1)'].map((code) => client.execute(code).done);
  assert.match(String((await replies.at(-1)!)['evalue']), 'ids has changed its variable ids.new');
  const stopped = await client.run('ids.new()', { metadata: { nbos: { guest: true } } });
  assert.match(String(stopped.reply['evalue']), 'The library `ids` has started afresh');
});

withSystem("a user's own StateChanged is an ordinary error", 1, async (system, workspace) => {
  const raises = 'class StateChanged(Exception): pass\nphase = 2; raise StateChanged';
  await system.nbos(['exec', join(workspace, 'a.ipynb'), '--create', '--append', raises]);
  assert.match(readFileSync(join(workspace, 'a.ipynb'), 'utf8'), 'phase = 2');
  const { client } = await system.notebook();
  const queued = [raises, 'pass'].map((code) => client.execute(code, { stopOnError: false }).done);
  assert.is((await queued[1]!)['status'], 'ok');
});

withSystem(
  'the cells that the store lacked stop each client after a restart of the gateway',
  2,
  async (system) => {
    const { token } = await system.json<{ token: string }>('/nbos/tokens', {
      method: 'POST',
      body: '{"name":"ann"}',
    });
    const headers = { authorization: `token ${token}` };
    const made = await fetch(`${system.url}/api/kernels`, { method: 'POST', headers, body: '{}' });
    const { id } = (await made.json()) as { id: string };
    const open = () =>
      system.untilAvailable('a link', () => NotebookClient.open(system.url, token, id));
    const before = await open();
    await before.run('model = "untrained"');
    await untilSaved(system, id, 'model');
    const { host } = (await system.kernel(id)).replicas[0]!;
    const { pid } = (await system.status()).hosts.find((each) => each.id === host)!;
    await before.run('model = "trained"');
    system.kill(pid);
    before.close();
    await system.until('it waits', async () => (await system.kernel(id)).waitsForHost);
    assert.is((await system.nbos(['recover', id, '--from', 'store'])).status, 0);
    for (const metadata of [{ nbos: { guest: true } }, { cellId: 'a' }]) {
      await system.restartGateway();
      const after = await open();
      const { reply } = await after.run('print(model)', { metadata });
      assert.match(String(reply['evalue']), /server was lost.*changes of (cell \[2\]|the last)/s);
      assert.is((await after.run('print(model)', { metadata })).text, 'untrained\n');
      after.close();
    }
  },
  ['--split', '--restart-gateway', '--trust-users'],
);

withSystem("a hibernation keeps a library's submodule as it was", 1, async (system, workspace) => {
  writeIn(workspace, {
    'site-packages/tool/__init__.py': '',
    'site-packages/tool/ids.py': COUNTER,
  });
  const { id, client } = await system.notebook();
  await client.run(
    "import os, sys; sys.path.append(os.path.abspath('site-packages')); import tool",
  );
  await client.run('from tool.ids import new; new(); new()');
  assert.is((await system.nbos(['sleep', id])).stderr, '');
  assert.match((await client.run('print(new())')).text, /^3$/m);
});

testWithPart(
  test,
  missingKernel,
  'a failed probe keeps the process, and a crash stops',
  async () => {
    const home = mkdtempSync(join(tmpdir(), 'nbos-later-python-'));
    writeIn(home, { 'profile_default/startup/later.py': UNKNOWN_IMPORT_LOCK });
    const words = [...NO_POOL, '--hosts', '1', ...LONG_HOST_TIMEOUT];
    const system = await System.up(words, undefined, ['env', `IPYTHONDIR=${home}`]);
    try {
      const { id, client } = await system.notebook();
      const cause = /NotebookOS cannot follow imports on Python 3\./;
      await client.run('kept = 7');
      assert.match((await system.nbos(['sleep', id])).stderr, cause);
      await system.crashKernel(id);
      const { reply } = await client.run('print(kept)');
      assert.is(reply['ename'], 'StateChanged');
      assert.match(String(reply['evalue']), cause);
      assert.match((await client.run('print(kept)')).text, /^7$/m);
    } finally {
      await system.stop();
      rmSync(home, { recursive: true, force: true });
    }
  },
);

withSystem(
  'the pins of a lost server do not keep the notebook awake',
  4,
  async (system) => {
    const { id, client } = await system.notebook();
    await client.run('g = (n for n in range(3)); x = 41');
    const { replicas, executor } = await system.until('all replicas are ready', async () => {
      const kernel = await system.kernel(id);
      return kernel.replicas.filter(({ process }) => process === 'ready').length === 3 && kernel;
    });
    assert.is((await system.kernel(id)).saving?.state, 'pinned');
    const { host, pid } = replicas.find((each) => each.id === executor)!;
    system.kill((await system.status()).hosts.find((each) => each.id === host)!.pid);
    system.kill(pid);
    const { pinned, saving } = await system.until('the replica is replaced', async () => {
      const kernel = await system.kernel(id);
      return kernel.replicas.every((each) => each.host !== host) && kernel;
    });
    assert.equal([pinned, saving?.state === 'pinned'], [[], false]);
    assert.is((await system.nbos(['sleep', id])).stderr, '');
    const { text } = await client.run('print(x + 1)');
    assert.match(text, /server was lost\. `g` could not be saved/);
    assert.match(text, /^42$/m);
  },
  ['--split'],
);

withSystem('exit handlers run only when the user ends the kernel', 3, async (system, workspace) => {
  const scratch = `import atexit, os
def mark(name): open(f'{name}-{os.getpid()}', 'w').close()
class Folder:
    def __del__(self, mark=mark): mark('finalizer')
folder = Folder()
atexit.register(mark, 'handler')`;
  const { id, client } = await system.notebook();
  const hasRun = (pid: string): boolean =>
    ['handler', 'finalizer'].some((name) => existsSync(join(workspace, `${name}-${pid.trim()}`)));
  const first = (await client.run(`${scratch}\n${PID}`)).text;
  assert.is((await system.nbos(['sleep', '--force', id])).stderr, '');
  assert.not.ok(hasRun(first));

  await client.run(scratch);
  const second = (await client.run(PID)).text;
  await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
  await system.until('the handler has run', async () => hasRun(second));
});

test.run();
