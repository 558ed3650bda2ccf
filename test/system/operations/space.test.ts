import { existsSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  registerRunningGateway,
  runningGatewaysFolder,
} from '../../../live/client/running-systems.ts';
import { DiskForecast } from '../../../live/gateway/control/hosts/disk-forecast.ts';
import { findOrphanedKernels } from '../../../live/stores/garbage-collection.ts';
import { storeCorruptError } from '../../../live/stores/store-errors.ts';
import { refuses, works } from '../../cli/live/run-here.ts';
import { FakeGateway, TOKEN } from '../../live/client/fake-gateway.ts';

const test = suite('space');
const HOUR = 3_600_000;
const GB = 1e9;
/** DATA/cluster.json of a system without hosts */
const CLUSTER = {
  v: 1,
  http: { host: '', port: 0 },
  linkPort: 1,
  hosts: [],
  policy: 'x',
  config: {},
  python: '',
  kernelSpec: '',
  workspace: '',
  enableFaults: false,
};

test('a disk that fills is told days before it is full', () => {
  const disk = new DiskForecast();
  for (let hour = 0; hour <= 12; hour++) {
    // A file of 2 GB comes and goes.
    const extra = hour % 3 === 1 ? 2 : 0;
    disk.add(hour * HOUR, (100 - hour - extra) * GB);
    if (hour === 0) assert.is(disk.daysLeft(), Number.POSITIVE_INFINITY, 'nobody can tell yet');
  }
  const days = disk.daysLeft();
  assert.ok(days > 3 && days < 4.2, `${days} days, 88 GB at 1 GB an hour`);
  for (let hour = 13; hour <= 40; hour++) disk.add(hour * HOUR, 88 * GB);
  assert.is(disk.daysLeft(), Number.POSITIVE_INFINITY, 'it has stopped to fill');
  disk.add(41 * HOUR, -1);
  assert.is(disk.daysLeft(), Number.POSITIVE_INFINITY);
});

/** A file or folder that has not changed for so many days. */
function old(path: string, days: number): void {
  const then = Date.now() / 1000 - days * 86_400;
  utimesSync(path, then, then);
}

test('kernels in the store that no notebook has are garbage, unless they are young', async () => {
  const days = (ago: number): number => Date.now() - ago * 86_400_000;
  const removed: string[] = [];
  const store = {
    name: 'store',
    usage: async () => [
      { kernel: 'stray', bytes: 5, changedAt: days(40) },
      { kernel: 'known', bytes: 5, changedAt: days(40) },
      { kernel: 'foreign', bytes: 5, changedAt: days(40) },
      { kernel: 'young', bytes: 5, changedAt: days(2) },
    ],
    latestTable: async (kernel: string) => {
      if (kernel === 'foreign')
        throw storeCorruptError('store', kernel, 'sealed by another system');
      return undefined;
    },
    remove: async (kernel: string) => void removed.push(kernel),
  };
  const { strays: found, foreign } = await findOrphanedKernels(
    store,
    new Set(['known']),
    30 * 86_400_000,
  );
  assert.equal(foreign, ['foreign']);
  assert.equal(
    found.map(({ what, bytes }) => [what, bytes]),
    [['store: kernel stray', 5]],
  );
  await found[0]!.remove();
  assert.equal(removed, ['stray']);
});

test('old files are named by a dry run, and removed without; the rest stays', async () => {
  const data = mkdtempSync(join(tmpdir(), 'nbos-space-'));
  const gateway = await FakeGateway.start();
  try {
    gateway.special.set('GET /nbos/kernels', { status: 200, body: [] });
    writeFileSync(join(data, 'cluster.json'), JSON.stringify(CLUSTER));
    mkdirSync(join(data, 'logs'));
    const [gone, kept] = ['h9.ndjson', 'gateway.ndjson'].map((name) => join(data, 'logs', name));
    for (const path of [gone!, kept!]) writeFileSync(path, '{}\n');
    old(gone!, 31);
    const gc = ['gc', '--data', data];
    const dry = await works([...gc, '--dry-run'], gateway.env);
    assert.match(dry, /h9\.ndjson +no process writes to it/);
    assert.not.match(dry, /gateway\.ndjson/);
    assert.ok(existsSync(gone!), 'a dry run removes nothing');
    await works(gc, gateway.env);
    assert.equal([existsSync(gone!), existsSync(kept!)], [false, true]);
    assert.match(await works(gc, gateway.env), /^nothing to remove/);
  } finally {
    await gateway.stop();
    rmSync(data, { recursive: true, force: true });
  }
});

test('of two systems, gc asks the one whose data it looks at, and nobody else', async () => {
  const state = mkdtempSync(join(tmpdir(), 'nbos-space-'));
  const gateways = [await FakeGateway.start(), await FakeGateway.start()];
  try {
    const env = { ...process.env, XDG_STATE_HOME: state, NBOS_URL: '', NBOS_TOKEN: '' };
    const ofEach = gateways.map(({ url }, at) => {
      const data = join(state, `data${at}`);
      mkdirSync(data);
      writeFileSync(join(data, 'cluster.json'), JSON.stringify(CLUSTER));
      // Two processes that live as long as this test.
      const pid = [process.ppid, process.pid][at]!;
      registerRunningGateway(
        runningGatewaysFolder(env),
        pid,
      )({ v: 1, url, token: TOKEN, pid, data, startedAt: at });
      return data;
    });
    const asked = () => gateways.map((gateway) => gateway.asked.splice(0).length > 0);
    await works(['gc', '--data', ofEach[0]!], env);
    assert.equal(asked(), [true, false]);
    await works(['gc'], env);
    assert.equal(asked(), [false, true], 'without --data, the one that was started last');
    const backup = join(state, 'backup');
    assert.match(await works(['backup', backup], env), /of the system in .*data1\./);
    await refuses(['gc', '--data', state], env, /^system-not-found: /);
  } finally {
    for (const gateway of gateways) await gateway.stop();
    rmSync(state, { recursive: true, force: true });
  }
});

test.run();
