import * as assert from 'uvu/assert';
import type {
  ControlPlane,
  ControlPlaneObservers,
} from '../../../../live/gateway/control/control-plane.ts';
import type { ProvisionerHostView } from '../../../../live/gateway/control/hosts/provisioner.ts';
import { SpareHostProvisioner } from '../../../../live/gateway/control/hosts/spare-host-provisioner.ts';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  newControlPlane,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
const pool = (hosts: ProvisionerHostView) => new SpareHostProvisioner(hosts);
const CONFIG = { minHosts: 2, bufferHosts: 0, scaleIntervalMs: 40, scaleInHoldMs: 120 };

let kit: Kit;
function start(options: KitOptions = {}): void {
  kit = startKit({ config: CONFIG, provisioner: pool, ...options });
}
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

function up(): string[] {
  return kit.controlPlane.hosts
    .all()
    .filter(({ number }) => number !== -1)
    .map(({ id }) => id);
}

/** ids of hosts with a process of the kernel, as the agents know it */
function placesOf(kernel: string): string[] {
  return [...kit.agents.groups.get(kernel)!.members.values()].map(({ host }) => host).sort();
}

test('a burst of cells brings hosts into use, which are emptied and released afterwards', async () => {
  start();
  await until(() => up().length === 2, 'the fewest are in use');
  const kernels = [await create(kit), await create(kit), await create(kit)];
  await until(() => up().length === 3, 'three replicas need three hosts');
  const clients = kernels.map((kernel, at) =>
    new Client(`s${at}`).attach(kit.controlPlane, kernel),
  );
  const need = { nbos: { gpus: 2 } };
  const cells = clients.map((client) => client.run('hang', need));
  // Three hosts serve the three at once; two more kernels need another host.
  const more = [await create(kit), await create(kit)];
  const late = more.map((kernel, at) => new Client(`t${at}`).attach(kit.controlPlane, kernel));
  const lateCells = late.map((client) => client.run('print 1', need));
  await until(() => up().length === 4, 'the fourth comes');
  for (const kernel of kernels) kit.agents.end(kernel);
  for (const [at, client] of clients.entries())
    assert.is((await client.reply(cells[at]!))['status'], 'ok');
  for (const [at, client] of late.entries())
    assert.is((await client.reply(lateCells[at]!))['status'], 'ok');
  await until(() => up().length === 3, 'one is put by');
  const [idle] = kit.controlPlane.hosts.all().filter(({ number }) => number === -1);
  await until(() => idle!.note.kind === 'unneeded', 'its agent has been heard since');
  for (const kernel of [...kernels, ...more]) {
    assert.is(placesOf(kernel).length, 3);
    assert.not.ok(placesOf(kernel).includes(idle!.id), 'nothing is left there');
  }
  for (const client of [...clients, ...late])
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('a host that an operator drains is emptied once its cell has ended', async () => {
  start();
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const cell = client.run('hang');
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => live.running !== undefined, 'it runs');
  const host = kit.controlPlane.hosts.get(live.members.get(live.running!.executor)!.host)!;
  kit.controlPlane.drains.begin(host);
  const other = await create(kit, { KERNEL_GPUS: '0' });
  assert.not.ok(placesOf(other).includes(host.id), 'it takes nothing new');
  assert.ok(placesOf(kernel).includes(host.id), 'the running cell stays');
  kit.agents.end(kernel);
  assert.is((await client.reply(cell))['status'], 'ok');
  await until(() => host.number === -1, 'it is out of service');
  assert.not.ok(placesOf(kernel).includes(host.id));
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  kit.agents.hello(host.id);
  await pause(100);
  assert.is(host.number, -1, 'a hello does not bring it back');
  const { hosts } = kit.controlPlane.loop.core.state;
  const before = hosts.length;
  kit.controlPlane.drains.end(host);
  kit.controlPlane.provisioning.enable(host);
  // It may be put by again at once, because nothing needs it.
  await until(() => (hosts[before]?.upAt ?? -1) !== -1, 'it is back in service');
});

test('a host that dies while it is drained is lost, and its kernels go on', async () => {
  start();
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const host = kit.controlPlane.hosts.get(placesOf(kernel)[0]!)!;
  kit.agents.startMs = 150;
  kit.controlPlane.drains.begin(host);
  kit.agents.kill(host.id);
  await until(() => host.number === -1, 'it is lost');
  assert.is(kit.controlPlane.loop.core.state.totals.hostsLost, 1);
  await until(() => up().length === 3, 'another takes its place');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  kit.agents.hello(host.id);
  await until(
    () =>
      host.number === -1 && placesOf(kernel).length === 3 && !placesOf(kernel).includes(host.id),
    'it is emptied when it is back',
  );
});

test('after a gateway restart, hosts with kernels stay in use even above the minimum', async () => {
  start({ config: { ...CONFIG, scaleInHoldMs: 60_000 } });
  const kernel = await create(kit);
  const places = placesOf(kernel);
  assert.is(places.length, 3);
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents, CONFIG, {}, undefined, pool);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.equal(
    places.filter((id) => kit.controlPlane.hosts.isUp(id)),
    places,
  );
  const client = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

/** An operator took the host out of service before. */
function drained(host: string) {
  return ({ drains }: ControlPlane): Partial<ControlPlaneObservers> => {
    drains.recall([host]);
    return {};
  };
}

test('what an operator drained stays so after a restart', async () => {
  start({ witness: drained('h1') });
  await until(() => up().length === 2, 'two others are in use');
  assert.equal(up(), ['h2', 'h3']);
});

test('a drain goes on after a restart of the gateway', async () => {
  start();
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  client.run('hang');
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => live.running !== undefined, 'it runs');
  const id = live.members.get(live.running!.executor)!.host;
  kit.controlPlane.drains.begin(kit.controlPlane.hosts.get(id)!);
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents, CONFIG, {}, drained(id), pool);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.ok(kit.controlPlane.hosts.isUp(id), 'it has a cell');
  kit.agents.end(kernel);
  await until(() => !kit.controlPlane.hosts.isUp(id), 'it is emptied');
  assert.not.ok(placesOf(kernel).includes(id));
  const again = new Client('t').attach(kit.controlPlane, kernel);
  assert.is((await again.reply(again.run('print 1')))['status'], 'ok');
});

test('without a provisioner, a drain empties a host only if hosts outnumber replicas', async () => {
  start({ provisioner: undefined });
  await until(() => up().length === 4, 'all are up');
  const kernel = await create(kit);
  const host = kit.controlPlane.hosts.get(placesOf(kernel)[0]!)!;
  kit.controlPlane.drains.begin(host);
  await until(() => host.number === -1, 'it is emptied');
  assert.is(placesOf(kernel).length, 3);
  // Three are left for three replicas: the next one stays until there is another.
  const next = kit.controlPlane.hosts.get(placesOf(kernel)[0]!)!;
  kit.controlPlane.drains.begin(next);
  await pause(300);
  assert.is(hostStatus(kit.controlPlane, next).state, 'draining');
  assert.match(hostStatus(kit.controlPlane, next).note, 'no other host');
  kit.controlPlane.drains.end(host);
  kit.controlPlane.provisioning.enable(host);
  await until(() => next.number === -1 && host.number !== -1, 'they change places');
  assert.ok(placesOf(kernel).includes(host.id));
});

test('a host that does not come in time is given up, and asked for again later', async () => {
  start({ connected: ['h1'], limits: { provisionMs: 100, backoffMs: 50, recoveryMs: 20 } });
  const { state } = kit.controlPlane.loop.core;
  await until(() => state.hosts.filter(({ end }) => end === 'failed').length >= 2, 'two attempts');
  kit.agents.hello('h4');
  await until(() => up().includes('h4'), 'the one that is there is taken');
});

test('a host that keeps replicas in spite of being given back is not ended', async () => {
  const ended: string[] = [];
  const hostPool = (hosts: ProvisionerHostView) => {
    const inner = new SpareHostProvisioner(hosts);
    return {
      enable: (signal: AbortSignal) => inner.enable(signal),
      disable: (host: string) => {
        ended.push(host);
        return Promise.resolve();
      },
    };
  };
  start({ provisioner: hostPool, limits: { releaseMs: 200 } });
  const kernel = await create(kit);
  const live = kit.controlPlane.table.get(kernel)!;
  const host = kit.controlPlane.hosts.get(placesOf(kernel)[0]!)!;
  const stray = { ...live.members.values().next().value!, member: 99, joined: false };
  live.mutable.members.set(99, { ...stray, container: 999, host: host.id });
  kit.controlPlane.drains.begin(host);
  await until(() => host.number === -1, 'it is given back');
  await pause(50);
  assert.equal(ended, []);
  live.mutable.members.delete(99);
});

test('a gateway that exits while a host is on its way asks for no further one', async () => {
  let asked = 0;
  const enable = async (): Promise<{ host: string }> => {
    kit.controlPlane.close();
    if (++asked > 100) throw new Error('asked without end');
    return { host: 'h1' };
  };
  const provisioner = () => ({ enable, disable: () => Promise.resolve() });
  kit = startKit({ config: { ...CONFIG, minHosts: 1 }, provisioner, connected: [] });
  await until(() => asked > 0, 'a host is asked for');
  assert.is(asked, 1);
});

test.run();
