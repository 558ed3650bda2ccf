import * as assert from 'uvu/assert';
import { SpareHostProvisioner } from '../../../../live/gateway/control/hosts/spare-host-provisioner.ts';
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
  storedList,
  until,
} from './control-plane-kit.ts';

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
  kit.controlPlane.notice('h1', { t: 'agent-beat', at, timeLimitMs: LIMIT_MS, positions: [] }, []);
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
    provisioner: (hosts) => new SpareHostProvisioner(hosts),
    files: { archived: storedList() },
    connected: [],
  };
  kit = startKit(options);
  id = await create(kit);
  assert.is(kit.controlPlane.loop.core.state.hosts.length, 0, 'opening a notebook needs no host');
  client = new Client('s').attach(kit.controlPlane, id);
  kit.agents.hello('h1');
  await runs();
});
test.after.each(() => stopKit(kit));

test('a host serves until its successor is up, and then its kernels move', async () => {
  const { pending } = kit.controlPlane.loop.core.state;
  minutesLeft(31);
  assert.is(pending.length, 0);
  minutesLeft(29);
  minutesLeft(28);
  assert.is(pending.length, 1);
  await runs();
  kit.agents.hello('h2');
  await until(() => kit.controlPlane.hosts.isUp('h2'), 'the successor is up');
  minutesLeft(27);
  await until(() => !kit.controlPlane.hosts.isUp('h1'), 'the old host is released');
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
  await until(() => kit.controlPlane.table.get(id)!.isArchived, 'the kernel is archived');
  kit.agents.hello('h2');
  await runs();
});

test('a sleeping kernel holds no host', async () => {
  await kit.controlPlane.lifecycle.hibernate(kit.controlPlane.table.get(id)!, false);
  await until(() => !kit.controlPlane.hosts.isUp('h1'), 'the host is released');
  await runs();
});

test('the next gateway knows an awake kernel, and adopts it if its host lives', async () => {
  await pause(1_500);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, options);
  assert.ok(kit.controlPlane.table.get(id)!.isArchived);
  kit.agents.connect(kit.controlPlane, ['h1']);
  await kit.controlPlane.recovery.done;
  assert.not.ok(kit.controlPlane.table.get(id)!.isArchived);
  client = new Client('t').attach(kit.controlPlane, id);
  await runs();
});

const ENDINGS: Record<string, () => Promise<void>> = {
  'its host is replaced': async () => {
    minutesLeft(29);
    kit.agents.hello('h2');
    await until(() => kit.controlPlane.hosts.isUp('h2'), 'the successor is up');
    minutesLeft(27);
    await until(() => !kit.controlPlane.hosts.isUp('h1'), 'the old host is released');
  },
  'its host ends without a successor': async () => {
    minutesLeft(1);
    kit.agents.kill('h1');
    await until(() => !kit.controlPlane.hosts.isUp('h1'), 'the host is lost');
    kit.agents.hello('h2');
  },
};

for (const [when, end] of Object.entries(ENDINGS))
  test(`a kernel of another language is pinned, and tells of its loss when ${when}`, async () => {
    const bash = await create(kit, {}, 'bash');
    const other = new Client('b').attach(kit.controlPlane, bash);
    const lost = async (): Promise<string> => {
      assert.is((await other.reply(other.run('print 1')))['status'], 'ok');
      return kit.agents.lastLosses?.texts.join() ?? '';
    };
    assert.is(await lost(), '');
    assert.ok(
      kit.controlPlane.loop.core.state.sessions[kit.controlPlane.table.get(bash)!.session]!.pinned,
    );
    await end();
    assert.match(await lost(), 'has a new process. Its variables are lost');
    assert.is(await lost(), '');
  });

test.run();
