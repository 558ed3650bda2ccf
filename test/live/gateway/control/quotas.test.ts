import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import { reservationPolicy } from '../../../../core/policies/reservation.ts';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import { quotasFile } from '../../../../live/gateway/control/quotas.ts';
import type { GatewayLimits } from '../../../../live/gateway/limits.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = suite('quotas');
const log = pino({ level: 'silent' });
const witness = ({ quotas }: ControlPlane) => ({ observers: [quotas.observe] });
let kit: Kit;
let folder: string;
test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-quotas-'));
});
test.after.each(() => {
  stopKit(kit);
  rmSync(folder, { recursive: true, force: true });
});

function start(limits: Partial<GatewayLimits>): void {
  kit = startKit({ limits, witness, files: { quotas: quotasFile(folder, log) } });
}

async function refusal(env: Record<string, string> = {}): Promise<string> {
  const error: NbosError = await create(kit, env).then(
    () => assert.unreachable('it was let in'),
    (reason) => reason,
  );
  assert.is(error.code, 'quota');
  return `${error.message}. ${error.hint}`;
}

test('one kernel too many is refused: which limit, what is used, who can change it', async () => {
  start({ kernelsPerUser: 1 });
  const id = await create(kit);
  const why =
    'An administrator can change that on the page People, or with: nbos quota ann --kernels N.';
  assert.is(await refusal(), `ann has 1 of 1 kernels: shut one down first. ${why}`);
  await kit.controlPlane.kernels.remove(id, true);
  await create(kit);
  kit.controlPlane.quotas.set('ann', { kernels: 2 });
  await create(kit);
  assert.match(await refusal(), /^ann has 2 of 2 kernels:/);
});

test('on a new site, the GPU quota does not count open notebooks', async () => {
  start({ gpusPerUser: 1 });
  for (let notebooks = 0; notebooks < 2; notebooks++) await create(kit, { KERNEL_GPUS: '1' });
  assert.is(kit.controlPlane.quotas.usageOf('ann').gpus.used, 0);
  assert.match(await refusal({ KERNEL_GPUS: '2' }), 'this kernel takes 2');
});

test('reserved GPUs of all kernels count together, and kernels without any go on', async () => {
  kit = startKit({ limits: { gpusPerUser: 2 }, policy: reservationPolicy });
  await create(kit, { KERNEL_GPUS: '2' });
  const expected = /^ann has 2 of 2 GPUs in all kernels, and this kernel takes 1 more/;
  assert.match(await refusal({ KERNEL_GPUS: '1' }), expected);
  const id = await create(kit, { KERNEL_GPUS: '0' });
  const client = new Client('s').attach(kit.controlPlane, id);
  const { evalue } = await client.reply(client.run('# nbos: gpus=3\nprint 1'));
  assert.match(String(evalue), /^ann may have 2 GPUs, and this cell takes 3/);
});

test('a cell that reaches variables on GPUs is given those, within the quota', async () => {
  start({ gpusPerUser: 1 });
  const id = await create(kit, { KERNEL_GPUS: '0' });
  const client = new Client('s').attach(kit.controlPlane, id);
  const [one, two] = [1, 2].map((gpus) => client.run(`print reaches ${gpus} cards`));
  assert.is((await client.reply(one!))['status'], 'ok');
  const { evalue } = await client.reply(two!);
  assert.match(
    String(evalue),
    /uses variables on a GPU.*ann may have 1 GPUs, and this cell takes 2/,
  );
  await until(
    () => kit.controlPlane.loop.core.state.totals.allocatedGpuMillis === 0,
    'nothing is held',
  );
});

test('too many variables keep new kernels away', async () => {
  start({ userStateMb: 5 });
  const id = await create(kit);
  Object.assign(kit.controlPlane.table.get(id)!.report, { stateBytes: 6e6 });
  assert.match(await refusal(), /^ann has 6 of 5 MB of variables/);
});

test('GPU-hours are counted, survive the gateway, and end cells with GPUs only', async () => {
  start({});
  const id = await create(kit, { KERNEL_GPUS: '1' });
  const client = new Client('s').attach(kit.controlPlane, id);
  client.run('hang');
  const hours = (): number => kit.controlPlane.quotas.usageOf('ann').gpuHours.used;
  await until(() => hours() > 0, 'a running cell counts');
  kit.controlPlane.quotas.save();
  const before = hours();
  kit.controlPlane.close();

  const files = { quotas: quotasFile(folder, log) };
  kit.controlPlane = controlPlaneOver(kit.agents, {
    limits: { gpuHoursPerWeek: before },
    witness,
    files,
  });
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await until(() => hours() > before, 'the cell that goes on counts on');
  assert.match(await refusal({ KERNEL_GPUS: '1' }), /^ann has 0 of .* GPU-hours in 7 days/);
  const other = await create(kit, { KERNEL_GPUS: '0' });
  const late = new Client('t').attach(kit.controlPlane, other);
  assert.is((await late.reply(late.run('print 1')))['status'], 'ok');
  const refused = await late.reply(late.run('# nbos: gpus=1\nprint 1'));
  assert.match(String(refused['evalue']), /GPU-hours.*gpus=0" go on.*nbos quota ann --gpu-hours/);
});

test('a user named constructor has limits and usage like any other', async () => {
  const today = Math.floor(Date.now() / 86_400_000);
  // As version 0.2.0 wrote it.
  const days = { [today]: { constructor: 'function Object() { [native code] }4000', ann: 3.6e9 } };
  const own = { ann: { kernels: 5 } };
  writeFileSync(join(folder, 'quotas.json'), JSON.stringify({ v: 1, own, days }));
  start({});
  const user = { id: 'constructor', admin: true };
  const session = { path: '', name: '', type: '', id: '' };
  const env = { KERNEL_GPUS: '1' };
  const { id } = await kit.controlPlane.kernels.create({ spec: 'python3', user, env, ...session });
  new Client('s').attach(kit.controlPlane, id).run('hang');
  const { quotas } = kit.controlPlane;
  await until(() => quotas.usageOf(user.id).gpuHours.used > 0, 'a running cell counts');
  quotas.set(user.id, { gpus: 3 });
  const stored = quotasFile(folder, log).read()!;
  assert.is(JSON.stringify(stored.own), '{"ann":{"kernels":5},"constructor":{"gpus":3}}');
  assert.is(quotas.usageOf('ann').gpuHours.used, 1);
  const usage = Object.values(stored.days).flatMap((users) => Object.entries(users));
  assert.ok(usage.some(([name, used]) => name === user.id && used > 0));
});

test('a process that is stuck on its GPUs holds them, and its user is charged', async () => {
  start({});
  const id = await create(kit);
  const { state } = kit.controlPlane.loop.core;
  const hours = () => kit.controlPlane.quotas.usageOf('ann').gpuHours.used;
  const facts = { cards: [0], keptMb: 900, canPark: false, canRestart: false };
  kit.agents.kept.set(`h1 ${id}`, { state: 'stuck', ...facts });
  await until(() => state.totals.allocatedGpuMillis === 1000, 'its card is allocated');
  await until(() => hours() > 0, 'the time counts');
  const client = new Client('s').attach(kit.controlPlane, id);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  kit.agents.kept.set(`h1 ${id}`, { state: 'parked', ...facts });
  await until(() => state.totals.allocatedGpuMillis === 0, 'its card is free');
  const before = hours();
  await pause(5);
  assert.is(hours(), before);
});

test.run();
