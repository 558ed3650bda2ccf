import * as assert from 'uvu/assert';
import { kernelDependsOnHost } from '../../../../live/gateway/control/hosts/host-shortage.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
let kernel: string;
let client: Client;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function open(hosts: number): Promise<void> {
  kit = startKit({ hosts });
  kit.agents.hasStore = false;
  kernel = await create(kit);
  client = new Client('a').attach(kit.controlPlane, kernel);
  await runs('set score');
}

async function runs(code: string): Promise<void> {
  assert.is((await client.reply(client.run(code)))['status'], 'ok');
  assert.ok(kit.agents.groups.get(kernel)!.log.units.has('score'));
}

function voters(): string[] {
  return [...kit.agents.groups.get(kernel)!.addresses.values()].sort();
}

/** The host of the last cell, and then the others. */
function hostsOfKernel(): [string, string, string] {
  const { members, executor } = kit.controlPlane.table.get(kernel)!;
  const { host } = members.get(executor)!;
  return [host, ...voters().filter((each) => each !== host)] as [string, string, string];
}

function retire(host: string): void {
  kit.agents.destroy(host);
  kit.controlPlane.hosts.revoke(host);
}

test('with two hosts left, a kernel keeps its process and no longer needs the other', async () => {
  await open(3);
  const [executor, standby, retired] = hostsOfKernel();
  const training = client.run('hang');
  await until(() => kit.agents.begun.has(training), 'the cell runs');
  retire(retired);
  await until(() => voters().length === 1, 'the kernel shrinks');
  assert.equal(voters(), [executor]);
  kit.agents.kill(standby);
  await pause(5_000);
  kit.agents.end(kernel);
  assert.is((await client.reply(training))['status'], 'ok');
  await runs('print 1');
  assert.is(kit.agents.groups.get(kernel)!.log.meta!.replicas, 1);
});

test('a kernel shrinks to one voter if its last cell ran on the removed host', async () => {
  await open(3);
  retire(hostsOfKernel()[0]);
  await until(() => voters().length === 1, 'the kernel shrinks');
  await runs('print 1');
});

test('a fourth host takes the place of a retired one', async () => {
  await open(4);
  const retired = hostsOfKernel()[1];
  retire(retired);
  await pause(10_000);
  assert.equal(
    voters(),
    kit.agents.hosts.filter((host) => host !== retired),
  );
});

test('a host that is only down keeps its vote, and then the others are needed', async () => {
  await open(3);
  const [, standby, down] = hostsOfKernel();
  const { hosts, table } = kit.controlPlane;
  assert.not(kernelDependsOnHost(hosts, table.get(kernel)!, standby));
  kit.agents.kill(down);
  await pause(120_000);
  assert.is(voters().length, 3);
  assert.ok(kernelDependsOnHost(hosts, table.get(kernel)!, standby));
  assert.not(kernelDependsOnHost(hosts, table.get(kernel)!, down));
});

test('the next gateway shrinks the kernel, although it does not know the retired host', async () => {
  await open(3);
  const [executor, standby, retired] = hostsOfKernel();
  kit.controlPlane.close();
  kit.agents.destroy(retired);
  kit.controlPlane = controlPlaneOver(kit.agents, { known: [executor, standby] });
  kit.agents.connect(kit.controlPlane, [executor, standby]);
  await until(() => voters().length === 1, 'the kernel shrinks', 90_000);
});

test.run();
