import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPLICA_LIMITS } from '../../../../live/agent/replica/options.ts';
import { unsavedCellsText } from '../../../../live/protocol/log/reasons-to-keep-process.ts';
import { decisionOf, nextEpoch, notices, runCell, sound, started } from './driver.ts';
import { HUGE } from './fake-python.ts';
import { startOf, type World } from './world.ts';

const COPY_MS = 4_000;

async function withSlowNetwork(limits = {}): Promise<World> {
  const world = await started({
    limits: { saveWithCellMs: REPLICA_LIMITS.saveWithCellMs, ...limits },
  });
  world.host('h1').copyMs = COPY_MS;
  return world;
}

const lagOn = (world: World, host: string): string =>
  unsavedCellsText(world.host(host).replica!.report());
const variablesOn = (world: World, host: string) =>
  Object.fromEntries(world.host(host).python!.vars);

test('cells reply while large state is copied, and the saved state stays that of one cell', async () => {
  const world = await withSlowNetwork();
  await runCell(world, 0, 'x=1', 1);
  for (const [at, code] of [`x=2; table=${HUGE}`, 'x=3'].entries())
    assert.is((await runCell(world, at + 1, code, 1, 500))?.type, 'end');
  await world.run(1_000);
  assert.equal([lagOn(world, 'h2'), variablesOn(world, 'h2')], ['cells 2 to 3', { x: 1 }]);
  assert.is(lagOn(world, 'h1'), 'cells 2 to 3');
  await world.run(2 * COPY_MS);
  assert.equal([lagOn(world, 'h2'), variablesOn(world, 'h2')], ['', { x: 3, table: HUGE }]);
  await sound(world);
});

test('a crash during the copy names the lost cell', async () => {
  const world = await withSlowNetwork();
  await runCell(world, 0, 'x=1', 1);
  await runCell(world, 1, `x=2; table=${HUGE}`, 1);
  await world.run(100);
  world.host('h1').python!.die('signal 9');
  await world.run(2 * COPY_MS);
  assert.match(world.host('h1').replica!.report().unloaded!, 'the changes of cell 2');
  assert.equal(variablesOn(world, 'h1'), { x: 1 });
});

test('with saveWithCellMs=0, a reply means that other hosts have the variables', async () => {
  const world = await withSlowNetwork({ saveWithCellMs: 0 });
  assert.is(await runCell(world, 0, `table=${HUGE}`, 1, COPY_MS / 2), undefined);
});

test('a standby without spare memory loads the variables only for a cell', async () => {
  const world = await started();
  world.host('h2').ram.availableMb = 1_200;
  await runCell(world, 0, `table=${HUGE}`, 1);
  await world.run(2_000);
  assert.equal([variablesOn(world, 'h2'), variablesOn(world, 'h3')], [{}, { table: HUGE }]);
  await runCell(world, 1, 'x=1', 2);
  assert.equal(variablesOn(world, 'h2'), { table: HUGE, x: 1 });
});

test('a standby without spare disk gives a cell back once, and then fetches for it', async () => {
  const world = await started();
  world.host('h2').lacksDisk = true;
  await runCell(world, 0, `table=${HUGE}`, 1);
  await world.run(2_000);
  assert.equal([world.host('h2').blobs.size, variablesOn(world, 'h3')], [0, { table: HUGE }]);
  const host = world.host('h2');
  host.isDiskFull = true;
  assert.is(await runCell(world, 1, 'x=1', 2), undefined);
  assert.ok(notices(world, 'yielded').length > 0);
  host.replica!.propose([startOf(1, 3, nextEpoch(), 2)]).catch(assert.unreachable);
  assert.ok(await world.run(5_000, () => host.replica!.position().loading === 'h2 is full'));
  host.isDiskFull = false;
  assert.ok(await world.run(10_000, () => decisionOf(world, 1)?.type === 'end'));
  assert.is(host.replica!.position().loading, undefined);
  assert.equal(variablesOn(world, 'h2'), { table: HUGE, x: 1 });
});

test('cells are answered while the other disks are full, and saving resumes', async () => {
  const world = await started();
  for (const host of ['h2', 'h3']) world.host(host).lacksDisk = true;
  await runCell(world, 0, `table=${HUGE}`, 1);
  await world.run(2 * REPLICA_LIMITS.maxLagMs);
  assert.is((await runCell(world, 1, 'x=1', 1, 5_000))?.type, 'end');
  await world.run(1_000);
  assert.is(lagOn(world, 'h2'), 'cells 1 to 2');
  world.host('h2').lacksDisk = false;
  await world.run(64 * REPLICA_LIMITS.collectEveryMs);
  assert.equal([lagOn(world, 'h2'), variablesOn(world, 'h2')], ['', { table: HUGE, x: 1 }]);
});

test.run();
