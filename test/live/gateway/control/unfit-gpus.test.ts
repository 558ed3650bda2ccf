import * as assert from 'uvu/assert';
import type { Host } from '../../../../core/state/host.ts';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import type { UnfitGpu } from '../../../../live/protocol/wire/unfit-gpu.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
/** What the gateway makes of GPUs that agents find unfit. */

let kit: Kit;
/** what the heartbeats of each host say */
let unfit: Map<string, readonly UnfitGpu[]>;
test.after.each(() => stopKit(kit));

async function start(options: KitOptions): Promise<void> {
  kit = startKit(options);
  const { controlPlane } = kit;
  unfit = new Map();
  const notice = controlPlane.notice.bind(controlPlane);
  controlPlane.notice = (host, said, frames) => {
    const unfitGpus = unfit.get(host) ?? [];
    notice(host, said.t === 'agent-beat' ? { ...said, unfitGpus } : said, frames);
  };
  await until(() => controlPlane.hosts.all().every(({ number }) => number !== -1), 'hosts are up');
}

function stateOf(host: string): Host {
  return kit.controlPlane.loop.core.state.hosts[kit.controlPlane.hosts.get(host)!.number]!;
}

function noteOf(host: string): string {
  return hostStatus(kit.controlPlane, kit.controlPlane.hosts.get(host)!).note;
}

const LOST = { cause: 'dead', reason: 'Xid 79, it has fallen off the bus', cells: [] } as const;
const FOREIGN = { cause: 'foreign', reason: 'process 7 (vllm) holds 900 MB', cells: [] } as const;

test('a GPU goes out of use, and comes back when its agent finds it well', async () => {
  await start({ hosts: 1, config: { gpusPerHost: 3, replicas: 1 } });
  // The agents of these tests have two of the three: the last one is never there.
  await until(() => stateOf('h1').excludedDevices === 0b100, 'the missing GPU is out');
  unfit.set('h1', [{ gpu: 1, ...LOST }]);
  await until(() => stateOf('h1').excludedDevices === 0b110, 'the lost GPU is out');
  assert.is(noteOf('h1'), 'GPU 1 is out of use: Xid 79, it has fallen off the bus');
  unfit.clear();
  await until(() => stateOf('h1').excludedDevices === 0b100, 'only that one is back');
  assert.is(noteOf('h1'), '');
});

test('a GPU with a foreign process is excluded only after the running cell ends', async () => {
  await start({ hosts: 1, config: { replicas: 1 } });
  const kernel = await create(kit, { KERNEL_GPUS: '2' });
  const client = new Client('a').attach(kit.controlPlane, kernel);
  const cell = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)?.running !== undefined, 'the cell runs');
  unfit.set('h1', [{ gpu: 0, ...FOREIGN }]);
  await until(() => noteOf('h1') !== '', 'the gateway has heard of it');
  assert.match(noteOf('h1'), /^GPU 0 goes out of use as soon as a cell leaves one: process 7/);
  assert.is(stateOf('h1').excludedDevices, 0);
  kit.agents.end(kernel);
  assert.is((await client.reply(cell))['status'], 'ok');
  await until(() => stateOf('h1').excludedDevices === 0b1, 'it is out');
  assert.match(noteOf('h1'), /^GPU 0 is out of use: process 7/);
});

test('the cell of a dead GPU ends with an error that names it, and others go on', async () => {
  await start({ hosts: 1, config: { replicas: 1 } });
  const kernels = [await create(kit), await create(kit)];
  const clients = kernels.map((kernel, at) => new Client(`${at}`).attach(kit.controlPlane, kernel));
  const cells = clients.map((client) => client.run('hang'));
  const running = kernels.map((kernel) => () => kit.controlPlane.table.get(kernel)?.running);
  await until(() => running.every((cell) => cell() !== undefined), 'both cells run');
  // The host has given the second kernel another GPU than core's state names.
  const [allocated] = running[1]!()!.devices;
  const held = { kernel: kernels[1]!, cell: running[1]!()!.cell };
  unfit.set('h1', [{ gpu: 1 - allocated!, ...LOST, cells: [held] }]);
  const reply = await clients[1]!.reply(cells[1]!);
  assert.is(reply['status'], 'error');
  const said = new RegExp(`GPU ${1 - allocated!} of h1 failed \\(Xid 79, .*\\) while the cell ran`);
  assert.match(String(reply['evalue']), said);
  assert.is(stateOf('h1').excludedDevices, 1 << allocated!);
  assert.ok(running[0]!() !== undefined, 'the other cell goes on');
  kit.agents.end(kernels[0]!);
  assert.is((await clients[0]!.reply(cells[0]!))['status'], 'ok');
  assert.is((await clients[1]!.reply(clients[1]!.run('print 1')))['status'], 'ok');
});

test('a failed GPU is excluded again after its host reconnects', async () => {
  await start({ hosts: 2, config: { replicas: 1 } });
  unfit.set('h1', [{ gpu: 0, ...LOST }]);
  await until(() => stateOf('h1').excludedDevices === 1, 'it is out');
  const before = kit.controlPlane.hosts.get('h1')!.number;
  kit.agents.cut('h1', true);
  await until(() => !kit.controlPlane.hosts.isUp('h1'), 'the host is lost');
  kit.agents.cut('h1', false);
  kit.agents.hello('h1');
  await until(() => kit.controlPlane.hosts.isUp('h1'), 'it is back');
  assert.is.not(kit.controlPlane.hosts.get('h1')!.number, before);
  await until(() => stateOf('h1').excludedDevices === 1, 'it is out again');
});

test('a waiting cell is told about the excluded GPU', async () => {
  await start({ hosts: 1, config: { replicas: 1 } });
  const { controlPlane } = kit;
  const kernel = await create(kit, { KERNEL_GPUS: '2' });
  unfit.set('h1', [{ gpu: 0, ...FOREIGN }]);
  await until(() => stateOf('h1').excludedDevices === 1, 'it is out');
  new Client('a').attach(controlPlane, kernel).run('print 1');
  const reason = (): string =>
    controlPlane.waiting.textsOf(controlPlane.table.get(kernel)!, 'owner').reason;
  await until(() => reason().includes('GPU 0 of h1 is out of use: process 7'), 'the cell is told');
});

test.run();
