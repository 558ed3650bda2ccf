import * as assert from 'uvu/assert';
import { HostPool } from '../../../live/gateway/hosts/host-pool.ts';
import { virtualSuite } from '../../virtual-time.ts';
import {
  brainOver,
  Client,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  storedList,
  until,
} from './brain-kit.ts';

const test = virtualSuite();
const LIMIT_MS = 4 * 3_600_000;
let options: KitOptions;
let kit: Kit;
let id: string;
let client: Client;

async function runs(): Promise<void> {
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
}

function minutesLeft(minutes: number): void {
  const at = LIMIT_MS - minutes * 60_000;
  kit.brain.notice('h1', { t: 'agent-beat', at, timeLimitMs: LIMIT_MS, positions: [] }, []);
}

test.before.each(async () => {
  options = {
    config: {
      minHosts: 0,
      bufferHosts: 0,
      replicas: 1,
      scaling: 'on-demand',
      emptyHostHoldMs: 500,
    },
    provisioner: (hosts) => new HostPool(hosts),
    files: { forgotten: storedList() },
    connected: [],
  };
  kit = startKit(options);
  id = await create(kit);
  assert.is(kit.brain.loop.core.state.hosts.length, 0, 'opening a notebook needs no host');
  client = new Client('s').attach(kit.brain, id);
  kit.agents.hello('h1');
  await runs();
});
test.after.each(() => stopKit(kit));

test('a host serves until its successor is up, and then its kernels move', async () => {
  const { pending } = kit.brain.loop.core.state;
  minutesLeft(31);
  assert.is(pending.length, 0);
  minutesLeft(29);
  minutesLeft(28);
  assert.is(pending.length, 1);
  await runs();
  kit.agents.hello('h2');
  await until(() => kit.brain.hosts.isUp('h2'), 'the successor is up');
  minutesLeft(27);
  await until(() => !kit.brain.hosts.isUp('h1'), 'the old host is released');
  await runs();
});

test('without a successor, the cell is interrupted and the kernel is archived', async () => {
  const cell = client.run('hang');
  await pause(100);
  minutesLeft(4);
  await client.reply(cell);
  assert.match(client.text(cell), 'time limit');
  await pause(100);
  minutesLeft(3);
  await until(() => kit.brain.table.get(id)!.isForgotten, 'the kernel is archived');
  kit.agents.hello('h2');
  await runs();
});

test('a sleeping kernel holds no host', async () => {
  await kit.brain.lifecycle.hibernate(kit.brain.table.get(id)!, false);
  await until(() => !kit.brain.hosts.isUp('h1'), 'the host is released');
  await runs();
});

test('the next gateway knows an awake kernel, and adopts it if its host lives', async () => {
  await pause(1_500);
  kit.brain.close();
  kit.brain = brainOver(kit.agents, options);
  assert.ok(kit.brain.table.get(id)!.isForgotten);
  kit.agents.connect(kit.brain, ['h1']);
  await kit.brain.recovery.done;
  assert.not.ok(kit.brain.table.get(id)!.isForgotten);
  client = new Client('t').attach(kit.brain, id);
  await runs();
});

test.run();
