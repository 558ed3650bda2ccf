import { Redis } from 'ioredis';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { STORE_CHECK } from '../../../live/doctor/checks/store.ts';
import { contentOfBytes } from '../../../live/stores/checksummed-content.ts';
import { openStore } from '../../../live/stores/open-store.ts';
import { RetryingStore } from '../../../live/stores/retrying-store.ts';
import { testWithPart } from '../../support/skip.ts';
import { rejects } from './contract.ts';
import { missingRedis, startRedis } from './servers.ts';

const HELLO = contentOfBytes(Buffer.from('hello'));
let endings: (() => unknown)[] = [];

test.after.each(async () => {
  for (const end of endings.reverse()) await end();
  endings = [];
});

async function redis(...options: string[]) {
  const server = await startRedis(options);
  const admin = new Redis(server.port, '127.0.0.1');
  endings.push(server.stop, () => admin.disconnect());
  return { port: server.port, admin };
}

function storeAt(port: number, db = 0) {
  const store = new RetryingStore(openStore(`redis://127.0.0.1:${port}/${db}/a`, {}));
  endings.push(() => store.close());
  return store;
}

testWithPart(test, missingRedis, 'a database that is not there is refused', async () => {
  const { port, admin } = await redis();
  await rejects(storeAt(port, 20).put('x', HELLO), 'store-denied');
  assert.is(await admin.dbsize(), 0);
});

testWithPart(test, missingRedis, 'a listing among 100,000 keys takes few round trips', async () => {
  const { port, admin } = await redis();
  await admin.eval("for i = 1, 100000 do redis.call('SET', 'other:' .. i, '') end", 0);
  const store = storeAt(port);
  await store.put('k/x', HELLO);
  assert.is((await store.list('k/')).length, 1);
  const scans = Number(/cmdstat_scan:calls=(\d+)/.exec(await admin.info('commandstats'))?.[1]);
  assert.ok(scans <= 11, `${scans} scans`);
});

testWithPart(test, missingRedis, 'doctor tells a cache from a store', async () => {
  const levelsOf = async (...options: string[]) => {
    const store = `redis://127.0.0.1:${(await redis(...options)).port}/0`;
    const found = await STORE_CHECK.run({ store, env: {} } as never);
    return found.map(({ level }) => level).filter((level) => level !== 'ok');
  };
  assert.equal(await levelsOf('--appendonly', 'yes'), []);
  const cache = ['--maxmemory', '30mb', '--maxmemory-policy', 'allkeys-lru'];
  assert.equal(await levelsOf(...cache), ['problem', 'warning']);
});

test.run();
