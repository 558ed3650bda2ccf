import * as assert from 'uvu/assert';
import { hostsText } from '../../../../cli/live/inspect/status-text.ts';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, pause, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

function report(isAdmin = true): string {
  const { controlPlane } = kit;
  return hostsText(controlPlane.hosts.all().map((host) => hostStatus(controlPlane, host, isAdmin)));
}

function votersOf(kernel: string): string {
  return [...kit.agents.groups.get(kernel)!.addresses.values()].sort().join();
}

function executorOf(id: string): string {
  const kernel = kit.controlPlane.table.get(id)!;
  return kernel.members.get(kernel.executor)!.host;
}

async function open(): Promise<[string, Client]> {
  const kernel = await create(kit);
  const client = new Client(kernel).attach(kit.controlPlane, kernel);
  await runs(client, 'set score');
  return [kernel, client];
}

async function runs(client: Client, code = 'print 1'): Promise<void> {
  assert.is((await client.reply(client.run(code)))['status'], 'ok');
}

test('a kernel has one replica while two of three ports are closed, and three afterwards', async () => {
  kit = startKit({ hosts: 3 });
  kit.agents.closedPorts.add('h2').add('h3');
  await until(() => report().includes('cannot reach'), 'the gaps are reported');
  assert.match(report(), /^h1, h3 cannot reach h2 at h2, .*\n {2}Open that TCP port on h2/m);
  assert.not.match(report(false), 'cannot reach', 'addresses are for administrators');
  const [kernel, client] = await open();
  await pause(10_000);
  assert.match(votersOf(kernel), /^h\d$/);

  kit.agents.closedPorts.clear();
  await until(() => votersOf(kernel) === 'h1,h2,h3', 'the kernel grows');
  assert.not.match(report(), 'cannot reach');
  await runs(client);
});

test('of four hosts, the three that reach each other get the replicas', async () => {
  kit = startKit({ hosts: 4 });
  kit.agents.closedPorts.add('h1');
  await pause(100);
  for (let count = 0; count < 3; count++) assert.is(votersOf((await open())[0]), 'h2,h3,h4');
});

test('a kernel goes on without the host whose port closes, and takes it back later', async () => {
  kit = startKit({ hosts: 3 });
  const [kernel, client] = await open();
  const host = executorOf(kernel);
  kit.agents.closedPorts.add(host);
  await runs(client);
  assert.is.not(executorOf(kernel), host);

  kit.agents.closedPorts.clear();
  const { members } = kit.controlPlane.table.get(kernel)!;
  const isWhole = (): boolean =>
    [...members.values()].filter(({ ready, container }) => ready && container !== -1).length === 3;
  await until(isWhole, 'all replicas are used again');
});

test('a cell says why it waits while no majority of its hosts is linked', async () => {
  kit = startKit({ hosts: 3 });
  const [, client] = await open();
  kit.agents.closedPorts.add('h2').add('h3');
  const cell = client.run('print 1', { cellId: 'c' });
  const notes = (): string => JSON.stringify(client.of(cell, 'display_data'));
  await until(() => notes().includes('cannot reach each other'), 'the note');
  kit.agents.closedPorts.clear();
  assert.is((await client.reply(cell))['status'], 'ok');
});

test('PartitionDetector ignores hosts that are down', async () => {
  kit = startKit({ hosts: 3 });
  kit.agents.kill('h3');
  await pause(10_000);
  assert.not.match(report(), 'cannot reach');
});

test('packages, versions and accounts that differ from the first host are named', async () => {
  kit = startKit({ hosts: 4 });
  const python = { environment: '', path: '/opt/lab/bin/python', version: '3.12.1' };
  const usual = ['PyYAML-6.0', 'numpy-2.1.0'];
  const refused = { what: 'h4 refuses bob', advice: 'Renumber carl.', isRefused: true };
  const setups = {
    h1: { accounts: [], pythons: [{ ...python, packages: [...usual, 'coursekit-1.0'] }] },
    h2: { accounts: [], pythons: [{ ...python, packages: ['pyyaml-6.0', 'numpy-1.26.4'] }] },
    h3: { accounts: [], pythons: [{ ...python, version: '3.11.2', packages: usual }] },
    h4: { accounts: [refused], pythons: [] },
  };
  for (const [host, setup] of Object.entries(setups)) kit.agents.setups.set(host, setup);
  await until(() => report().includes('differ'), 'the hosts are compared', 60_000);
  assert.match(report(), 'only h1 has coursekit-1.0, numpy-2.1.0; only h2 has numpy-1.26.4.');
  assert.match(report(), 'versions of /opt/lab/bin/python differ between h1 and h3: h1 has 3.12.1');
  assert.match(report(), 'h4 refuses bob.\n  Renumber carl.');

  for (const host of Object.keys(setups)) kit.agents.setups.set(host, setups.h1);
  await kit.controlPlane.differences.refresh();
  assert.not.match(report(), /differ|refuses/);
});

test.run();
