import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { Replica } from '../../../live/agent/ports.ts';
import type { AbortEntry } from '../../../live/log/entries.ts';
import { decisionOf, started } from './driver.ts';
import { startOf, submitOf, type World } from './world.ts';

const ABORT: AbortEntry = {
  v: 1,
  type: 'abort',
  cell: 0,
  attempt: 1,
  epoch: 1,
  reason: 'host-lost',
  message: '',
};
let world: World;
test.after.each(() => world.close());

/** Runs cell 0 on the leader, and offers it the START of cell 1. A commit takes 40 ms. */
async function offered(code = 'sleep 100', withinMs = 1_000): Promise<Replica> {
  world = await started({ delayMs: 20 });
  await world.run(1_000);
  const replica = world.hosts[0]!.replica!;
  void replica.propose([submitOf(0, code), submitOf(1, 'x=1'), startOf(0, 1, 1, 1)]);
  assert.ok(await world.run(5_000, () => world.witness.length === 1));
  replica.offerStart({ after: 1, withinMs, start: startOf(1, 2, 1, 1) });
  return replica;
}

async function cellsRun(): Promise<number> {
  await world.run(10_000);
  return world.witness.length;
}

test('the next cell runs without the gateway, but not before its START is committed', async () => {
  await offered();
  await world.run(120);
  assert.equal([decisionOf(world, 0), world.witness.length], [undefined, 1]);
  assert.is(await cellsRun(), 2);
});

test('an offer lapses when the cell fails', async () => {
  await offered('sleep 100;fail');
  assert.is(await cellsRun(), 1);
});

test('an offer lapses when the cell takes too long', async () => {
  await offered('sleep 100', 1);
  assert.is(await cellsRun(), 1);
});

test('an offer lapses when the cell is interrupted, even if it ends well', async () => {
  await (await offered()).interrupt();
  assert.is(await cellsRun(), 1);
});

test('an interrupt during the shared commit stops the next cell', async () => {
  const replica = await offered();
  await world.run(120);
  await replica.interrupt();
  await world.run(1_000);
  const decision = decisionOf(world, 1);
  assert.is(decision?.type === 'abort' && decision.entry.reason, 'interrupted');
});

test('the START does not follow an END that an uncommitted ABORT will beat', async () => {
  const replica = await offered();
  await world.run(90);
  void replica.propose([ABORT]);
  assert.is(await cellsRun(), 1);
  assert.is(decisionOf(world, 0)?.type, 'abort');
});

test('an executor that loses its leadership retries the END without the START', async () => {
  await offered();
  world.partition('h1');
  for (const { replica } of world.hosts.slice(1)) replica!.hostGone('h1');
  await world.run(2_000);
  world.heal();
  assert.is(await cellsRun(), 1);
  assert.is(decisionOf(world, 0)?.type, 'end');
});

test.run();
