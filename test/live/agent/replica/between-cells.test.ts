import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelReplica } from '../../../../live/agent/replica/replica.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { notices, runCell, started } from './driver.ts';
import { LARGE, unitOf } from './fake-python.ts';
import type { World } from './world.ts';

let world: World;
test.before.each(async () => {
  world = await started();
  await runCell(world, 0, 'x=1', 1);
});
test.after.each(() => world.close());

const executor = () => world.hosts[0]!;
const values = () => world.hosts.map(({ python }) => python!.vars.get('x'));

/** The code of the refusal, '' for none. */
async function rest(force: boolean): Promise<string> {
  const refusal = executor()
    .replica!.rest(force)
    .then(
      () => '',
      ({ code }) => code,
    );
  await world.run(30_000);
  return refusal;
}

test('a change that found no majority is sent again', async () => {
  world.partition('h1');
  executor().python!.vars.set('x', LARGE);
  await world.run(20_000);
  world.heal();
  await world.run(60_000);
  assert.equal(values(), [LARGE, LARGE, LARGE]);
});

test('the only process with a change ends for sleep only by force', async () => {
  world.partition('h1');
  executor().python!.vars.set('x', LARGE);
  await world.run(3_000);
  assert.is(await rest(false), 'peer-unreachable');
  assert.is(executor().replica!.position().process, 'ready');
  assert.is(await rest(true), '');
  assert.is(executor().replica!.position().process, 'resting');
});

test('a last check that finds what cannot be saved keeps the process', async () => {
  await world.run(3_000);
  const python = executor().python!;
  python.collect = async () => ({
    ...python.delta(),
    unreplicated: [{ name: 'f', reason: 'a lock' }],
  });
  assert.is(await rest(false), 'change-refused');
  assert.is(executor().replica!.position().process, 'ready');
});

test('rest keeps the process if its last check finds a pin above keepLevel', async () => {
  await world.run(3_000);
  const python = executor().python!;
  const pins = { pinned: ['model.py has changed'], pinKinds: ['changed'] };
  python.collect = async () => ({ ...python.delta(), ...pins });
  const restAt = async (keepLevel: number) => {
    const answer = executor().replica!.rest(false, keepLevel);
    await world.run(30_000);
    return [(await answer)?.pinKinds, executor().replica!.position().process];
  };
  assert.equal(await restAt(1), [['changed'], 'ready']);
  assert.equal(await restAt(2), [undefined, 'resting']);
});

test('a slow last check does not end a cell that has started meanwhile', async () => {
  await world.run(3_000);
  executor().python!.collect = () => new Promise((done) => world.after(35_000, () => done(null)));
  const refusal = executor()
    .replica!.rest(true)
    .catch(({ code }) => code);
  assert.is((await runCell(world, 1, 'sleep 100', 1, 60_000))?.type, 'end');
  assert.is(await refusal, 'change-refused');
});

test("a widget's callback changes a variable long after the last cell", async () => {
  await world.run(60_000);
  executor().replica!.toKernel('shell', buildMessage({ header: newHeader('comm_msg', 's') }));
  executor().python!.vars.set('x', 2);
  await world.run(3_000);
  assert.equal(values(), [2, 2, 2]);
});

test('files of a change stay while the change is on its way', async () => {
  const { python, blobs, replica } = executor();
  const { hash } = unitOf('x', 1, String(LARGE)).skeleton;
  world.partition('h1');
  python!.vars.set('x', LARGE);
  await world.run(3_000);
  blobs.add(hash).add('of nobody');
  // Compaction has old files removed.
  (replica as KernelReplica).snapshot();
  await world.run(1_000);
  assert.equal([...blobs], [hash]);
});

test('the gateway hears of a pin that a replica has had before', async () => {
  await runCell(world, 1, 'thread', 1);
  await runCell(world, 2, 'print', 2);
  await runCell(world, 3, 'thread', 1);
  await world.run(1_000);
  assert.equal(notices(world, 'kernel-state').at(-1)![1].pinned, ['a thread']);
});

test('recording beside a busy thread takes at most 2 % of a core', async () => {
  await runCell(world, 1, 'thread', 1);
  let spentMs = 0;
  const lastCollect = { cpuMs: 400, isQuiet: false };
  Object.assign(executor().python!, { lastCollect }).collect = async () => {
    spentMs += lastCollect.cpuMs;
    return null;
  };
  await world.run(100_000);
  assert.is(spentMs, 2_000);
});

test.run();
