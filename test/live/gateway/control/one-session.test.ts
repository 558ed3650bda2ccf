import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Client, create, newControlPlane, startKit, stopKit } from './control-plane-kit.ts';

function sessionsOf(...clients: Client[]): unknown[] {
  return [...new Set(clients.flatMap(({ received }) => received.map(({ session }) => session)))];
}

test('a kernel speaks in one session until it is restarted, whoever writes its messages', async () => {
  const kit = startKit();
  kit.controlPlane.moveEveryCell = true;
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const executors = new Set<number>();
  for (let cell = 0; cell < 3; cell++) {
    await client.reply(client.run('print 1'));
    executors.add(kit.controlPlane.table.get(kernel)!.executor);
    await client.reply(client.ask('complete_request', {}), 'complete_reply');
  }
  assert.ok(executors.size > 1, 'no other replica took over');
  kit.agents.die(kernel);
  await client.reply(client.run('print 1'));
  const first = sessionsOf(client);
  assert.is(first.length, 1, String(first));

  await kit.controlPlane.kernels.restart(kernel);
  const page = new Client('t').attach(kit.controlPlane, kernel);
  await page.reply(page.run('print 1'));
  const second = sessionsOf(page);
  assert.is(second.length, 1, String(second));
  assert.is.not(second[0], first[0]);

  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  const later = new Client('t').attach(kit.controlPlane, kernel);
  await later.reply(later.run('print 1'));
  assert.equal(sessionsOf(later), second, 'the next gateway speaks in the same session');
  stopKit(kit);
});

test.run();
