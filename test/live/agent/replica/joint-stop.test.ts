import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPLICA_LIMITS } from '../../../../live/agent/replica/options.ts';
import { decisionOf, runCell, started } from './driver.ts';
import type { Host, World } from './world.ts';

/** The first host runs a cell that needs 14 s to end after an interrupt, and has earned 15 s. */
async function training(): Promise<[World, Host, Host, Host]> {
  const world = await started({ limits: { ...REPLICA_LIMITS, saveShare: 1 } });
  await runCell(world, 0, 'steps=7;train;sleep 14000', 1, 10_000);
  return [world, ...(world.hosts as [Host, Host, Host])];
}

function stop(host: Host): void {
  void host.replica!.saveLast!().then(() => host.kill());
}

test('when all hosts stop, standbys wait for a cell that is slow to end', async () => {
  const [world] = await training();
  world.hosts.forEach(stop);
  assert.ok(await world.run(20_000, () => world.hosts.every(({ up }) => !up)));
  assert.is(decisionOf(world, 0)?.type, 'end');
  await world.close();
});

test("a standby that stops alone does not wait for the executor's cell", async () => {
  const [world, executor, standby] = await training();
  stop(standby);
  await world.run(1_000);
  assert.not(executor.replica!.mustSaveNow);
  assert.ok(await world.run(10_000, () => !standby.up));
  assert.is(executor.python!.interrupted, 0);
  await world.close();
});

test('the executor knows when the last of its standbys stops', async () => {
  const [world, executor, first, second] = await training();
  stop(first);
  await world.run(20_000, () => !first.up);
  stop(second);
  assert.ok(await world.run(5_000, () => executor.replica!.mustSaveNow === true));
  assert.not(second.replica!.mustSaveNow);
  await world.close();
});

test.run();
