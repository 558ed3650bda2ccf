import * as assert from 'uvu/assert';
import { sharedPolicy } from '../../../../core/policies/shared.ts';
import { gpuBitsMatchingType, gpuTypeText } from '../../../../core/state/gpu-type-matching.ts';
import { SpareHostProvisioner } from '../../../../live/gateway/control/hosts/spare-host-provisioner.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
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

const test = virtualSuite();
const MODELS = { 15360: 'Tesla T4', 23034: 'NVIDIA L4', 81559: 'NVIDIA H100 80GB HBM3' };
const SIZES_MB = { h1: [15_360], h2: [15_360], h3: [15_360], h4: [23_034, 81_559] };
const USES_GPU = '# reaches 1 cards\n';
let kit: Kit;

function start(options: KitOptions = {}): void {
  kit = startKit({
    policy: sharedPolicy,
    ...options,
    config: { gpusPerHost: 0, ...options.config },
  });
  kit.agents.installGpus({
    sizesMb: SIZES_MB,
    models: MODELS,
    parkableMb: 90_000,
    drawModelMb: () => 600,
  });
}
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function notebook() {
  const id = await create(kit);
  const client = new Client(id).attach(kit.controlPlane, id);
  const kernel = kit.controlPlane.table.get(id)!;
  /** The host and GPU of the last cell. */
  const place = (): string => {
    const { executor, devices } = kernel.running ?? [...kernel.cellQueue.decided.values()].at(-1)!;
    return `${kernel.members.get(executor)!.host}/${devices}`;
  };
  const ask = (request: object) =>
    client.reply(
      client.ask('nbos_notebook_request', request, {}, 'control'),
      'nbos_notebook_reply',
    );
  return { client, place, ask, run: (code: string) => client.reply(client.run(code)) };
}

for (const replicas of [1, 3])
  test(`with ${replicas} replicas, cells get the type or size that they ask for`, async () => {
    start({ config: { replicas } });
    const { run, place } = await notebook();
    await run('%gpus H100');
    for (const [hint, expected] of [
      ['', /h4\/1/],
      ['%%gpus L4', /h4\/0/],
      ['%%gpus 1 40GB', /h4\/1/],
      ['%%gpus 1 t4', /h[123]\/0/],
      ['%%gpus 2 24GB', /h4\/0,1/],
      ['%%gpus 0.5 L4', /h4\/0$/],
      ['', /h4\/1/],
    ] as const) {
      assert.is((await run(`${hint}\n${USES_GPU}print 1`))['status'], 'ok', hint);
      assert.match(place(), expected, `${hint}: ${place()}`);
    }
  });

test('a cell shares the only GPU of its type, instead of waiting until that is idle', async () => {
  start({ config: { replicas: 1 } });
  const [ann, bob] = [await notebook(), await notebook()];
  await ann.run('%%gpus 1 T4\nprint 1');
  bob.client.run(`%%gpus H100\n${USES_GPU}hang`);
  await until(() => kit.agents.begun.size === 2, 'the training runs');
  await ann.run(`%%gpus H100\n${USES_GPU}print 1`);
  assert.equal([ann.place(), bob.place()], ['h4/1', 'h4/1']);
  assert.not(kit.agents.requests.some(({ t }) => t === 'suspend-cell'));
});

test('a request that no host can meet lists what exists, and changes nothing', async () => {
  start();
  const { run, ask } = await notebook();
  const existing = 'Hosts have: 1 × Tesla T4 (15 GB); 1 × NVIDIA L4 (22 GB) and 1 × NVIDIA H100';
  for (const code of ['%gpus A100', '%gpus 2 H100', '%%gpus 100GB\nx']) {
    assert.match(String((await run(code))['evalue']), existing, code);
    await pause(2_000);
  }
  assert.match(String((await ask({ gpuType: 'L40' }))['evalue']), existing);
  assert.is(Object((await ask({}))['gpus']).type, '');
});

test('each choice of the toolbar can be had', async () => {
  start();
  const { run, ask, place } = await notebook();
  const { types } = Object((await ask({}))['gpus']);
  assert.equal(types, [...Object.values(MODELS).sort(), '22GB', '80GB']);
  for (const gpuType of types) assert.is(Object((await ask({ gpuType }))['gpus']).type, gpuType);
  await run(`${USES_GPU}print 1`);
  assert.is(place(), 'h4/1');
});

test('code that has outgrown its GPU gets a larger one on another host', async () => {
  start({ connected: ['h1'], config: { replicas: 1 } });
  const { client, run, place } = await notebook();
  const code = `${USES_GPU}fail OutOfMemory`;
  await run(`${USES_GPU}print 1`);
  kit.agents.hello('h4');
  await pause(500);
  const first = client.run(code);
  await client.reply(first);
  assert.match(client.text(first), 'on a GPU of 15.0 GB. Run it again unchanged');
  await run(`${USES_GPU}print 2`);
  assert.is(place(), 'h1/0', 'other code stays');
  await run(code);
  assert.match(place(), 'h4/');
  await run(`%%gpus 1\n${code}`);
  assert.is(place(), 'h4/1');
});

test('a spare host is brought into use for its type of GPU', async () => {
  const config = { gpusPerHost: 2, minHosts: 1, bufferHosts: 0, replicas: 1 };
  start({ config, provisioner: (hosts) => new SpareHostProvisioner(hosts) });
  const { run, place } = await notebook();
  await run('%%gpus 1 H100\nprint 1');
  assert.is(place(), 'h4/1');
});

test("hostTypes cannot make an H100 of a T4, but the operator's own labels hold", async () => {
  const size = { gpus: 1, cpuMillis: 8_000, memoryMb: 61_000, vramMb: 16_000 };
  const type = { ...size, speed: 1, maxHosts: 1, pricePerHour: 0 };
  const hostTypes = ['H100', 'large', 'T4', 'L4'].map((name) => ({ ...type, name, gpuType: name }));
  start({ config: { hostTypes, replicas: 1 } });
  const { run, place } = await notebook();
  await run('%%gpus 1 H100\nprint 1');
  assert.is(place(), 'h4/1');
  await run('%%gpus 1 type=large\nprint 1');
  assert.is(place(), 'h2/0');
});

test('a cell is told that the only host of its type is out of service', async () => {
  start({ config: { replicas: 1 } });
  const { client, run } = await notebook();
  await run('%gpus H100');
  const { drains, hosts } = kit.controlPlane;
  drains.begin(hosts.get('h4')!);
  await pause(5_000);
  const cell = client.run(`${USES_GPU}print 1`, { cellId: 'a' });
  const notice = JSON.stringify(await client.reply(cell, 'display_data'));
  assert.match(notice, /no host that is in service has a GPU of type H100.*%gpus any/s);
  drains.end(hosts.get('h4')!);
  assert.is((await client.reply(cell))['status'], 'ok');
});

test('a cell is told why the replica on the only host of its type does not get ready', async () => {
  start({ config: { replicas: 1 } });
  const { client, run } = await notebook();
  await run(`%%gpus t4\n${USES_GPU}print 1`);
  await run('%gpus H100');
  kit.agents.startMs = 60_000;
  kit.agents.startFailure = 'no space left';
  const cell = client.run(`${USES_GPU}print 1`, { cellId: 'a' });
  await pause(10_000);
  const notices = ['display_data', 'update_display_data'].map((type) => client.of(cell, type));
  const text = JSON.stringify(notices);
  assert.match(text, 'It cannot run on h4: no space left', text);
});

test('only whole parts of a name match', () => {
  const gpuModels = ['NVIDIA L40S', 'NVIDIA A100-SXM4-80GB', 'NVIDIA GeForce RTX 4090'];
  const expected = { L4: 0, A10: 0, l40s: 1, 'A100 SXM4': 2, rtx4090: 4, nvidia: 7, '-': 0 };
  for (const [type, bits] of Object.entries(expected))
    assert.is(gpuBitsMatchingType({ gpuModels }, type), bits, type);
});

test('notices name a type and the largest size in words', () => {
  assert.is(gpuTypeText('9012MB'), 'with at least 8.8 GB');
  assert.is(gpuTypeText('A100 9012MB A100 40 GB'), 'of type A100 with at least 40 GB');
});

test.run();
