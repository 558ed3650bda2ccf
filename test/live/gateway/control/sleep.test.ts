import { Registry } from 'prom-client';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { requestedHibernationOf } from '../../../../live/gateway/control/kernel-actions/hibernation-requests.ts';
import { registerPendingCellMetrics } from '../../../../live/gateway/record/wait-metrics.ts';
import { withTimeout } from '../../../../util/async/with-timeout.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import {
  archive,
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  locateNowhere,
  newControlPlane,
  pause,
  startKit as startAnyKit,
  stopKit,
  storedList,
  until,
} from './control-plane-kit.ts';
import { reportOf } from './fake-group.ts';

let kit: Kit;

function startKit(options: KitOptions = {}): Kit {
  return startAnyKit({ ...options, locate: locateNowhere });
}

function scenario(name: string, body: () => Promise<void>): void {
  test(name, () =>
    inVirtualTime(async () => {
      await body();
      kit.controlPlane.loop.core.check();
      stopKit(kit);
    }),
  );
}

const SOON = { hibernateAfterMin: 0.005, standbyWarmMin: 0 };

function processes({ agents }: Kit, id: string): string[] {
  return [...agents.groups.get(id)!.members.values()].map(({ process }) => process);
}

async function asleep(id: string): Promise<void> {
  await until(() => kit.controlPlane.table.get(id)!.isHibernatedOrArchived, 'it sleeps');
  await until(() => processes(kit, id).every((each) => each === 'resting'), 'no process is left');
}

scenario('an idle kernel hibernates, and its next cell wakes it', async () => {
  kit = startKit({ limits: SOON });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  await asleep(id);
  const cell = client.run('print 1', { cellId: 'x' });
  assert.is((await client.reply(cell))['execution_count'], 2);
  const said = client.of(cell, 'display_data').map(({ data }) => JSON.stringify(data));
  assert.match(said.join(), /the kernel woke from hibernation/);
  assert.ok(processes(kit, id).filter((each) => each === 'resting').length >= 1, 'one is enough');
});

scenario('after a restart, no note says that the variables are back', async () => {
  kit = startKit({ limits: SOON });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  const noteOfNextCell = async (): Promise<string> => {
    await asleep(id);
    const cell = client.run('print 1', { cellId: 'x' });
    await client.reply(cell);
    return JSON.stringify(client.of(cell, 'display_data'));
  };
  await client.reply(client.run('print 1'));
  await asleep(id);
  await kit.controlPlane.kernels.restart(id);
  assert.not.match(await noteOfNextCell(), 'with its variables');
  assert.match(await noteOfNextCell(), 'with its variables');
});

for (const replicas of [1, 3])
  scenario(
    `cells say why a kernel of ${replicas} does not wake, and run once it does`,
    async () => {
      kit = startKit({ hosts: replicas, config: { replicas }, limits: SOON });
      const { agents, controlPlane } = kit;
      const registry = new Registry();
      registerPendingCellMetrics(registry, controlPlane.table);
      const id = await create(kit);
      const client = new Client('s').attach(controlPlane, id);
      await client.reply(client.run('print 1'));
      await asleep(id);
      agents.startFailure = 'no image mistyped:1';
      for (const host of agents.hosts) agents.broken.add(host);
      const [first, second] = [1, 2].map(() => client.run('print 1', { cellId: 'x' }));
      const shown = (): string =>
        JSON.stringify(
          ['display_data', 'update_display_data'].map((type) => client.of(first!, type)),
        );
      await until(() => /does not start on h\d: no image mistyped:1/.test(shown()), 'the reason');
      await until(
        () => controlPlane.table.get(id)!.life.failedStarts >= replicas,
        'all replicas have failed',
      );
      const metrics = await registry.metrics();
      assert.match(metrics, 'nbos_cells_pending{reason="start-failed"} 1');
      assert.match(metrics, 'nbos_cells_pending{reason="earlier-cell"} 1');
      agents.mend();
      assert.is((await client.reply(second!))['execution_count'], 3);
      assert.equal([...controlPlane.table.get(id)!.members.keys()], [1, 2, 3].slice(0, replicas));
    },
  );

scenario(
  'messages wait for a kernel that wakes up to a limit, beyond which senders are told',
  async () => {
    kit = startKit({ limits: { ...SOON, maxQueuedBytes: 10_000 } });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await asleep(id);
    const [, second, third] = [1, 2, 3].map(() =>
      client.ask('comm_msg', { data: 'x'.repeat(6_000) }),
    );
    const request = client.ask('complete_request', { code: 'x', cursor_pos: 1 });
    assert.is(kit.controlPlane.table.get(id)!.routing.held.length, 2);
    assert.is(client.text(second!), '');
    assert.match(client.text(third!), /not delivered/);
    assert.is((await client.reply(request, 'complete_reply'))['ename'], 'KernelBusy');
  },
);

scenario('kernels that fall asleep together end a few processes of a host at a time', async () => {
  kit = startKit({ limits: { hibernateAfterMin: 60, standbyWarmMin: 0, sleepsAtOnce: 1 } });
  const ids = [await create(kit), await create(kit), await create(kit)];
  const members = () =>
    [...kit.controlPlane.table].flatMap((kernel) => [...kernel.members.values()]);
  await until(() => members().filter(({ ready }) => ready).length === 9, 'all run');
  for (const kernel of kit.controlPlane.table) kernel.mutable.activity.lastActivityMs = 0;
  void kit.controlPlane.lifecycle.hibernate(kit.controlPlane.table.get(ids[2]!)!, false);
  kit.controlPlane.lifecycle.tick();
  // Any two kernels share a host. The user of the third has asked, and the others wait whole.
  const ending = members().map(({ rest }) => Number(rest.endingSince !== undefined));
  assert.is(ending.join(''), '000000111');
  for (const id of ids) await asleep(id);
});

scenario(
  'a manual hibernation is refused during a cell, and names what would be lost',
  async () => {
    kit = startKit({ limits: { hibernateAfterMin: 0, standbyWarmMin: 0 } });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    const kernel = kit.controlPlane.table.get(id)!;
    const send = (force: boolean) => () => kit.controlPlane.lifecycle.hibernate(kernel, force);
    client.run('hang');
    await until(() => kernel.running !== undefined, 'it runs');
    assert.throws(send(true), /A cell runs/);
    await kit.controlPlane.kernels.interrupt(id);
    await until(() => kernel.cells.size === 0, 'it is idle');
    Object.assign(kernel.report, {
      unreplicated: [
        { name: 'f', reason: 'an open file' },
        { name: 's', reason: 'socket of type socket' },
      ],
    });
    assert.throws(send(false), /f: an open file; s: socket$/);
    assert.not.ok(kernel.isHibernatedOrArchived);
    await send(true)();
    await asleep(id);
    assert.throws(send(true), /sleeps already/);
    // The others must not be woken, as they are for a notebook that was used a moment ago.
    await pause(1_500);
    assert.ok(processes(kit, id).every((each) => each === 'resting'));
    const cell = client.run('print 1', { cellId: 'x' });
    assert.is((await client.reply(cell))['status'], 'ok');
    assert.match(JSON.stringify(client.received), 'with its saved variables');
    const { accepted, event } = kit.agents.lastLosses!;
    assert.equal([accepted, event], ['pins', 'hibernation']);
    assert.is(kernel.life.sleep, 'when-idle');
  },
);

scenario(
  'complete_request wakes a hibernated kernel, and kernel_info_request does not',
  async () => {
    kit = startKit({ limits: SOON });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    await asleep(id);
    await client.reply(client.ask('kernel_info_request', {}), 'kernel_info_reply');
    await client.reply(client.ask('comm_info_request', {}), 'comm_info_reply');
    await pause(50);
    assert.ok(kit.controlPlane.table.get(id)!.isHibernatedOrArchived);
    await client.reply(
      client.ask('complete_request', { code: 'pri', cursor_pos: 3 }),
      'complete_reply',
    );
    assert.not.ok(kit.controlPlane.table.get(id)!.isHibernatedOrArchived);
  },
);

scenario(
  'an unsaveable variable keeps a kernel awake, and its status names the variable',
  async () => {
    kit = startKit({ limits: SOON });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    const kernel = kit.controlPlane.table.get(id)!;
    Object.assign(kernel.report, { unreplicated: [{ name: 'f', reason: 'an open file' }] });
    await pause(1_500);
    assert.not.ok(kernel.isHibernatedOrArchived);
    assert.is(kernel.unsavedStateText, 'f: an open file');
    Object.assign(kernel.report, { unreplicated: [] });
    await asleep(id);
  },
);

scenario('after hibernatePinnedAfterMin a kernel sleeps whatever it holds', async () => {
  kit = startKit({ limits: { hibernateAfterMin: 0, hibernatePinnedAfterMin: 0.005 } });
  const id = await create(kit);
  Object.assign(kit.controlPlane.table.get(id)!.report, { pinned: ['a thread'] });
  await asleep(id);
  assert.ok(kit.agents.requests.every((each) => each.t !== 'rest-replica' || each.force));
});

scenario(
  'a leftover that is in use refuses the hibernation that somebody else asks for',
  async () => {
    kit = startKit();
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    const kernel = kit.controlPlane.table.get(id)!;
    await until(() => kernel.cells.size === 0, 'it is idle');
    const unreplicated = [{ name: 'y', reason: 'graph' }];
    Object.assign(kernel.report, { unreplicated, pinned: ['y: graph'], pinKinds: ['graph'] });
    assert.throws(
      () => kit.controlPlane.lifecycle.hibernate(kernel, false, { by: 'root' }),
      /y: graph/,
    );
    await kit.controlPlane.lifecycle.hibernate(kernel, true, { by: 'root' });
    await asleep(id);
    assert.is.not(kernel.saving.state, 'pinned');
  },
);

scenario(
  'the next gateway cannot know when a widget was used, and waits the whole time',
  async () => {
    const limits = { hibernateAfterMin: 0, hibernatePinnedAfterMin: 60 };
    kit = startKit({ limits });
    const pinned = kit.controlPlane.table.get(await create(kit));
    await until(() => [...pinned!.members.values()].every(({ ready }) => ready), 'all run');
    // As in a report: the last cell began long before this gateway.
    Object.assign(pinned!.report, { pinned: ['a widget'] });
    pinned!.activity.used(0);
    kit.controlPlane.lifecycle.tick();
    assert.not.ok(pinned!.isHibernatedOrArchived);
  },
);

scenario('standbys are warm only while the notebook is in use', async () => {
  kit = startKit({ limits: { hibernateAfterMin: 0, standbyWarmMin: 0.025 } });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  const warm = (): number => processes(kit, id).filter((each) => each === 'ready').length;
  await until(() => warm() === 3, 'all are warm');
  await until(() => warm() === 1, 'the executor alone has a process');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  await until(() => warm() === 3, 'and the others again');
  await until(() => warm() === 1, 'for a while');
  const kernel = kit.controlPlane.table.get(id)!;
  kit.agents.kill(kernel.members.get(kernel.executor)!.host);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok', 'a cold one takes over');
});

scenario('a kernel sleeps on under the next gateway, and wakes under it', async () => {
  kit = startKit({ limits: SOON });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  await asleep(id);
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents, {}, SOON);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await pause(1_200);
  assert.ok(kit.controlPlane.table.get(id)!.isHibernatedOrArchived);
  const again = new Client('t').attach(kit.controlPlane, id);
  assert.is((await again.reply(again.run('print 1')))['execution_count'], 2);
});

scenario(
  'a replica that reports late to a new gateway hibernates and wakes with its kernel',
  async () => {
    const limits = { hibernateAfterMin: 0, standbyWarmMin: 0 };
    kit = startKit({ limits });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    void kit.controlPlane.lifecycle.hibernate(kit.controlPlane.table.get(id)!, true);
    await asleep(id);
    kit.controlPlane.close();
    kit.agents.cut('h3', true);
    kit.controlPlane = newControlPlane(kit.agents, {}, limits);
    kit.agents.connect(kit.controlPlane, ['h1', 'h2']);
    await kit.controlPlane.recovery.done;
    kit.agents.cut('h3', false);
    kit.agents.hello('h3');
    await until(
      () => kit.controlPlane.table.get(id)!.isHibernatedOrArchived,
      'it sleeps on all hosts',
    );
    const again = new Client('t').attach(kit.controlPlane, id);
    await again.reply(again.run('print 1'));
    await until(() => processes(kit, id).every((each) => each === 'ready'), 'all have a process');
  },
);

scenario('a restart wakes a kernel that sleeps', async () => {
  kit = startKit({ limits: SOON });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  await asleep(id);
  await kit.controlPlane.kernels.restart(id);
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 1);
});

scenario('a host with kernels that sleep can be emptied', async () => {
  kit = startKit({ hosts: 4, limits: SOON });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  await asleep(id);
  const kernel = kit.controlPlane.table.get(id)!;
  const host = [...kernel.members.values()][0]!.host;
  kit.controlPlane.drains.begin(kit.controlPlane.hosts.get(host)!);
  await until(() => [...kernel.members.values()].every((each) => each.host !== host), 'moved');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

const FORGET = { ...SOON, forgetAfterDays: 0.02 / 86_400 };

function logsOf({ agents }: Kit, id: string): number {
  return agents.groups.get(id)?.members.size ?? 0;
}

scenario(
  'a long-hibernated kernel is archived to the store, and its next cell restores it',
  async () => {
    kit = startKit({ limits: SOON });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    kit.controlPlane.close();
    const archived = storedList();
    kit.controlPlane = controlPlaneOver(kit.agents, { limits: FORGET, files: { archived } });
    kit.agents.connect(kit.controlPlane);
    await until(() => kit.controlPlane.table.get(id)?.isArchived === true, 'it is in the store');
    await until(() => logsOf(kit, id) === 0, 'no host has a log');
    assert.equal(
      archived.kernels.map(({ meta }) => meta.kernel),
      [id],
    );

    kit.controlPlane.close();
    kit.controlPlane = controlPlaneOver(kit.agents, { limits: SOON, files: { archived } });
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    const kernel = kit.controlPlane.table.get(id)!;
    assert.ok(kernel.isHibernatedOrArchived && kernel.isArchived, 'the next gateway knows it');
    assert.is(logsOf(kit, id), 0);
    const again = new Client('t').attach(kit.controlPlane, id);
    assert.is((await again.reply(again.run('print 1')))['execution_count'], 2);
    assert.equal(archived.kernels, []);
  },
);

scenario(
  'a kernel listed as archived in a backup continues from the newer state on its hosts',
  async () => {
    kit = startKit();
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    const { meta, executor } = kit.controlPlane.table.get(id)!;
    const { epoch, nextCell, nextAttempt, count } = kit.controlPlane.table.get(id)!.cellQueue;
    const numbers = { applied: 0, epoch, executor, nextCell, nextAttempt, count };
    const ids = [client.run('print 1'), client.run('print 1')];
    for (const each of ids) await client.reply(each);
    kit.controlPlane.close();
    const archived = storedList([{ meta, ...numbers }]);
    kit.controlPlane = controlPlaneOver(kit.agents, { files: { archived } });
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    assert.not.ok(kit.controlPlane.table.get(id)!.isArchived);
    assert.equal([logsOf(kit, id), archived.kernels], [3, []]);
    const again = new Client('t').attach(kit.controlPlane, id);
    assert.is((await again.reply(again.run('print 1')))['execution_count'], 3);
  },
);

scenario(
  'a kernel stays on its hosts if the list of archived kernels cannot be written',
  async () => {
    let asked = 0;
    const write = (): void => {
      asked++;
      throw new Error('no space');
    };
    kit = startKit({ limits: FORGET, files: { archived: { ...storedList(), write } } });
    const id = await create(kit);
    await until(() => asked > 0, 'the list was to be written');
    assert.not.ok(kit.controlPlane.table.get(id)!.isArchived);
    assert.is(logsOf(kit, id), 3);
  },
);

/** A kernel that has run a cell, under a gateway whose list of stored kernels outlives it. */
async function used(options: KitOptions = {}) {
  const files = { archived: storedList() };
  kit = startKit({ ...options, files });
  const id = await create(kit);
  const kernel = kit.controlPlane.table.get(id)!;
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  await until(() => [...kernel.members.values()].every(({ ready }) => ready), 'all are warm');
  const sleep = (): Promise<void> => {
    void kit.controlPlane.lifecycle.hibernate(kernel, false);
    return asleep(id);
  };
  const store = async (): Promise<void> => {
    await sleep();
    await until(() => !kernel.isFallingAsleep, 'its last changes are in the log');
    await archive(kit, kernel);
    await until(() => logsOf(kit, id) === 0, 'no host has a log');
  };
  const countUnderNextGateway = async (): Promise<unknown> => {
    kit.controlPlane.close();
    kit.controlPlane = controlPlaneOver(kit.agents, { limits: LONG_TIMEOUTS, files });
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    const again = new Client('t').attach(kit.controlPlane, id);
    return (await again.reply(again.run('print 1')))['execution_count'];
  };
  return { id, kernel, client, sleep, store, countUnderNextGateway };
}

/** No host counts as silent because the machine is busy. */
const LONG_TIMEOUTS = { suspectMs: 30_000, patienceLeastMs: 60_000 };

scenario(
  'a kernel is not lost when its store seems empty and the gateway ends while it wakes',
  async () => {
    const { id, kernel, client, store, countUnderNextGateway } = await used({
      limits: LONG_TIMEOUTS,
    });
    await store();
    const saved = kit.agents.saved.get(id)!;
    kit.agents.saved.clear();
    client.run('print 1');
    await until(() => kernel.life.lastFailure !== '' || !kernel.restoring, 'the store was asked');
    assert.match(kit.controlPlane.waiting.textsOf(kernel, 'owner').reason, /does not have it/);
    kit.agents.saved.set(id, saved);
    assert.is(await countUnderNextGateway(), 2);
  },
);

scenario('the restart of a kernel in the store holds under the next gateway', async () => {
  const { id, store, countUnderNextGateway } = await used({ limits: LONG_TIMEOUTS });
  await store();
  await kit.controlPlane.kernels.restart(id);
  assert.is(await countUnderNextGateway(), 1);
});

scenario('standbys get warm while the first cell after a sleep still runs', async () => {
  const { id, client, sleep } = await used({ limits: LONG_TIMEOUTS });
  await sleep();
  client.run('hang');
  await until(() => processes(kit, id).every((each) => each === 'ready'), 'all have a process');
});

scenario(
  'a cell that comes while its kernel falls asleep does not get the process that ends',
  async () => {
    const { kernel, client } = await used({ limits: LONG_TIMEOUTS });
    const { host, member } = kernel.servingReplica()!;
    void kit.controlPlane.lifecycle.hibernate(kernel, false);
    const cell = client.run('print 1');
    const old = reportOf(kernel.id, kit.agents.groups.get(kernel.id)!, member);
    kit.controlPlane.notice(host, { t: 'agent-beat', at: Date.now(), positions: [old] }, []);
    assert.is(kernel.servingReplica(), undefined);
    assert.is((await client.reply(cell))['status'], 'ok');
  },
);

scenario('a request that wakes a kernel goes to a replica that has its variables', async () => {
  const { kernel, client, sleep } = await used({ limits: LONG_TIMEOUTS });
  await sleep();
  kernel.mutable.cellQueue.executor = 0;
  const [first, joining, last] = [...kernel.members.values()];
  joining!.joined = false;
  client.ask('complete_request', { code: 'pri', cursor_pos: 3 });
  for (const { host, member } of [joining!, last!, first!])
    kit.controlPlane.notice(host, { t: 'replica-ready', kernel: kernel.id, member, pid: 1 }, []);
  assert.is(kernel.servingReplica(), last);
});

scenario('a kernel sleeps while one of its hosts is lost', async () => {
  const { kernel } = await used({ hosts: 3 });
  kit.agents.kill('h3');
  await until(() => !kit.controlPlane.hosts.isUp('h3'), 'the host is lost');
  void kit.controlPlane.lifecycle.hibernate(kernel, false);
  await until(() => kernel.isHibernatedOrArchived, 'it sleeps');
});

scenario(
  'a notebook that was opened lately stays on its hosts, though it ran no cell',
  async () => {
    const { kernel, client, sleep } = await used({
      limits: { ...LONG_TIMEOUTS, keepAwakeDays: 3 },
    });
    await sleep();
    client.attachment!.detach();
    const other = kit.controlPlane.table.get(await create(kit))!;
    for (const each of [kernel, other]) each.mutable.activity.lastActivityMs = 0;
    await until(() => other.isArchived, 'a kernel that nobody opened is in the store');
    assert.not.ok(kernel.isArchived);
  },
);

let ended: Promise<unknown>;

/** A kernel on its way to sleep. The host of its executor answers as the test says. */
async function fallingAsleep(answer: (rest: () => Promise<unknown>) => Promise<unknown>) {
  kit = startKit({ limits: { hibernateAfterMin: 0, standbyWarmMin: 0 } });
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  const kernel = kit.controlPlane.table.get(id)!;
  await until(() => [...kernel.members.values()].every(({ ready }) => ready), 'all run');
  const request = kit.agents.request.bind(kit.agents);
  kit.agents.request = (host, asked) =>
    asked.t === 'rest-replica' && asked.member === kernel.executor
      ? answer(() => request(host, asked))
      : request(host, asked);
  ended = kit.controlPlane.lifecycle.hibernate(kernel, false);
  return kernel;
}

scenario(
  'no standby wakes and no archiving starts until the last changes are in the log',
  async () => {
    const kernel = await fallingAsleep(() => new Promise(() => {}));
    await archive(kit, kernel);
    assert.not.ok(kernel.isArchived);
    // No host has room for the cell, so all replicas would be woken.
    kernel.mutable.life.meta = { ...kernel.meta, need: { ...kernel.meta.need, gpuMillis: 1e6 } };
    new Client('t').attach(kit.controlPlane, kernel.id).run('print 1', { nbos: { gpus: 1 } });
    const woken = [...kernel.members.values()].filter(({ rest }) => !rest.isCold);
    assert.equal(
      woken.map(({ member }) => member),
      [kernel.executor],
    );
  },
);

scenario('a process that ends after the gateway has stopped waiting counts as asleep', async () => {
  const kernel = await fallingAsleep((rest) => {
    void rest();
    return Promise.reject(new NbosError('link-timeout', 'no answer'));
  });
  await until(() => !kernel.isFallingAsleep, 'the gateway has stopped waiting');
  await asleep(kernel.id);
});

scenario('a kernel whose last changes cannot be saved stays awake', async () => {
  const full = new NbosError('disk-full', 'full');
  const kernel = await fallingAsleep(() => pause(1).then(() => Promise.reject(full)));
  assert.is(await ended.catch((error) => error), full);
  await until(() => [...kernel.members.values()].every(({ ready }) => ready), 'all run again');
  assert.is(kernel.life.sleep, 'when-idle');
});

/** A kernel that sleeps, with a save for its archiving that takes a second. */
async function beingArchived() {
  const kept = await used({ limits: LONG_TIMEOUTS });
  await kept.sleep();
  await until(() => !kept.kernel.isFallingAsleep, 'its last changes are in the log');
  const request = kit.agents.request.bind(kit.agents);
  kit.agents.request = async (host, asked) => {
    const answer = await request(host, asked);
    if (asked.t === 'save-replica') await pause(1_000);
    return answer;
  };
  void archive(kit, kept.kernel);
  await until(() => kit.agents.saved.has(kept.id), 'the store has it');
  return kept;
}

scenario('a kernel that works and sleeps again during a slow save stays on its hosts', async () => {
  const { id, client, sleep } = await beingArchived();
  await client.reply(client.run('set x'));
  await sleep();
  await pause(2_000);
  assert.is(logsOf(kit, id), 3);
});

scenario('a gateway that exits during the save leaves the kernel on its hosts', async () => {
  const { id } = await beingArchived();
  kit.controlPlane.close();
  await pause(2_000);
  assert.is(logsOf(kit, id), 3);
});

scenario('renames without a majority wait as one entry, and the last name holds', async () => {
  const { id, kernel } = await used({ limits: LONG_TIMEOUTS });
  const away = [...kernel.members.values()].slice(1).map(({ host }) => host);
  for (const host of away) kit.agents.kill(host);
  const rename = (name: number) =>
    kit.controlPlane.kernels.annotate(id, { path: 'a.ipynb', name: `n${name}`, type: '', id: 's' });
  await Promise.all(Array.from({ length: 100 }, (_, name) => rename(name)));
  const group = kit.agents.groups.get(id)!;
  const before = group.index;
  for (const host of away) kit.agents.hello(host);
  await until(() => group.log.meta!.name === 'n99', 'the log has the name');
  assert.is(group.index, before + 2);
});

scenario('a restart while the store is read leaves no variables', async () => {
  const { id, kernel, client, store } = await used({ limits: LONG_TIMEOUTS });
  await client.reply(client.run('set x'));
  await store();
  kit.agents.startMs = 500;
  client.run('print 1');
  await until(() => kernel.life.log.kind === 'restoring', 'the store is being read');
  await kit.controlPlane.kernels.restart(id);
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 1);
  assert.is(kit.agents.groups.get(id)!.log.units.size, 0);
});

scenario(
  'a request to sleep is answered only after a process that was starting has ended',
  async () => {
    kit = startKit({ hosts: 1, config: { replicas: 1 } });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    const kernel = kit.controlPlane.table.get(id)!;
    const about = { kernel: id, member: kernel.executor };
    kit.controlPlane.notice('h1', { t: 'process-died', ...about, exit: 'code 1' }, []);
    const stateAtAnswer = kit.controlPlane.lifecycle
      .hibernate(kernel, false)
      .then(() => kernel.isHibernatedOrArchived);
    await pause(10);
    kit.controlPlane.notice('h1', { t: 'replica-ready', ...about, pid: 7 }, []);
    assert.ok(await stateAtAnswer);
  },
);

scenario(
  'a cell that wakes a kernel while its process ends does not fail the request',
  async () => {
    kit = startKit({ hosts: 1, config: { replicas: 1 } });
    const id = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1'));
    const kernel = kit.controlPlane.table.get(id)!;
    const refusal = kit.controlPlane.lifecycle.hibernate(kernel, true).catch(String);
    assert.ok(kernel.isHibernatedOrArchived, 'the toolbar says so');
    await client.reply(client.run('print 2'));
    assert.is(await refusal, undefined);
  },
);

const BOSS = { id: 'boss', admin: true };
const HOUR_MS = 3_600_000;

/** Ann's kernel with a generator. Its last save lasts until `finishSave` is called. */
async function withSlowSave(options: KitOptions = {}) {
  const { id, kernel, client } = await used(options);
  const { controlPlane, agents } = kit;
  const pin = { unreplicated: [], pinned: ['g: generator'], pinKinds: ['value'], stateBytes: 1 };
  const { host, member } = kernel.servingReplica()!;
  controlPlane.notice(host, { t: 'kernel-state', kernel: id, savedMs: 0, ...pin }, []);
  const saved = Promise.withResolvers<void>();
  const request = agents.request.bind(agents);
  let isSaving = false;
  agents.request = (to, asked, ms = HOUR_MS) => {
    isSaving ||= asked.t === 'rest-replica' && asked.member === member;
    // An agent starts and ends a kernel's processes one request at a time.
    if (to !== host || !isSaving || !['rest-replica', 'start-replica'].includes(asked.t))
      return request(to, asked);
    const answer = saved.promise.then(() => request(to, asked));
    return withTimeout(answer, ms, () => new NbosError('link-timeout', 'no answer'));
  };
  const recorded = () => controlPlane.interventions.seenBy(BOSS).map(({ action }) => action);
  const shown = () => [controlPlane.states.of(kernel).is, requestedHibernationOf(kernel)?.step];
  return { kernel, client, host, finishSave: saved.resolve, recorded, shown };
}

for (const hosts of [1, 3]) {
  const site = { hosts, config: { replicas: hosts } };

  scenario(`a hibernation shows its progress through a long save, on ${hosts} hosts`, async () => {
    const { kernel, client, finishSave, recorded, shown } = await withSlowSave(site);
    const ended = kit.controlPlane.kernels.hibernate(kernel, true, BOSS);
    await pause(150_000);
    assert.equal(shown(), ['saving', 'saving']);
    assert.throws(() => kit.controlPlane.kernels.hibernate(kernel, true, BOSS), /hibernating/);
    finishSave();
    await ended;
    assert.equal([...shown(), ...recorded()], ['hibernated', 'done', 'hibernate']);
    const cell = client.run('print 1', { cellId: 'x' });
    await client.reply(cell);
    assert.match(client.text(cell), 'boss (an administrator) hibernated this kernel');
  });

  scenario(`a cell waits for a long save, and names who asked, on ${hosts} hosts`, async () => {
    const { kernel, client, finishSave, recorded } = await withSlowSave(site);
    const ended = kit.controlPlane.kernels.hibernate(kernel, true, BOSS);
    await pause(5_000);
    const cell = client.run('print 1', { cellId: 'x' });
    await pause(90_000);
    assert.is(kernel.cellQueue.count, 1, 'no other replica runs it without the last changes');
    finishSave();
    await Promise.all([ended, client.reply(cell)]);
    assert.match(client.text(cell), 'boss (an administrator) hibernated this kernel');
    assert.equal(recorded(), ['hibernate']);
  });
}

/** As `withSlowSave`, while a standby takes `ms` to move. */
async function duringMove(ms: number) {
  const slow = await withSlowSave({ hosts: 4 });
  const { loop } = kit.controlPlane;
  const session = loop.core.state.sessions[slow.kernel.session]!;
  const replica = (session.lastReplica + 1) % 3;
  kit.agents.startMs = ms;
  loop.post({ kind: 'move-requested', session: session.id, replica, host: -1 });
  await until(() => session.migrations.length > 0, 'the standby moves');
  return slow;
}

scenario('a process that ends after a move is reported, though a cell follows', async () => {
  const { kernel, client, finishSave, recorded, shown } = await duringMove(3_000);
  const ended = kit.controlPlane.kernels.hibernate(kernel, true, BOSS);
  await pause(100);
  assert.equal([...shown(), ...recorded()], ['saving', 'waiting']);
  await until(() => kernel.isFallingAsleep, 'its process ends');
  kit.agents.startMs = 0;
  const cell = client.run('print 1', { cellId: 'x' });
  finishSave();
  await Promise.all([ended, client.reply(cell)]);
  assert.match(client.text(cell), 'boss (an administrator) hibernated this kernel');
});

scenario('a cell that comes before the process ends cancels the hibernation', async () => {
  const { kernel, client, recorded, shown } = await duringMove(3_000);
  const refusal = kit.controlPlane.kernels.hibernate(kernel, true, BOSS).catch(String);
  await client.reply(client.run('print 1'));
  assert.match(String(await refusal), 'stays awake: it was used meanwhile');
  await pause(10_000);
  assert.equal([...shown(), ...recorded()], ['idle', 'refused']);
  assert.ok(kit.agents.requests.every(({ t }) => t !== 'rest-replica'));
});

scenario('a hibernation that was reported as failed does not happen later', async () => {
  const { kernel, finishSave, recorded, shown } = await duringMove(30_000);
  Object.assign(kit.controlPlane.limits, { moveMs: 10_000 });
  finishSave();
  const refusal = await kit.controlPlane.kernels.hibernate(kernel, true, BOSS).catch(String);
  assert.match(String(refusal), 'still starting or moving');
  await pause(120_000);
  assert.equal([...shown(), ...recorded()], ['idle', 'refused']);
});

scenario('a hibernation outlasts a lost link', async () => {
  let failures = 1;
  const kernel = await fallingAsleep((rest) =>
    failures-- > 0 ? Promise.reject(new NbosError('link-lost', 'no link')) : rest(),
  );
  await ended;
  assert.ok(kernel.isHibernatedOrArchived);
});

test.run();
