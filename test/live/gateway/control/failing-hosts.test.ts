import { Registry } from 'prom-client';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import { DiskSpaceMonitor } from '../../../../live/gateway/record/disk-monitor.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, pause, startKit, stopKit } from './control-plane-kit.ts';

let kit: Kit;

function scenario(name: string, hosts: number, replicas: number, body: () => Promise<void>) {
  test(name, () =>
    inVirtualTime(async () => {
      const limits = { hibernateAfterMin: 60 };
      kit = startKit({ hosts, limits, config: { replicas, gpusPerHost: 1 } });
      await body().finally(() => stopKit(kit));
    }),
  );
}

const h1 = () => hostStatus(kit.controlPlane, kit.controlPlane.hosts.get('h1')!);
const failuresOf = (id: string) => kit.controlPlane.table.get(id)!.life.failedStarts;

for (const [hosts, replicas] of [
  [2, 1],
  [4, 3],
] as const)
  scenario(
    `new kernels avoid a failing host of ${hosts}, until it is mended`,
    hosts,
    replicas,
    async () => {
      kit.agents.broken.add('h1');
      for (let count = 0; count < 3; count++) await create(kit);
      await pause(500);
      assert.is(h1().state, 'failing');
      assert.match(h1().note, 'no module named ipykernel');
      await create(kit);
      assert.match(h1().note, '3 starts');
      await pause(10_000);
      await create(kit);
      await pause(500);
      assert.match(h1().note, '4 starts');
      kit.agents.mend();
      await pause(20_000);
      await create(kit);
      await pause(500);
      assert.is(h1().state, 'up');
    },
  );

scenario('the only host is tried at once, although it is failing', 1, 1, async () => {
  kit.agents.broken.add('h1');
  for (let count = 0; count < 3; count++)
    assert.match(await create(kit).catch(String), 'no module named ipykernel');
  assert.is(h1().state, 'failing');
  kit.agents.mend();
  const before = Date.now();
  assert.is(failuresOf(await create(kit)), 0);
  assert.ok(Date.now() - before < 1_000);
  assert.is(h1().state, 'up');
});

scenario("a failing host's free GPU does not use up a waiting cell's attempts", 2, 1, async () => {
  kit.agents.broken.add('h1');
  const first = new Client('a').attach(kit.controlPlane, await create(kit));
  const second = new Client('b').attach(kit.controlPlane, await create(kit));
  first.run('slow 400000');
  await pause(500);
  const waiting = second.run('print 1');
  await pause(400_000);
  assert.is((await second.reply(waiting))['status'], 'ok');
  assert.ok(kit.controlPlane.loop.core.state.hosts[0]!.failedStarts!.count > 7, h1().note);
});

scenario("a user's broken environment does not count against the host", 1, 1, async () => {
  kit.agents.broken.add('h1');
  const session = { path: '', name: '', type: '', id: '' };
  const request = { spec: 'mine', user: { id: 'ann', admin: false }, env: {}, ...session };
  for (let count = 0; count < 3; count++)
    assert.match(String(await kit.controlPlane.kernels.create(request).catch(String)), 'Your');
  assert.is(h1().state, 'up');
});

test('a full workspace shows in the status and in a metric, and a hung disk is asked once', () =>
  inVirtualTime(async () => {
    const [registry, asked] = [new Registry(), [] as string[]];
    let free = 5e9;
    const disks = new DiskSpaceMonitor(
      { gateway: 'hung', workspace: 'home' },
      registry,
      (folder) => {
        asked.push(folder);
        return folder === 'hung' ? new Promise(() => undefined) : Promise.resolve(free);
      },
    );
    await pause(1);
    assert.equal(disks.nearlyFull(), []);
    free = 7;
    await pause(11_000);
    disks.close();
    assert.equal(disks.nearlyFull(), [{ disk: 'workspace', freeBytes: 7 }]);
    assert.match(await registry.metrics(), 'nbos_disk_free_bytes{disk="workspace"} 7');
    assert.equal(asked, ['hung', 'home', 'home']);
  }));

test.run();
