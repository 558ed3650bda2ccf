// time-limit: 300 s
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import {
  CONTAINER_LABELS,
  KERNEL_ARGV,
} from '../../../../live/agent/container/container-constants.ts';
import type { PrewarmOptions } from '../../../../live/agent/kernel/runtime.ts';
import { PROJECT_ROOT, testWithPart } from '../../../support/skip.ts';
import { checkAgentLoss, importOf } from '../kernel/agent-loss.ts';
import {
  containerIn,
  containerKernel,
  containersLeft,
  engineOf,
  factoryOf,
  MISSING,
  MISSING_OWN,
  ownMachine,
  stopEngine,
  untilSo,
  workspaceFolder,
} from './container-kit.ts';

const KIT = JSON.stringify(join(PROJECT_ROOT, 'test/live/agent/container/container-kit.ts'));
const OTHER_USER = 1234;
const root = mkdtempSync(join(tmpdir(), 'nbc-'));

function pooledOptions(name: string): PrewarmOptions {
  return {
    pooled: name,
    spec: 'python3',
    language: 'python',
    argv: KERNEL_ARGV,
    hashSeed: 7,
    user: { userId: 'test' },
    directory: join(root, name),
    niced: true,
    orphanMs: 15_000,
  };
}

function containerTest(name: string, body: () => Promise<void>): void {
  testWithPart(test, MISSING, name, async () => {
    await body();
    assert.equal(await containersLeft(), []);
  });
}

async function codeOf(failing: Promise<unknown>): Promise<string> {
  const outcome = await failing.catch((error: NbosError) => error);
  return (outcome as Partial<NbosError>).code ?? 'nothing failed';
}

containerTest(
  'a prewarmed container stays paused until a kernel takes it, and then runs cells',
  async () => {
    const factory = await factoryOf();
    const pooled = await factory.startPooled(pooledOptions('a'));
    const container = await containerIn(join(root, 'a'));
    await untilSo('paused', async () => (await container.inspect()).State.Paused);
    const kernel = await containerKernel({ pooled });
    try {
      await kernel.runtime.start();
      await kernel.run('print(6 * 7)');
      assert.is(kernel.printed(), '42\n');
      assert.is((await container.inspect()).State.Running, true, 'it is another one');
    } finally {
      await kernel.stop();
    }
  },
);

containerTest(
  'a container resolves its host name, and errors at a limit name the option to raise',
  async () => {
    const limits = { cpus: 1, memoryMb: 300, pids: 60, shmMb: 0 };
    const kernel = await containerKernel({ host: { limits } });
    try {
      await kernel.runtime.start();
      await kernel.run('import os, socket; print(socket.gethostbyname(socket.getfqdn())); 1 / 0');
      assert.is(kernel.printed(), '127.0.0.1\n');
      await kernel.run(`file = os.open('/dev/shm/batch', os.O_CREAT | os.O_WRONLY)
while True: os.write(file, bytes(1 << 20))`);
      assert.match(kernel.printed(), /150 MB.*--shm-mb/);
      await kernel.run(`def crowd():
  import threading
  done = threading.Event()
  try:
    for _ in range(70): threading.Thread(target=done.wait).start()
  finally: done.set()
crowd()`);
      assert.match(kernel.printed(), /limit of 60 .*--pids/);
    } finally {
      await kernel.stop();
    }
  },
);

containerTest(
  'a prewarmed container is removed when it is stopped or does not fit the kernel',
  async () => {
    const factory = await factoryOf();
    const pooled = await factory.startPooled(pooledOptions('b'));
    await pooled.stop();
    assert.equal(await containersLeft(), []);
    const misfit = await factory.startPooled(pooledOptions('c'));
    const kernel = await containerKernel({ pooled: misfit, meta: { hashSeed: 8 } });
    try {
      await kernel.runtime.start();
      await untilSo('the misfit is gone', async () => (await containersLeft()).length === 1);
    } finally {
      await kernel.stop();
    }
  },
);

containerTest(
  'a prewarmed container that is removed externally is reported, and its folders deleted',
  async () => {
    const factory = await factoryOf();
    let exit = '';
    await factory.startPooled({ ...pooledOptions('d'), onDeath: (how) => (exit = how) });
    const container = await containerIn(join(root, 'd'));
    await untilSo('paused', async () => (await container.inspect()).State.Paused);
    await container.remove({ force: true });
    await untilSo('told', () => exit !== '');
    assert.match(exit, /removed from outside/);
    await untilSo('folders are gone', () => !readdirSync(root).includes('d'));
    await untilSo('state is gone', () => readdirSync(join(root, '.state')).length === 0);
  },
);

testWithPart(
  test,
  MISSING,
  'a prewarmed container that is still starting can be ended',
  async () => {
    const stop = new AbortController();
    const argv = ['python3', '-c', 'import time; time.sleep(600)'];
    const options = { ...pooledOptions('never'), argv, signal: stop.signal };
    const failure = (await factoryOf()).startPooled(options).then(() => 'it started', String);
    await untilSo('its container exists', async () => (await containersLeft()).length === 1);
    stop.abort();
    assert.match(await failure, /stopped while it started|ended by NotebookOS/);
    assert.equal(await containersLeft(), []);
  },
);

testWithPart(test, MISSING, 'a container that is being created ends with its agent', async () => {
  const factory = await factoryOf();
  const { docker } = await engineOf();
  const events = await docker.getEvents({ filters: { event: ['create'] } });
  const failure = factory.startPooled(pooledOptions('late')).then(() => 'it started', String);
  await once(events, 'data');
  (events as Readable).destroy();
  await factory.close();
  assert.equal(await containersLeft(), []);
  assert.match(await failure, /ended by NotebookOS/);
});

containerTest(
  'endLeftovers removes old containers of this agent, and not those of other hosts',
  async () => {
    const factory = await factoryOf();
    const data = mkdtempSync(join(tmpdir(), 'nbd-'));
    const other = await factoryOf({ host: 'h2', data });
    await factory.startPooled(pooledOptions('e'));
    const stays = await other.startPooled(pooledOptions('f'));
    try {
      const ended = await (await factoryOf()).endLeftovers(root);
      assert.is(ended.length, 1);
      assert.equal((await containersLeft()).length, 1);
      const labels = (await (await containerIn(join(root, 'f'))).inspect()).Config.Labels;
      assert.is(labels[CONTAINER_LABELS.host], 'h2');
      assert.equal(readdirSync(join(data, 'processes')).length, 1);
    } finally {
      await stays.stop();
    }
    assert.equal(readdirSync(join(data, 'processes')), []);
    rmSync(data, { recursive: true });
    mkdirSync(join(root, 'g'));
    await factory.endLeftovers(root);
    assert.not(readdirSync(root).includes('g'));
  },
);

for (const hasPeers of [false, true])
  testWithPart(
    test,
    MISSING,
    `a cell ${hasPeers ? 'pauses' : 'runs'} while its agent stalls, and ends with it`,
    async () => {
      await checkAgentLoss(
        `await ${importOf('../container/container-kit')}.containerKernel({ options })`,
        hasPeers,
        async (_, directory) => (await (await containerIn(directory)).inspect()).State.Paused,
        { ...process.env, NBOS_TEST_ENGINE: (await engineOf()).engine },
      );
      await (await factoryOf()).endLeftovers(root);
    },
  );

containerTest('a container cannot see keys in a data directory inside the workspace', async () => {
  const workspace = workspaceFolder();
  const hidden = join(workspace, '.data');
  mkdirSync(join(hidden, 'hosts', 'h1'), { recursive: true });
  writeFileSync(join(hidden, 'key'), 'secret', { mode: 0o644 });
  const host = { workspace, hidden: [hidden], data: join(hidden, 'hosts', 'h1') };
  const kernel = await containerKernel({ host });
  try {
    await kernel.runtime.start();
    await kernel.run(`import os; print(os.path.exists(${JSON.stringify(join(hidden, 'key'))}))`);
    assert.is(kernel.printed(), 'False\n');
    const { delta } = await kernel.run("blob = b'x' * 300_000");
    assert.ok(delta!.units.some(({ names }) => names.includes('blob')));
  } finally {
    await kernel.stop();
  }
});

containerTest('an agent that is not root has kernels of its own user', async () => {
  const { engine } = await engineOf();
  const program =
    `const { containerKernel } = await import(${KIT});` +
    'const kernel = await containerKernel();' +
    'try { await kernel.runtime.start(); ' +
    "await kernel.run('import os; print(os.getuid())'); console.log(kernel.printed()); }" +
    'finally { await kernel.stop(); }';
  // As a member of the group that may use the engine.
  const { gid } = statSync(engine.replace('unix://', ''));
  const argv = ['--input-type=module', '-e', program];
  const env = { PATH: process.env['PATH'], HOME: root, NBOS_TEST_ENGINE: engine };
  const agent = spawnSync(process.execPath, argv, {
    cwd: PROJECT_ROOT,
    env,
    uid: OTHER_USER,
    gid,
    encoding: 'utf8',
    timeout: 60_000,
  });
  assert.is(agent.stdout.trim(), `${OTHER_USER}`, agent.stderr);
});

containerTest(
  'a missing engine, a missing image and bad container options fail with their error codes',
  async () => {
    assert.is(await codeOf(factoryOf({ engine: 'unix:///nowhere/docker.sock' })), 'engine-absent');
    assert.is(await codeOf(factoryOf({ engine: 'docker.sock' })), 'usage');
    assert.is(await codeOf(factoryOf({ image: 'notebookos/none:1' })), 'image-missing');
    assert.is(await codeOf(factoryOf({ user: '0:0' })), 'usage');
    const registry = '127.0.0.1:1/nobody/has:this';
    const failure = await factoryOf({ image: registry }).catch((error: NbosError) => error);
    assert.is((failure as NbosError).code, 'image-missing');
    assert.match((failure as NbosError).message, /pull of 127\.0\.0\.1:1.*refused/);
    const kernel = await containerKernel({ meta: { argv: ['no-such-program'] } });
    const started = await kernel.runtime.start().catch((error: NbosError) => error);
    assert.is((started as NbosError).code, 'kernel-failed');
    assert.match((started as NbosError).message, /127.*no-such-program/);
    await kernel.stop();
    process.seteuid!(65_534);
    try {
      assert.is(await codeOf(factoryOf({ user: '' })), 'engine-denied');
    } finally {
      process.seteuid!(0);
    }
  },
);

/** Last, for the engine of these tests does not come back. */
testWithPart(
  test,
  MISSING_OWN,
  'kernels end with an error when their Docker engine disappears',
  async () => {
    const kernel = await containerKernel();
    try {
      await kernel.runtime.start();
      const cell = kernel.run("import time\nprint('on')\ntime.sleep(60)");
      const outcome = cell.catch((error: { code: string }) => error.code);
      await kernel.until(({ type }) => type === 'stream');
      ownMachine()!.kill();
      assert.is(await outcome, 'kernel-died');
      assert.match(kernel.exit, /ended with its container engine|its container was removed|137/);
      assert.is(await codeOf(factoryOf()), 'engine-absent');
    } finally {
      const before = performance.now();
      await kernel.stop();
      assert.ok(performance.now() - before < 30_000, 'a stop waits for no engine');
    }
  },
);

test.after(() => {
  rmSync(root, { recursive: true, force: true });
  stopEngine();
});
test.run();
