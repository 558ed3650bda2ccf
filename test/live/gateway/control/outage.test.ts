import * as assert from 'uvu/assert';
import { GATEWAY_LIMITS } from '../../../../live/gateway/limits.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
const MINUTE_MS = 60_000;
/** The times of a real site, instead of the kit's short ones. */
const limits = {
  beatMs: 500,
  suspectMs: 1_500,
  patienceLeastMs: 3_000,
  outageWaitMs: GATEWAY_LIMITS.outageWaitMs,
};
let kit: Kit;
test.after.each(() => {
  assert.equal(kit.agents.overlaps, []);
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function train(options: KitOptions = {}) {
  kit = startKit({ hosts: 3, heartbeatMs: 500, limits, ...options });
  kit.agents.savesAlone = true;
  const id = await create(kit);
  const client = new Client('a').attach(kit.controlPlane, id);
  await client.reply(client.run('set score'));
  const cell = client.run('hang', { cellId: 'c' });
  await until(() => kit.agents.begun.has(cell), 'the cell runs');
  await pause(1_000);
  const { members, executor } = kit.controlPlane.table.get(id)!;
  return { id, client, cell, host: members.get(executor)!.host };
}

function isAnswered(client: Client, cell: string): boolean {
  return client.of(cell, 'execute_reply').length > 0;
}

function notesOf(client: Client, cell: string): string {
  return JSON.stringify(
    ['display_data', 'update_display_data'].map((type) => client.of(cell, type)),
  );
}

async function replaceGateway(away: string): Promise<void> {
  kit.controlPlane.close();
  await pause(100);
  kit.controlPlane = controlPlaneOver(kit.agents, { limits });
  kit.agents.connect(
    kit.controlPlane,
    kit.agents.hosts.filter((host) => host !== away),
  );
  await kit.controlPlane.recovery.done;
}

for (const hosts of [2, 3, 4]) {
  test(`on ${hosts} hosts, a training outlasts an outage of nine minutes`, async () => {
    const { id, client, cell, host } = await train({ hosts });
    kit.agents.cut(host, true);
    await pause(2_500);
    assert.match(
      notesOf(client, cell),
      `${host} does not answer. The work goes on if that host is back within 10 minutes`,
    );
    kit.controlPlane.gone(host);
    await pause(9 * MINUTE_MS);
    kit.agents.cut(host, false);
    kit.agents.hello(host);
    await until(() => notesOf(client, cell).includes('for a while'), 'the note is taken back');
    kit.agents.end(id);
    assert.is((await client.reply(cell))['status'], 'ok');
  });

  test(`on ${hosts} hosts, an interrupt gives the cell up, once its host has paused it`, async () => {
    const { id, client, cell, host } = await train({ hosts });
    kit.agents.cut(host, true);
    await pause(2_100);
    client.ask('interrupt_request', {}, {}, 'control');
    const next = client.run('print 1', {}, { stop_on_error: false });
    await pause(300);
    assert.not(isAnswered(client, cell));
    assert.is((await client.reply(cell))['ename'], 'ExecutorLost');
    await client.reply(next);
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
    assert.ok(kit.agents.groups.get(id)!.log.units.has('score'));
  });
}

test('a cell on a healthy host is told that the other replicas are silent', async () => {
  const { client, cell, host } = await train();
  const others = kit.agents.hosts.filter((each) => each !== host);
  for (const each of others) kit.agents.cut(each, true);
  await pause(3_000);
  assert.match(notesOf(client, cell), `gets no answer from ${others.join(' and ')}`);
});

for (const isExecutorFirst of [true, false])
  test(`an idle kernel keeps its process if that host is the ${isExecutorFirst ? 'first' : 'second'} of two to return`, async () => {
    const { id, client, cell, host } = await train();
    kit.agents.end(id);
    await client.reply(cell);
    const away = [host, kit.agents.hosts.find((each) => each !== host)!];
    for (const each of away) kit.agents.cut(each, true);
    await pause(MINUTE_MS);
    for (const each of isExecutorFirst ? away : away.toReversed()) {
      kit.agents.cut(each, false);
      kit.agents.hello(each);
      await pause(5_000);
    }
    await client.reply(client.run('print 1'));
    const { members, executor } = kit.controlPlane.table.get(id)!;
    assert.is(members.get(executor)!.host, host);
  });

test('a replacement that fails while it joins leaves no vote behind', async () => {
  const { id, client, cell, host } = await train({ hosts: 4 });
  const { agents, controlPlane } = kit;
  agents.end(id);
  await client.reply(cell);
  const request = agents.request.bind(agents);
  let hasFailed = false;
  agents.request = async (to, asked) => {
    const answer = await request(to, asked);
    if (asked.t !== 'change-members' || asked.add === undefined || hasFailed) return answer;
    hasFailed = true;
    const { member, host: at } = asked.add;
    controlPlane.notice(
      at,
      { t: 'replica-failed', kernel: id, member, code: 'account-refused', message: 'refused' },
      [],
    );
    return answer;
  };
  const { members } = controlPlane.table.get(id)!;
  agents.kill([...members.values()].find((each) => each.host !== host)!.host);
  await pause(5 * MINUTE_MS);
  assert.ok(hasFailed);
  assert.is(members.size, 3);
  assert.equal([...agents.groups.get(id)!.addresses.keys()].sort(), [...members.keys()].sort());
});

test('the cell is given up after ten minutes', async () => {
  const { client, cell, host } = await train();
  kit.agents.kill(host);
  await pause(10 * MINUTE_MS - 1_000);
  assert.not(isAnswered(client, cell));
  assert.is((await client.reply(cell))['ename'], 'ExecutorLost');
});

test('a dead agent, a revoked host and a site without outageWaitMs do not wait', async () => {
  const cases: [KitOptions, (host: string) => unknown][] = [
    [{}, (host) => kit.agents.crash(host)],
    [{}, (host) => [kit.agents.kill(host), kit.controlPlane.hosts.revoke(host)]],
    [{ limits: { ...limits, outageWaitMs: 0 } }, (host) => kit.agents.cut(host, true)],
  ];
  for (const [options, lose] of cases) {
    const { client, cell, host } = await train(options);
    lose(host);
    await until(() => isAnswered(client, cell), 'the cell is given up', 4_000);
    stopKit(kit);
  }
});

test('an idle kernel on the same host fails over at once', async () => {
  const { id, client, host } = await train();
  kit.agents.end(id);
  const { table } = kit.controlPlane;
  for (let count = 0; ; count++) {
    assert.ok(count < 3, `no cell runs on ${host}`);
    const other = await create(kit);
    const cell = new Client(other).attach(kit.controlPlane, other).run('hang');
    await until(() => kit.agents.begun.has(cell), 'another cell runs');
    await pause(1_000);
    const { members, executor } = table.get(other)!;
    if (members.get(executor)!.host === host) break;
  }
  // A process with GPU state is asked to save it before a cell runs elsewhere.
  const kept = { cards: [1], keptMb: 500, canPark: true, canRestart: true };
  kit.agents.kept.set(`${host} ${id}`, { ...kept, state: 'resident' });
  await pause(1_000);
  kit.agents.cut(host, true);
  const cell = client.run('print 1');
  await until(() => isAnswered(client, cell), 'the cell runs elsewhere', 4_000);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.ok(kit.controlPlane.hosts.isUp(host), 'the other cell still waits');
});

test('an interrupt that the cell has caught before the outage does not count', async () => {
  const { id, client, cell, host } = await train();
  const { run } = kit.agents.groups.get(id)!;
  run!.end = () => undefined;
  await kit.controlPlane.kernels.interrupt(id);
  await pause(1_000);
  kit.agents.cut(host, true);
  await pause(MINUTE_MS);
  assert.not(isAnswered(client, cell));
});

test('the next gateway waits too, and for a host that goes by an older grace period', async () => {
  const older = { ...limits, patienceLeastMs: 30_000, outageWaitMs: 0 };
  const { id, host } = await train({ limits: older });
  await pause(10 * MINUTE_MS);
  kit.agents.cut(host, true);
  await replaceGateway(host);
  const kernel = kit.controlPlane.table.get(id)!;
  await pause(5_000);
  await kit.controlPlane.kernels.interrupt(id);
  await pause(20_000);
  assert.ok(kernel.running, 'its host pauses it only after 30 s');
  await until(() => kernel.running === undefined, 'the cell is given up');
});

test('a training outlasts an outage during which the gateway restarts', async () => {
  const { id, host } = await train({ hosts: 4 });
  kit.agents.cut(host, true);
  await replaceGateway(host);
  await pause(5 * MINUTE_MS);
  kit.agents.cut(host, false);
  kit.agents.hello(host);
  await pause(5_000);
  assert.is(kit.controlPlane.table.get(id)!.running?.state, 'running');
});

test('a cell that began on a site of one host is never given up, since it is never paused', async () => {
  const { client, cell } = await train({ hosts: 2, known: ['h1'], connected: ['h1'] });
  kit.agents.hello('h2');
  await pause(1_000);
  kit.agents.cut('h1', true);
  await pause(11 * MINUTE_MS);
  assert.not(isAnswered(client, cell));
});

test('a cell waits for a host that its peers cannot reach, until it is interrupted', async () => {
  const { id, client, cell, host } = await train();
  kit.agents.groups.get(id)!.run!.end = () => undefined;
  kit.agents.closedPorts.add(host);
  await pause(MINUTE_MS);
  assert.match(notesOf(client, cell), 'Interrupt it');
  await kit.controlPlane.kernels.interrupt(id);
  assert.is((await client.reply(cell))['ename'], 'ExecutorLost');
});

test.run();
