import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { nextEpoch, runCell } from './driver.ts';
import { LARGE } from './fake-python.ts';
import { Host, META, World } from './world.ts';

const ONE_REPLICA = { ...META, replicas: 1 };

/** A kernel whose only replica has a variable in a blob file. */
async function kernelWithFile(seed: number) {
  const world = new World({ seed, hosts: 1 });
  const source = world.hosts[0]!;
  source.meta = ONE_REPLICA;
  await Promise.all([source.start(), world.run(1_000)]);
  await runCell(world, 0, `large=${LARGE}`, 1);
  assert.is(source.blobs.size, 1);
  return { world, source };
}

/** A migration's target that votes already, and whose process has not started yet. */
async function addSlowTarget(world: World, source: Host): Promise<Host> {
  const target = new Host(world, 'h2', 2);
  target.meta = ONE_REPLICA;
  target.pythonOf = { ...target.pythonOf, startMs: 25_000 };
  world.hosts.push(target);
  await Promise.all([target.start(true, [{ member: 1, host: 'h1' }]), world.run(5)]);
  const added = source.replica!.changeMembers({ member: 2, host: 'h2' }, undefined);
  await Promise.all([added, world.run(1_000)]);
  assert.is(target.blobs.size, 0);
  return target;
}

/** Asks all hosts until one has removed the member, and returns its name. */
async function remove(world: World, member: number): Promise<string> {
  let remover = '';
  const ask = (host: Host): unknown =>
    host.replica?.changeMembers(undefined, member).then(
      () => (remover ||= host.name),
      () => world.after(1, () => remover || ask(host)),
    );
  world.hosts.forEach(ask);
  await world.run(10_000, () => remover !== '');
  return remover;
}

test('the source of an interrupted migration leaves only once the target has its files', async () => {
  const removers = new Set<string>();
  for (let seed = 1; seed <= 6; seed++) {
    const { world, source } = await kernelWithFile(seed);
    const target = await addSlowTarget(world, source);
    for (const host of world.hosts) host.kill();
    await Promise.all([source.restart(), target.restart(), world.run(5)]);
    removers.add(await remove(world, source.member));
    assert.equal(target.blobs, source.blobs, `seed ${seed}`);
    await world.close();
  }
  assert.equal([...removers].sort(), ['h1', 'h2']);
});

test('a target that has failed is removed without a copy', async () => {
  const { world, source } = await kernelWithFile(1);
  const target = await addSlowTarget(world, source);
  target.kill();
  assert.is(await remove(world, target.member), 'h1');
  assert.is((await runCell(world, 1, 'x=1', 1))?.type, 'end');
  await world.close();
});

test('a kernel whose files are missing says so, and retries ever less often', async () => {
  const { world, source } = await kernelWithFile(1);
  source.kill();
  source.blobs.clear();
  await Promise.all([source.restart(), world.run(60_000)]);
  assert.match(source.replica!.position().startFailure ?? '', /no host has .*restart the kernel/);
  assert.ok(world.warnings.length < 20, world.warnings.join('\n'));
  await Promise.all([
    source.replica!.propose([{ v: 1, type: 'reset', epoch: nextEpoch() }]),
    world.run(999),
  ]);
  const { process, startFailure } = source.replica!.position();
  assert.equal([process, startFailure], ['ready', undefined]);
  await world.close();
});

test.run();
