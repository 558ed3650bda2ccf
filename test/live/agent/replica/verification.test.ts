import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelRuntime } from '../../../../live/agent/kernel/runtime.ts';
import type { SavedStateReport } from '../../../../live/protocol/wire/messages.ts';
import { notices, runCell } from './driver.ts';
import { type FakePython, unitOf } from './fake-python.ts';
import { World, type WorldOptions } from './world.ts';

/** Every other process loads this value as 0. */
const LOSSY = 13;

let world: World;
/** all processes that were made, by host */
let made: Map<string, FakePython[]>;
let describes: (python: FakePython, ids: readonly string[]) => Promise<string>;

/** Gives a fake process the two requests of verification, and the pins that follow from them. */
function verifying(python: FakePython): FakePython {
  const differing = new Set<string>();
  let told = '';
  const delta = python.delta.bind(python);
  python.delta = () => {
    const pinned = [...differing].filter((name) => python.vars.get(name) === LOSSY);
    return { ...delta(), pinned, pinKinds: pinned.map(() => 'unverified') };
  };
  const requests: Partial<KernelRuntime> = {
    describe: (ids) => describes(python, ids),
    async compare(copies) {
      const values = Object.entries(JSON.parse(copies));
      for (const [id, value] of values) if (python.vars.get(id) !== value) differing.add(id);
      return Object.fromEntries(values.map(([id]) => [id, 'checked']));
    },
    async collect() {
      const found = python.delta();
      const isNew = found.units.length > 0 || String(found.pinned) !== told;
      told = String(found.pinned);
      return isNew ? found : null;
    },
  };
  return Object.assign(python, requests);
}

async function start(options: Partial<WorldOptions> = {}): Promise<void> {
  world = new World({ seed: 1, ...options });
  made = new Map(world.hosts.map(({ name }) => [name, []]));
  describes = async ({ vars }, ids) =>
    JSON.stringify(Object.fromEntries(ids.map((id) => [id, Number(vars.get(id)) % LOSSY])));
  for (const host of world.hosts)
    host.makePython = (python) => {
      made.get(host.name)!.push(python);
      return verifying(python);
    };
  await Promise.all([...world.hosts.map((host) => host.start()), world.run(3_000)]);
}

test.after.each(() => world.close());

const told = () => notices(world, 'kernel-state').at(-1)![1];
const executor = () => world.hosts[0]!.replica!;
const states = (host: string) => made.get(host)!.map(({ state }) => state);

async function flush(ms = 10_000): Promise<SavedStateReport | undefined> {
  let answer: SavedStateReport | undefined;
  void executor()
    .flush()
    .then((report) => {
      answer = report;
    });
  await world.run(ms, () => answer !== undefined);
  return answer;
}

async function refusalOfRest(force: boolean): Promise<string> {
  const refusal = executor()
    .rest(force)
    .then(
      () => '',
      ({ code }) => code,
    );
  await world.run(5_000);
  return refusal;
}

test('a standby verifies after the reply, and no further process starts', async () => {
  await start();
  await runCell(world, 0, 'x=1', 1);
  await world.run(100);
  assert.is(told().verification, 'pending');
  await world.run(3_000);
  assert.is(told().verification, 'passed');
  assert.equal(states('h1'), ['ready']);
});

test('verification waits for a thread that works, but not for one that sleeps', async () => {
  await start();
  const lastCollect = { cpuMs: 0, isQuiet: false };
  const python = Object.assign(made.get('h1')![0]!, { lastCollect });
  const { delta } = python;
  python.delta = () => ({ ...delta(), pinned: ['a thread'], pinKinds: ['activity'] });
  await runCell(world, 0, 'x=1', 1);
  await world.run(10_000);
  assert.is(told().verification, 'pending');
  lastCollect.isQuiet = true;
  await world.run(10_000);
  assert.is(told().verification, 'passed');
});

test('a setting is verified although it has no variable, and the input history is not', async () => {
  await start();
  const python = made.get('h1')![0]!;
  const [{ delta }, asked] = [python, [] as string[]];
  const units = ['ambient:history-0', 'ambient:library-values'].map((id) => {
    return { ...unitOf(id, 1, '1'), kind: 'ambient' as const, names: [] };
  });
  python.delta = () => ({ ...delta(), units: units.splice(0) });
  describes = async (_, ids) => {
    asked.push(...ids);
    return JSON.stringify(Object.fromEntries(ids.map((id) => [id, 1])));
  };
  await runCell(world, 0, 'print', 1);
  await world.run(3_000);
  assert.equal(asked, ['ambient:library-values']);
});

test('a standby that is stopped while it catches up still answers', async () => {
  await start();
  const standby = world.hosts[1]!.replica!;
  let isAnswered = false;
  void standby
    .describe({ kernel: standby.kernel, index: 999, ids: [], isUrgent: true })
    .then(() => {
      isAnswered = true;
    });
  world.hosts[1]!.replica = undefined;
  void standby.stop('leave');
  assert.ok(await world.run(10_000, () => isAnswered));
});

test('a mismatch is never reported as passed, and only force ends the process', async () => {
  await start();
  await runCell(world, 0, `x=${LOSSY}`, 1);
  await world.run(100);
  const from = notices(world, 'kernel-state').length;
  assert.is(await refusalOfRest(false), 'change-refused');
  const later = notices(world, 'kernel-state').slice(from);
  assert.equal([...new Set(later.map(([, { verification }]) => verification))], ['failed']);
  assert.is(await refusalOfRest(false), 'change-refused');
  assert.is(await refusalOfRest(true), '');
});

test('deleting the variable ends the failure', async () => {
  await start();
  await runCell(world, 0, `x=${LOSSY}`, 1);
  assert.is((await flush())?.verification, 'failed');
  await runCell(world, 1, 'del x', 1);
  assert.is((await flush())?.verification, 'passed');
});

test('a single replica starts a temporary process after idle time, or when asked', async () => {
  await start({ hosts: 1 });
  await runCell(world, 0, 'x=1', 1);
  await world.run(world.limits.verifyIdleMs - 5_000);
  assert.equal([told().verification, states('h1')], ['pending', ['ready']]);
  await world.run(10_000);
  assert.equal([told().verification, states('h1')], ['passed', ['ready', 'dead']]);
  await runCell(world, 1, `y=${LOSSY}`, 1);
  assert.equal((await flush())?.pinned, ['y']);
  await world.run(100);
  assert.equal(states('h1'), ['ready', 'dead', 'dead']);
});

test('a cell does not wait for a verification, which ends its temporary process', async () => {
  await start({ hosts: 1 });
  describes = () => new Promise(() => undefined);
  await runCell(world, 0, 'x=1', 1);
  await world.run(world.limits.verifyIdleMs + 5_000);
  assert.equal(states('h1'), ['ready', 'ready']);
  assert.is((await runCell(world, 1, 'sleep 200', 1, 1_000))?.type, 'end');
  assert.equal(states('h1'), ['ready', 'dead']);
});

test('on a new site, a pause of some minutes starts no second process', async () => {
  await start({ hosts: 1 });
  await runCell(world, 0, 'x=1', 1);
  await world.run(300_000);
  assert.equal([told().verification, states('h1')], ['pending', ['ready']]);
});

test('only a verification that somebody waits for may use the reserve of memory', async () => {
  await start({ hosts: 1, limits: { verifyIdleMs: 1_000 } });
  const { ram } = world.host('h1');
  ram.availableMb = 900;
  await runCell(world, 0, 'x=1', 1);
  await world.run(10_000);
  assert.equal([told().verificationLacksMemory, states('h1')], [true, ['ready']]);
  assert.is((await flush())?.verification, 'passed');

  ram.availableMb = 200;
  await runCell(world, 1, 'x=2', 1);
  assert.match((await flush())!.pinned[0]!, 'too little memory');
  assert.equal(states('h1'), ['ready', 'dead']);
  ram.availableMb = 2_000;
  await world.run(10_000);
  assert.equal([told().verification, told().pinned], ['passed', []]);
});

test('a temporary process ends when cells need its memory', async () => {
  await start({ hosts: 1, limits: { verifyIdleMs: 10_000 } });
  describes = () => new Promise(() => undefined);
  await runCell(world, 0, 'x=1', 1);
  await world.run(15_000);
  assert.equal(states('h1'), ['ready', 'ready']);
  world.host('h1').ram.availableMb = 900;
  await world.run(1_000);
  assert.equal([told().verificationLacksMemory, states('h1')], [true, ['ready', 'dead']]);
});

test('a temporary process that Linux kills is not restarted, and blames no variable', async () => {
  await start({ hosts: 1, limits: { verifyIdleMs: 10_000 } });
  describes = () => new Promise(() => undefined);
  await runCell(world, 0, 'x=1', 1);
  await world.run(15_000);
  made.get('h1')![1]!.die('exit code 137', true);
  await world.run(1_000);
  assert.equal([told().verification, told().verificationLacksMemory], ['pending', true]);
  assert.equal(
    states('h1').filter((state) => state !== 'dead'),
    ['ready'],
  );
});

test('a verification that times out pins the kernel until a later one passes', async () => {
  await start({ hosts: 1, limits: { verifyMs: 5_000, verifyIdleMs: 10_000 } });
  const working = describes;
  describes = () => new Promise(() => undefined);
  await runCell(world, 0, 'x=1', 1);
  const report = await flush();
  assert.equal([report?.verification, report?.pinKinds], ['failed', ['unverified']]);
  describes = working;
  await world.run(15_000);
  assert.equal([told().verification, told().pinned], ['passed', []]);
});

test('changes whose process died before they were compared do not count as verified', async () => {
  await start();
  await runCell(world, 0, 'x=1', 1);
  await world.run(100);
  made.get('h1')![0]!.die('signal 9');
  await world.run(5_000);
  assert.is(told().verification, 'skipped');
});

test.run();
