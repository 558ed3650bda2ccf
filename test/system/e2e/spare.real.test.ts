// time-limit: 900 s
import { mkdirSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DiskFullOverflowFile } from '../../../live/agent/raft/disk-full-overflow-file.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import {
  fill,
  freeMbOf,
  MB,
  missingCgroup,
  onSmallMachine,
  oomScoreOf,
  type SmallMachine,
} from './small-machine.ts';
import { isAlive, type System } from './system.ts';

/** Saving and verifying take only spare disk and memory, and never cost a kernel. */

/** A library that, like FAISS, copies its native memory twice to pickle it. */
const INDEX_LIBRARY = `import ctypes, time
class Index:
    def __init__(self, mb):
        self.this = ctypes.create_string_buffer(mb << 20)
        ctypes.memset(self.this, 7, mb << 20)
    def __getstate__(self):
        if len(self.this) > 9 << 20 and not hasattr(Index, 'is_quick'): time.sleep(3)
        return {'this': bytes(bytearray(self.this))}
    def __setstate__(self, state): self.this = ctypes.create_string_buffer(state['this'])
`;

async function open(system: System, env = {}) {
  const { id, client } = await system.notebook({ KERNEL_GPUS: '0', ...env });
  const run = async (code: string): Promise<string> => {
    const { text, reply } = await client.run(code, { metadata: { cellId: 'a' } });
    return reply['status'] === 'ok' ? text.trim() : `${reply['ename']}: ${reply['evalue']}`;
  };
  const until = (saving: RegExp) =>
    system.untilAvailable(String(saving), async () => {
      const { state, reason } = (await system.kernel(id)).saving ?? {};
      assert.match(`${state}: ${reason}`, saving, `${state}: ${reason}`);
      return true;
    });
  const pid = Number(await run('import nbos, os, numpy as np; print(os.getpid())'));
  const crash = async (): Promise<void> => {
    system.kill(pid);
    const pidNow = async () => (await system.kernel(id)).replicas[0]!.pid;
    await system.until('a new process', async () => ![0, pid].includes(await pidNow()));
  };
  return { id, pid, run, until, crash };
}

function scenario(what: string, diskMb: number, body: (machine: SmallMachine) => Promise<void>) {
  testWithPart(test, missingKernel || missingCgroup, what, () =>
    onSmallMachine({ diskMb, words: ['--trust-users'] }, body),
  );
}

ownCache();

scenario('a full disk ends no process, and saving resumes', 100, async ({ system, disk }) => {
  const ann = await open(system);
  const bob = await open(system);
  const reserve = join(system.data, 'hosts/h1/ballast');
  const overflow = join(system.data, 'hosts/h1/log/overflow');
  const checkpoint = join(disk, 'checkpoint');
  await system.untilAvailable(
    'the reserve is full',
    async () => statSync(overflow).size >= 2.5 * MB,
  );
  const train = `weights = np.arange(1e5); open('${checkpoint}', 'wb').write(bytes(200 << 20))`;
  assert.match(await ann.run(train), 'No space left');
  await ann.until(/^not-saved: too little disk space is free to save `weights`$/);
  for (let n = 0; n < 10; n++)
    assert.is(await bob.run(`n = '${n}' * 2000; print(os.getpid())`), `${bob.pid}`);
  fill(checkpoint);
  const added = await system.nbos(['users', 'add', 'cy']);
  assert.is(added.status, 0, added.stderr);
  assert.match(await ann.run(`os.remove('${checkpoint}'); print(os.getpid())`), `${ann.pid}`);
  await ann.until(/^verifying/);

  // A program that goes on writing takes all space that the reserve releases.
  truncateSync(reserve, 0);
  fill(checkpoint);
  for (let n = 0; n < 20; n++) {
    assert.is(await bob.run(`n = '${n}' * 2000; print(os.getpid())`), `${bob.pid}`);
    fill(checkpoint);
  }
  rmSync(checkpoint);
  await system.until('LevelDB has all writes', async () => {
    await bob.run('pass');
    return (await DiskFullOverflowFile.open(dirname(overflow))).operations.length === 0;
  });

  // Background work may delete a file, and so make room for a cell. The next cell then tries.
  let waiting: Promise<string> | undefined;
  await system.until('the log waits', async () => {
    if (system.output.includes('cells wait for room')) return true;
    if (waiting !== undefined) return false;
    truncateSync(reserve, 0);
    truncateSync(overflow, 0);
    fill(checkpoint);
    waiting = bob.run(`print(os.getpid()) # ${'more than a page '.repeat(500)}`).then((text) => {
      assert.match(text, `${bob.pid}`);
      waiting = undefined;
      return text;
    });
    return false;
  });
  rmSync(checkpoint);
  assert.match(await waiting!, `${bob.pid}`);
  await ann.crash();
  assert.match(await ann.run('print(weights[-1])'), /99999.0$/);
});

scenario('a save leaves users their disk, and zeros take none', 200, async ({ system, disk }) => {
  const { run, until, crash } = await open(system);
  await run('features = np.arange(1e5)');
  await run('%keep earlier');
  let shown = await run('features, small = np.arange(2.4e7), np.arange(1e5)');
  await until(/^not-saved: .* `features`$/);
  shown += await run("replay = np.zeros(270 << 20, 'uint8'); replay[9 << 20:17 << 20] = 7");
  await system.until(
    'it is saved',
    async () => (await system.status()).kernels[0]!.stateBytes > 270 * MB,
  );
  shown += await run('pass');
  assert.is(shown.match(/too little disk space is free to save `features`/g)?.length, 1);
  assert.match(await run('nbos.save(); nbos.save()'), /^NotebookOS: .* left out `features`.*$/);
  await crash();
  const cell = 'print(int(replay.sum()) >> 20, replay.argmax() >> 20, small[-1])';
  assert.match(await run(cell), /^StateChanged: .*SIGKILL.*`features`.*too little disk/s);
  assert.match(await run(cell), /56 9 99999.0$/m);
  assert.ok(freeMbOf(disk) > 170, `${freeMbOf(disk)} MB are free`);
  await run('%undo earlier');
  assert.match(await run('print(len(features))'), /100000$/);
});

scenario(
  "a library's pickling waits for room for its copies",
  0,
  async ({ system, memory, disk }) => {
    const packages = join(disk, 'site-packages');
    mkdirSync(packages);
    writeFileSync(join(packages, 'vectors.py'), INDEX_LIBRARY);
    const { run, until, pid } = await open(system);
    memory.limit(memory.usedMb() + 300);
    await run(`import sys; sys.path.append('${packages}'); import vectors
vectors.Index.is_quick = True
large, small = vectors.Index(120), vectors.Index(2)`);
    await until(/^not-saved: too little memory is free to save `large`$/);
    memory.limit(3_000);
    await until(/^caveats: large: /);
    assert.equal([await run('print(os.getpid())'), memory.kills()], [`${pid}`, 0]);
    await run('del large, vectors.Index.is_quick; slow = vectors.Index(10); nbos.save()');
    assert.is(
      await run("print(nbos.status()['unreplicated'])"),
      '{}',
      'a library may take seconds',
    );
  },
);

scenario(
  'a verification waits for memory, and gives it back',
  0,
  async ({ system, memory, disk }) => {
    const { run, until, pid } = await open(system);
    const hold = join(disk, 'hold');
    writeFileSync(hold, '');
    await run(`class Slow:
    def __setstate__(self, state):
        import os, time
        while os.path.exists('${hold}'): time.sleep(0.05)
        vars(self).update(state)
slow = Slow(); slow.data = np.full(400 << 20, 0, 'uint8')`);
    await until(/^verifying: the variables are written/);
    const usedMb = memory.usedMb();
    memory.limit(usedMb + 50);
    await run('nbos.verify()');
    await until(/^verifying: .* when memory is free/);
    assert.not.ok(memory.hasVerifyingProcess());

    memory.limit(usedMb + 400);
    await system.until('it begins', async () => memory.hasVerifyingProcess());
    await system.until('the large kernel ranks behind it', async () => oomScoreOf(pid) === 0);
    memory.limit(memory.usedMb() + 50);
    await system.until(
      'it ends',
      async () => !memory.hasVerifyingProcess() && oomScoreOf(pid) >= 500,
    );

    memory.limit(3_000);
    rmSync(hold);
    await run('nbos.verify()');
    await until(/^saved/);
    assert.is(memory.kills(), 0);
  },
);

scenario('a last save before a shutdown or a stop takes the disk', 120, async ({ system }) => {
  const content = { nbformat: 4, nbformat_minor: 5, metadata: {}, cells: [] };
  const body = JSON.stringify({ type: 'notebook', content });
  await system.json('/api/contents/a.ipynb', { method: 'PUT', body });
  const first = await open(system, { JPY_SESSION_NAME: 'a.ipynb' });
  await first.run('x = np.arange(1e7)');
  await first.until(/^not-saved/);
  await system.json(`/api/kernels/${first.id}`, { method: 'DELETE' });
  await system.until('its process has ended', async () => !isAlive(first.pid));
  const second = await open(system, { JPY_SESSION_NAME: 'a.ipynb' });
  await second.run('%undo shutdown-1');
  assert.match(await second.run('y = np.ones(1 << 19); print(x[-1])'), '9999999.0');
  await second.until(/^not-saved: .*`y`$/);
  await second.run('nbos.save()');
  await second.until(/^verifying/);
  await second.run('y *= 2');
  await second.until(/^not-saved/);
  await system.again([]);
  const client = await system.untilAvailable('it is back', () => system.client(second.id));
  assert.match((await client.run('print(y.sum())')).text, '1048576.0');
});

scenario('a large list that is saved is checked without a copy', 0, async ({ system, memory }) => {
  const { run, until } = await open(system);
  await run("texts = [f'{n:0999}' for n in range(60_000)]");
  await system.until(
    'it is saved',
    async () => (await system.status()).kernels[0]!.stateBytes > MB,
  );
  memory.limit(memory.usedMb() + 80);
  assert.is(await run('lr = 0.01; nbos.save()'), '');
  await until(/^verifying/);
});

test.run();
