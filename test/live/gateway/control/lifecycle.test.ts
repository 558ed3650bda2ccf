import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { metaUpdateEntryOf } from '../../../../live/protocol/log/entries.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import {
  archive,
  Client,
  controlPlaneOver,
  create,
  type KitOptions,
  locateNowhere,
  pause,
  startKit,
  stopKit,
  storedList,
  until,
} from './control-plane-kit.ts';

/** Races in the life of a kernel, each with the order of events that makes it. */

const OUTAGE = new NbosError('store-unreachable', 'no answer');

/** A kernel that has run `set a`. */
async function used(more: KitOptions) {
  const options = { files: { archived: storedList() }, locate: locateNowhere, ...more };
  const kit = startKit(options);
  const { agents } = kit;
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  const first = client.run('set a');
  await client.reply(first);
  const kernel = kit.controlPlane.table.get(id)!;
  await until(() => [...kernel.members.values()].every(({ ready }) => ready), 'all run');
  return {
    kit,
    agents,
    id,
    client,
    first,
    kernel,
    restores: () => agents.requests.filter((each) => each.t === 'restore-replica'),
    toStore: async () => {
      await kit.controlPlane.lifecycle.hibernate(kernel, false);
      await archive(kit, kernel);
      await until(() => agents.logsOf(id).length === 0, 'no host has a log');
    },
    replaceGateway: async () => {
      kit.controlPlane.close();
      kit.controlPlane = controlPlaneOver(agents, options);
      agents.connect(kit.controlPlane);
      await kit.controlPlane.recovery.done;
      return new Client('s').attach(kit.controlPlane, id);
    },
  };
}

function scenario(
  name: string,
  options: KitOptions,
  body: (world: Awaited<ReturnType<typeof used>>) => Promise<void>,
): void {
  test(name, () =>
    inVirtualTime(async () => {
      const world = await used(options);
      await body(world).finally(() => stopKit(world.kit));
    }),
  );
}

scenario(
  'the only replica is used again when its host returns before a restore has succeeded',
  { config: { replicas: 1 } },
  async ({ agents, client, id, kernel, restores }) => {
    const { host } = kernel.servingReplica()!;
    agents.save(id);
    await until(() => !!kernel.servingReplica()!.position?.store?.saved, 'the store is up to date');
    agents.storeSays = OUTAGE;
    agents.cut(host, true);
    await until(() => restores().length > 0, 'another host asks the store');
    agents.cut(host, false);
    agents.hello(host);
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
    assert.equal([...agents.groups.get(id)!.log.units.keys()], ['a']);
  },
);

scenario(
  'a host that returns does not bring back the variables from before a restart',
  { config: { replicas: 1 } },
  async ({ kit, agents, client, id, kernel, restores }) => {
    const { host } = kernel.servingReplica()!;
    agents.save(id);
    await until(() => !!kernel.servingReplica()!.position?.store?.saved, 'the store is up to date');
    agents.storeSays = OUTAGE;
    agents.cut(host, true);
    await until(() => restores().length > 0, 'another host asks the store');
    await kit.controlPlane.kernels.restart(id);
    agents.cut(host, false);
    agents.hello(host);
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
    assert.equal([...agents.groups.get(id)!.log.units.keys()], []);
  },
);

scenario(
  'further replicas start only once a restore has given them a log to join',
  {},
  async ({ agents, client, kernel, restores, toStore }) => {
    await toStore();
    const starts = (): number => agents.requests.filter(({ t }) => t === 'start-replica').length;
    const before = starts();
    agents.storeSays = OUTAGE;
    const cell = client.run('print 1');
    await until(() => restores().length === 2, 'the second host asks the store');
    assert.is(starts(), before);
    agents.storeSays = undefined;
    assert.is((await client.reply(cell))['status'], 'ok');
    await until(() => kernel.reachable(() => true).length === 3, 'three replicas vote');
  },
);

scenario(
  'a gateway that follows in the middle of a restore reuses no replica number, and cleans up',
  {},
  async ({ agents, id, restores, toStore, replaceGateway }) => {
    await toStore();
    const client = await replaceGateway();
    agents.startMs = 100;
    client.run('print 1');
    await until(() => restores().length === 1, 'the store is asked');
    await pause(50);
    const next = await replaceGateway();
    await until(() => agents.logsOf(id).length === 1, 'the restore ends without its gateway');
    await until(() => agents.logsOf(id).length === 0, 'its replica is removed');
    assert.is((await next.reply(next.run('print 1')))['status'], 'ok');
    assert.ok(restores()[1]!.member > restores()[0]!.member);
  },
);

scenario(
  'the gateway after a restore does not repeat a reply from before it',
  {},
  async ({ agents, id, client, first, kernel, toStore, replaceGateway }) => {
    await until(() => agents.groups.get(id)!.replied! > 0, 'the old hosts know of the reply');
    await toStore();
    client.ask('complete_request', { code: 'a', cursor_pos: 1 });
    await until(() => kernel.reachable(() => true).length === 3, 'three replicas vote');
    const next = await replaceGateway();
    await next.reply(next.run('print 1'));
    assert.equal(next.of(first, 'execute_reply'), []);
  },
);

scenario(
  'a rename that is committed late does not undo a shutdown',
  {},
  async ({ kit, agents, id, kernel }) => {
    const late = metaUpdateEntryOf({ ...kernel.meta, name: 'b' });
    await kit.controlPlane.kernels.remove(id);
    agents.apply(id, late);
    const { log } = agents.groups.get(id)!;
    await until(() => log.meta!.removedAt! > 0, 'the log has the shutdown again');
    assert.ok(kernel.isRetained);
  },
);

scenario(
  'nor does it when the shutdown was under the gateway before',
  {},
  async ({ kit, agents, id, kernel }) => {
    await kit.controlPlane.kernels.annotate(id, { path: 'a.ipynb', name: 'a', type: '', id: 's' });
    const late = metaUpdateEntryOf({ ...kernel.meta, name: 'b' });
    await kit.controlPlane.kernels.remove(id);
    kit.controlPlane.close();
    kit.controlPlane = controlPlaneOver(agents, { locate: locateNowhere });
    agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    agents.apply(id, late);
    const { log } = agents.groups.get(id)!;
    await until(() => log.meta!.removedAt! > 0, 'the log has the shutdown again');
  },
);

scenario(
  'a move to a host that has kept a sleeping replica wakes it, and ends',
  {},
  async ({ kit: { controlPlane }, agents, id, kernel }) => {
    await controlPlane.lifecycle.hibernate(kernel, false);
    await until(() => kernel.isHibernatedOrArchived, 'it sleeps');
    // As after an outage of this host, during which core gave its container up.
    const [first] = kernel.members.values();
    const host = agents.hosts.find((each) => !kernel.reachable((at) => at === each).length)!;
    const rest = { isCold: true, wokenAt: 0 };
    kernel.mutable.members.set(9, { ...first!, member: 9, host, container: -1, rest });
    const group = agents.groups.get(id)!;
    group.members.set(9, { host, process: 'resting' });
    group.addresses.set(9, host);
    const move = {
      session: kernel.session,
      replica: 0,
      host: controlPlane.hosts.get(host)!.number,
    };
    controlPlane.loop.post({ kind: 'move-requested', ...move });
    await until(() => group.members.size === 3, 'one replica has left');
    assert.ok(group.members.has(9));
  },
);

test.run();
