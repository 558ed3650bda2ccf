import { pino } from 'pino';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import { errorFromHttpResponse } from '../../../../live/client/http-errors.ts';
import { toHttpError } from '../../../../live/gateway/http/responses.ts';
import { HostShortageError } from '../../../../live/protocol/api/host-shortage.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  archive,
  Client,
  controlPlaneOver,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  storedList,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function lose(host: string): Promise<void> {
  kit.agents.kill(host);
  await until(() => !kit.controlPlane.hosts.isUp(host), `${host} is lost`);
}

let sessions = 0;
async function runs(kernel: string, code: string): Promise<void> {
  const client = new Client(`s${sessions++}`).attach(kit.controlPlane, kernel);
  assert.is((await client.reply(client.run(code)))['status'], 'ok');
  client.attachment!.detach();
}

function voters(kernel: string): number {
  return kit.agents.groups.get(kernel)!.addresses.size;
}

test('creating a kernel while no host is up times out with an error that counts the hosts', async () => {
  kit = startKit({ connected: ['h1'], limits: { hostsMs: 50 } });
  await kit.controlPlane.recovery.done;
  await lose('h1');
  const error: NbosError = await create(kit).then(
    () => assert.unreachable('it has no hosts'),
    (refused) => refused,
  );
  assert.is(error.code, 'kernel-failed');
  assert.match(error.message, /needs 1 host with room for it; 0 of 4 hosts are up$/);
  assert.equal([...kit.controlPlane.table], []);
  const { status, body } = toHttpError(error, pino({ level: 'silent' }));
  const isShortage = (changed: object): boolean =>
    errorFromHttpResponse('', '', status, JSON.stringify({ ...body, ...changed })) instanceof
    HostShortageError;
  assert.ok(isShortage({ hint: 'In other words.' }));
  assert.ok(isShortage({ kind: undefined }), 'as 0.3.0 answers');
  assert.not(isShortage({ kind: undefined, hint: 'Run nbos doctor.' }));
});

test('a kernel from before the site grew gains replicas, and outlives its first host', async () => {
  kit = startKit({ hosts: 3, known: ['h1'], connected: ['h1'] });
  kit.agents.hasStore = false;
  const kernel = await create(kit);
  await runs(kernel, 'set score');
  kit.agents.hello('h2');
  await pause(3_000);
  assert.is(voters(kernel), 1, 'two voters would stop when either fails');
  kit.agents.hello('h3');
  await until(() => voters(kernel) === 3, 'it has grown');
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, {});
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await lose('h1');
  await runs(kernel, 'print 1');
  assert.ok(kit.agents.groups.get(kernel)!.log.units.has('score'));
});

test('with one of three hosts drained, a new and an archived kernel run, and grow later', async () => {
  kit = startKit({ hosts: 3, files: { archived: storedList() } });
  const { drains, hosts, table, lifecycle } = kit.controlPlane;
  const old = await create(kit);
  await runs(old, 'set score');
  await lifecycle.hibernate(table.get(old)!, false);
  await archive(kit, table.get(old)!);
  assert.ok(table.get(old)!.isArchived);
  drains.begin(hosts.get('h1')!);
  const both = [old, await create(kit)];
  for (const kernel of both) await runs(kernel, 'print 1');
  assert.equal(both.map(voters), [1, 1]);
  drains.end(hosts.get('h1')!);
  await until(() => both.every((kernel) => voters(kernel) === 3), 'both have grown');
});

test('after all three hosts were down, a kernel goes on when two are back', async () => {
  kit = startKit({ hosts: 3 });
  const kernel = await create(kit);
  await runs(kernel, 'set score');
  for (const host of kit.agents.hosts) await lose(host);
  for (const host of ['h1', 'h3']) kit.agents.hello(host);
  await runs(kernel, 'print 1');
});

test('a third host that cannot take a replica leaves the kernel with one', async () => {
  kit = startKit({ hosts: 3, connected: ['h1', 'h2'] });
  const kernel = await create(kit);
  kit.agents.writesLeft.set('h3', 0);
  kit.agents.hello('h3');
  await until(() => kit.controlPlane.table.get(kernel)!.life.failedGrowths > 0, 'it gives up');
  await runs(kernel, 'print 1');
  assert.is(voters(kernel), 1);
  kit.agents.freeDisks();
  await until(() => voters(kernel) === 3, 'it has grown');
});

test('a larger host that joins lends all its GPUs', async () => {
  kit = startKit({ known: [], connected: ['h1'], config: { gpusPerHost: 0 } });
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  assert.match(String((await client.reply(client.run('%%gpus 4\nx')))['evalue']), 'more than 2');
  kit.agents.gpus = 4;
  kit.agents.hello('h2');
  await until(() => kit.controlPlane.hosts.isUp('h2'), 'it has joined');
  await runs(kernel, '%%gpus 4\nprint 1');
});

test.run();
