import * as assert from 'uvu/assert';
import { shared } from '../../../core/policies/shared.ts';
import { virtualSuite } from '../../virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite('a cell that waits in an allocation');
const USES_GPU = '# reaches 1 cards\n';
const OPTIONS: KitOptions = {
  hosts: 1,
  policy: shared,
  config: { gpusPerHost: 1, replicas: 1, timeSliceMs: 3_600_000 },
};
let kit: Kit;

test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

/** Ann trains with 3 GB of 8, and Bob's cell waits for 7 GB. */
async function crowded() {
  kit = startKit(OPTIONS);
  kit.agents.installGpus({
    sizesMb: { h1: [8_000] },
    parkableMb: 90_000,
    drawModelMb: () => 3_000,
  });
  const [ann, bob] = [await create(kit), await create(kit)];
  new Client(ann).attach(kit.controlPlane, ann).run(`${USES_GPU}hang`);
  await pause(5_000);
  const client = new Client(bob).attach(kit.controlPlane, bob);
  const cell = client.run(`${USES_GPU}slow 10 7000`, { cellId: 'a' });
  await pause(10_000);
  const notices = (): string =>
    JSON.stringify(['display_data', 'update_display_data'].map((type) => client.of(cell, type)));
  return { ann, bob, client, cell, notices };
}

test('is told why, stays on its GPU, and continues when the memory is free', async () => {
  const { ann, client, cell, notices } = await crowded();
  assert.match(notices(), /waiting \d+ s so far for GPU memory that other cells hold/);
  assert.not.ok(kit.agents.requests.some(({ t }) => t === 'suspend-cell'));
  kit.agents.end(ann);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.match(notices(), /this cell waited \d+ s for GPU memory/);
});

test('ends at an interrupt, and suspends nobody for that', async () => {
  const { bob, client, cell } = await crowded();
  await kit.controlPlane.kernels.interrupt(bob);
  assert.is((await client.reply(cell))['status'], 'error');
  assert.not.ok(kit.agents.requests.some(({ t }) => t === 'suspend-cell'));
});

test('keeps waiting under the next gateway', async () => {
  const { ann, bob, cell } = await crowded();
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, OPTIONS);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  const client = new Client(bob).attach(kit.controlPlane, bob);
  await until(() => kit.controlPlane.loop.core.state.queue.size === 1, 'it is queued again');
  await pause(10_000);
  assert.is(kit.agents.groups.get(bob)!.run?.awaitedMb, 7_000);
  kit.agents.end(ann);
  assert.is((await client.reply(cell))['status'], 'ok');
});

test.run();
