import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { chooseEvictions } from '../../../../live/gateway/control/hosts/memory-eviction.ts';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import type { SavedStateReport } from '../../../../live/protocol/wire/messages.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const MINUTE_MS = 60_000;
const DAY_MINUTES = 24 * 60;
const NEW_SITE = { standbyWarmMin: 0 };
const SOCKET = { pinned: ['s: socket'], pinKinds: ['value'] };
const caveat = (kind: string) => ({ pinned: [`x: ${kind}`], pinKinds: [kind] });

/** The places of the chosen among candidates of [MB, idle minutes, keep level], of 10,000 MB. */
function chosen(availableMb: number, rows: number[][], parkMb: number[] = []): number[] {
  const candidates = rows.map(([mb = 0, minutes = 0, keepLevel = 0], at) => ({
    at,
    mb,
    keepLevel,
    idleMs: minutes * MINUTE_MS,
  }));
  const toPark = parkMb.map((mb) => ({ mb, isOnlyWay: true }));
  return chooseEvictions({ totalMb: 10_000, availableMb, toPark }, candidates).map(({ at }) => at);
}

test('a shortage ends the longest idle kernels, and no more than it needs', () => {
  const three = [20, 40, 30].map((minutes) => [300, minutes]);
  assert.equal(chosen(1_000, three), []);
  assert.equal(chosen(900, three), [1]);
  assert.equal(chosen(500, three), [1, 2]);
  assert.equal(chosen(0, three), [1, 2, 0]);
  const small = [50, 90];
  assert.equal(chosen(500, [small, [2_000, 5]]), [1], 'the large one has to end anyway');
  assert.equal(chosen(0, [[2_000, 0.5]]), [], 'it is in use');
});

test('no kernel ends for a shortage that it would hardly ease', () => {
  assert.equal(chosen(600, [[80, 90]]), []);
  assert.equal(chosen(100, [[80, 90]]), [0]);
  assert.equal(chosen(950, [[80, 90]]), [0]);
});

test('idle kernels make room for parking, but only if that is enough', () => {
  const two = [3, 2].map((minutes) => [1_000, minutes]);
  assert.equal(chosen(1_900, two, [800]), []);
  assert.equal(chosen(1_900, two, [2_500, 1_500]), [0]);
  assert.equal(chosen(1_900, two, [2_500]), [0, 1]);
  assert.equal(chosen(1_900, two, [3_000]), []);
});

let kit: Kit;

/** Each process takes 300 MB of one machine's 10,000. */
function scenario(name: string, options: KitOptions, body: () => Promise<void>): void {
  test(name, () =>
    inVirtualTime(async () => {
      const limits = { ...NEW_SITE, ...options.limits };
      kit = startKit({ hosts: 1, config: { replicas: 1 }, ...options, limits });
      kit.agents.memory = { totalMb: 10_000, otherMb: 0, processMb: 300 };
      await body();
      kit.controlPlane.loop.core.check();
      stopKit(kit);
    }),
  );
}

async function notebook(idleMinutes: number, report: Partial<SavedStateReport> = {}) {
  const id = await create(kit);
  const kernel = kit.controlPlane.table.get(id)!;
  const client = new Client('s').attach(kit.controlPlane, id);
  /** Runs a cell, and returns all that was shown under it. */
  const run = async (): Promise<string> => {
    const cell = client.run('print 1', { cellId: 'x' });
    await client.reply(cell);
    const types = ['stream', 'display_data', 'update_display_data'];
    return JSON.stringify(types.map((type) => client.of(cell, type)));
  };
  const notify = (state: Partial<SavedStateReport>): void => {
    const notice = { t: 'kernel-state' as const, kernel: id, savedMs: 0, stateBytes: 1 };
    const host = kernel.members.get(kernel.executor)!.host;
    kit.controlPlane.notice(host, { ...notice, unreplicated: [], pinned: [], ...state }, []);
  };
  await run();
  await pause(100);
  notify(report);
  const idle = (minutes: number) => kernel.mutable.activity.used(Date.now() - minutes * MINUTE_MS);
  idle(idleMinutes);
  return { id, kernel, run, notify, idle };
}

/** Lets other programs take all memory but `mb`, and waits for the gateway to act. */
async function leave(mb: number): Promise<void> {
  kit.agents.memory!.otherMb += kit.agents.availableMb() - mb;
  await pause(10_000);
}

const asleep = (): string =>
  [...kit.controlPlane.table]
    .map(({ isHibernatedOrArchived: isAsleep }) => Number(isAsleep))
    .join('');

for (const demand of ['waits for a parking', 'has run out of GPU memory'])
  scenario(`an idle kernel hibernates once a cell ${demand}`, {}, async () => {
    await notebook(5);
    const { id } = await notebook(5, SOCKET);
    const waiter = await notebook(0);
    const cards = Array.from({ length: kit.agents.gpus }, (_, gpu) => gpu);
    kit.agents.kept.set(`h1 ${id}`, {
      state: 'stuck',
      cards,
      keptMb: 400,
      canPark: true,
      canRestart: false,
    });
    await leave(1_200);
    assert.is(asleep(), '000');
    if (demand === 'has run out of GPU memory')
      waiter.kernel.mutable.cellQueue.lacksGpuMemory = true;
    else new Client('w').attach(kit.controlPlane, waiter.id).run('%%gpus 1\nprint 1');
    await pause(10_000);
    assert.is(asleep(), '100');
  });

const paged = (): string =>
  [...kit.controlPlane.table].map(({ id }) => Number(kit.agents.paged.has(id))).join('');

/** A notebook in use, whose process holds all GPUs and can leave them only by parking. */
async function gpuHolder(keptMb: number) {
  const holder = await notebook(0, SOCKET);
  const cards = Array.from({ length: kit.agents.gpus }, (_, gpu) => gpu);
  const kept = { state: 'stuck', cards, keptMb, canPark: true, canRestart: false } as const;
  kit.agents.kept.set(`h1 ${holder.id}`, kept);
  return holder;
}

for (const limits of [{}, { keepAwakeDays: 0 }])
  scenario(
    `notebooks that must stay go to swap before parking lacks RAM, with ${JSON.stringify(limits)}`,
    { limits },
    async () => {
      kit.agents.memory!.swapMb = 5_000;
      await notebook(5, SOCKET);
      const oldest = await notebook(30, caveat('changed'));
      await notebook(20, SOCKET);
      await notebook(40);
      await gpuHolder(700);
      await leave(1_700);
      assert.is(paged(), '00000', 'parking fits');
      await leave(1_200);
      assert.equal([paged(), asleep()], ['01100', '00000']);
      kit.agents.kept.clear();
      await pause(1_000);
      assert.not.match(await oldest.run(), 'NotebookOS');
    },
  );

scenario('swap makes up for what hibernation does not free for a waiting cell', {}, async () => {
  kit.agents.memory!.swapMb = 5_000;
  await notebook(5);
  await notebook(5, SOCKET);
  await gpuHolder(700);
  const waiter = await notebook(0);
  await leave(1_200);
  assert.equal([paged(), asleep()], ['0000', '0000'], 'swap alone would not be enough');
  new Client('w').attach(kit.controlPlane, waiter.id).run('%%gpus 1\nprint 1');
  await pause(10_000);
  assert.equal([paged(), asleep()], ['0100', '1000']);
});

scenario('swap comes before a loss, for as long as it has room', {}, async () => {
  kit.agents.memory!.swapMb = 310;
  await notebook(90, caveat('changed'));
  await notebook(80, caveat('changed'));
  const busy = await notebook(0);
  new Client('b').attach(kit.controlPlane, busy.id).run('# nbos: gpus=0\nhang');
  await leave(100);
  assert.equal([paged(), asleep()], ['100', '000']);
  await leave(100);
  assert.equal([paged(), asleep()], ['100', '010']);
});

scenario('a process that stays in RAM is tried again only after its next use', {}, async () => {
  kit.agents.memory!.swapMb = 5_000;
  const { run, idle, notify } = await notebook(90, SOCKET);
  const request = kit.agents.request.bind(kit.agents);
  let tries = 0;
  kit.agents.request = async (host, asked) => {
    if (asked.t !== 'page-out') return request(host, asked);
    tries++;
    throw new NbosError('change-refused', 'its threads are at work');
  };
  await leave(900);
  await pause(30_000);
  assert.is(tries, 1);
  assert.match(await run(), 'could not hibernate while h1 was short of memory');
  notify(SOCKET);
  idle(5);
  await pause(10_000);
  assert.is(tries, 2);
});

scenario('on a fixed host, time alone ends no process', {}, async () => {
  await notebook(400 * DAY_MINUTES);
  const pinned = await notebook(400 * DAY_MINUTES, SOCKET);
  await pause(10_000);
  assert.is(asleep(), '00');
  assert.not.match(await pinned.run(), 'NotebookOS');
  kit.agents.memory = undefined;
  await notebook(400 * DAY_MINUTES);
  await pause(10_000);
  assert.is(asleep(), '000', 'nor on one that cannot measure its memory');
});

const CAVEATS = ['graph', 'opaque', 'changed', 'cache', 'setting', 'state'];

scenario(
  "an operator's idle time spares every known loss",
  { limits: { keepAwakeDays: 3 } },
  async () => {
    const { run } = await notebook(3 * DAY_MINUTES + 1);
    await notebook(2 * DAY_MINUTES);
    for (const kind of CAVEATS) await notebook(9 * DAY_MINUTES, caveat(kind));
    await notebook(9 * DAY_MINUTES, SOCKET);
    await pause(10_000);
    assert.is(asleep(), '100000000');
    assert.match(await run(), 'It had hibernated because it was idle for 3 days.');
  },
);

scenario('a known loss gives way only when a running cell takes the last memory', {}, async () => {
  const pinned = await notebook(90, SOCKET);
  await notebook(80, caveat('changed'));
  await notebook(70, caveat('opaque'));
  await notebook(60, caveat('graph'));
  await notebook(5);
  const oldest = await notebook(50);
  const busy = await notebook(0);
  for (const expected of ['0000010', '0000110', '0000110']) {
    await leave(900);
    assert.is(asleep(), expected);
  }
  assert.is(oldest.kernel.life.slept?.cause, 'memory');
  await leave(100);
  assert.is(asleep(), '0000110', 'no cell runs');
  await leave(300);
  new Client('b').attach(kit.controlPlane, busy.id).run('# nbos: gpus=0\nhang');
  await pause(10_000);
  assert.is(asleep(), '0000110', 'Linux kills nothing yet');
  for (const expected of ['0010110', '0011110', '0111110', '0111110']) {
    await leave(100);
    assert.is(asleep(), expected);
  }
  const { controlPlane } = kit;
  assert.match(hostStatus(controlPlane, controlPlane.hosts.get('h1')!).note, '100 of 10000 MB');
  assert.match(await pinned.run(), /could not hibernate while h1 was short of memory.* s: socket/);
  pinned.idle(90);
  await pause(10_000);
  assert.not.match(await pinned.run(), 'NotebookOS');
  assert.match(await oldest.run(), 'It had hibernated because h1 was short of memory.');
});

scenario('a change that the last check finds keeps the process', {}, async () => {
  const edited = await notebook(90);
  await notebook(30);
  const asked = await notebook(0);
  const found = { unreplicated: [], stateBytes: 1, ...caveat('changed') };
  for (const { id } of [edited, asked]) kit.agents.lastChecks.set(id, found);
  await leave(900);
  assert.is(asleep(), '010');
  const refusal = await kit.controlPlane.lifecycle.hibernate(asked.kernel, false).catch(String);
  assert.match(String(refusal), 'x: changed');
  await pause(10_000);
  assert.is(asleep(), '010');
  await kit.controlPlane.lifecycle.hibernate(asked.kernel, true);
  assert.match(await asked.run(), 'It had hibernated because it was asked to.');
});

scenario('hosts on one machine free their memory once', { hosts: 3 }, async () => {
  for (const minutes of [30, 20, 10]) await notebook(minutes);
  assert.is(
    new Set([...kit.controlPlane.table].map((each) => each.servingReplica()!.host)).size,
    3,
  );
  await leave(900);
  assert.is(asleep(), '100');
});

scenario('standbys end before any kernel does', { hosts: 3, config: {} }, async () => {
  const { kernel } = await notebook(90);
  await notebook(5);
  await leave(100);
  assert.is(asleep(), '00');
  assert.is(kit.agents.availableMb(), 1_300);
  await leave(5_000);
  assert.is([...kernel.members.values()].filter(({ ready }) => ready).length, 1);
});

scenario('an operator may choose the hour', { limits: { keepAwakeDays: 0 } }, async () => {
  await notebook(61);
  await notebook(59);
  const pinned = await notebook(61, SOCKET);
  await leave(100);
  assert.is(asleep(), '100');
  assert.match(await pinned.run(), /could not hibernate while it was idle.* s: socket/);
});

scenario("a rented machine's idle hour ends only kernels that lose nothing", {}, async () => {
  const { state } = kit.controlPlane.loop.core;
  Object.assign(state, { config: { ...state.config, fixed: false } });
  await notebook(61);
  for (const kind of CAVEATS) await notebook(61, caveat(kind));
  await pause(10_000);
  assert.is(asleep(), '0000000', "the site's own host is fixed");
  for (const host of state.hosts) delete host.isOwn;
  await pause(10_000);
  assert.is(asleep(), '1000000');
});

scenario('a kernel with a caveat does not move by choice', { hosts: 3, config: {} }, async () => {
  const { kernel, run, notify } = await notebook(0, caveat('graph'));
  const first = kernel.executor;
  kit.controlPlane.moveEveryCell = true;
  await run();
  assert.is(kernel.executor, first);
  notify({});
  await run();
  assert.is.not(kernel.executor, first);
});

const TWO_HOSTS = { hosts: 2, config: { replicas: 1 } };

for (const report of [SOCKET, ...CAVEATS.map(caveat)])
  scenario(
    `a cell of a kernel with ${report.pinned} waits for its busy host`,
    TWO_HOSTS,
    async () => {
      const { id, kernel, notify } = await notebook(0, report);
      const { host } = kernel.servingReplica()!;
      for (let rival = await notebook(0); ; rival = await notebook(0)) {
        if (rival.kernel.servingReplica()!.host !== host) continue;
        new Client('r').attach(kit.controlPlane, rival.id).run('# nbos: gpus=2\nhang');
        await until(() => rival.kernel.running !== undefined, 'the rival runs');
        break;
      }
      const client = new Client('w').attach(kit.controlPlane, id);
      const cell = client.run('print 1', { cellId: 'x' });
      await pause(120_000);
      assert.is(kernel.waiting().length, 1);
      const shown = JSON.stringify(client.received);
      assert.match(shown, `its process must stay: ${report.pinned}. To release it`);
      notify({});
      await client.reply(cell);
      assert.is.not(kernel.servingReplica()!.host, host);
    },
  );

scenario("at a user's own limit, that user's longest idle kernel hibernates", {}, async () => {
  const all = [await notebook(30), await notebook(20)];
  const asleepAtLimitOf = async (user: string): Promise<boolean[]> => {
    const limits = { memoryMb: 620, cpus: 0 };
    kit.controlPlane.quotas.set(user, limits);
    kit.agents.users = () => [
      { user, memoryMb: 10_000 - kit.agents.availableMb(), cpus: 0, oomKills: 0, limits },
    ];
    await pause(20_000);
    return all.map(({ kernel }) => kernel.isHibernatedOrArchived);
  };
  assert.equal(await asleepAtLimitOf('bob'), [false, false]);
  assert.equal(await asleepAtLimitOf('ann'), [true, false]);
});

test.run();
