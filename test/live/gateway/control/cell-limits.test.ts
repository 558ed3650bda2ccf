import * as assert from 'uvu/assert';
import type { GatewayLimits } from '../../../../live/gateway/limits.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite('limits of cells');
let kit: Kit;
test.after.each(() => stopKit(kit));

const PERSON = { cellId: 'a' };

async function notebook(limits: Partial<GatewayLimits>): Promise<{ id: string; client: Client }> {
  kit = startKit({ limits });
  const id = await create(kit);
  return { id, client: new Client('s').attach(kit.controlPlane, id) };
}

test('a cell that runs too long is interrupted with the reason, and the next one runs', async () => {
  const { client } = await notebook({ maxCellMs: 900 });
  const running = client.run('hang', PERSON);
  const behind = client.run('print 1', PERSON, { stop_on_error: false });
  const reply = await client.reply(running);
  assert.is(reply['status'], 'error');
  assert.match(client.text(running), /is interrupted: cells may not run for more than 900 ms here/);
  assert.match(client.text(running), /variables are kept/);
  await client.reply(behind).catch(() => undefined);
  const next = client.run('print 1', PERSON);
  assert.is((await client.reply(next))['status'], 'ok');
  assert.is(client.text(next), '0\n');
});

test('a person is warned before, a program is not', async () => {
  const { id, client } = await notebook({ maxCellMs: 60_000 });
  for (const [metadata, expected] of [
    [PERSON, /will be interrupted soon: cells may not run for more than 1 min here/],
    [{}, /^$/],
  ] as const) {
    const running = client.run('hang', metadata);
    const kernel = kit.controlPlane.table.get(id)!;
    await until(() => kernel.running?.state === 'running', 'it runs');
    kernel.running!.startedAt -= 55_000;
    const end = Date.now() + 1_500;
    await until(() => client.text(running) !== '' || Date.now() > end, 'a look has passed');
    assert.match(client.text(running), expected);
    await kit.controlPlane.kernels.interrupt(id);
    await client.reply(running);
  }
});

test('a cell whose GPUs do nothing is interrupted', async () => {
  const { id, client } = await notebook({ idleGpuMs: 30_000 });
  const idle = client.run('hang');
  const kernel = kit.controlPlane.table.get(id)!;
  const told = { gpuIdleMs: 31_000 };
  await until(() => {
    const member = kernel.members.get(kernel.running?.executor ?? 0);
    if (member?.position !== undefined) Object.assign(member.position, told);
    return client.text(idle) !== '';
  }, 'its GPUs do nothing');
  assert.match(client.text(idle), /may not hold GPUs for more than 30.0 s without using them/);
  assert.is((await client.reply(idle))['status'], 'error');
});

test.run();
