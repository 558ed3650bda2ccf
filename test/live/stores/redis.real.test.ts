import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Redis } from 'ioredis';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { STORE } from '../../../live/doctor/checks/store.ts';
import { contentOf } from '../../../live/stores/checked-content.ts';
import { CheckedStore } from '../../../live/stores/checked-store.ts';
import { openStore } from '../../../live/stores/open-store.ts';
import { testWithPart } from '../../skip.ts';
import { rejects } from './contract.ts';
import { missingRedis, startRedis } from './servers.ts';

const HELLO = contentOf(Buffer.from('hello'));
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
  const store = new CheckedStore(openStore(`redis://127.0.0.1:${port}/${db}/a`, {}));
  endings.push(() => store.close());
  return store;
}

/** The port of a relay. It breaks the connection in place of the answer to `losesAnswerTo`. */
async function relay(target: () => number, losesAnswerTo = (_: Buffer) => false) {
  const server = createServer((near: Socket) => {
    const far = connect(target(), '127.0.0.1');
    let isLost = false;
    near.on('data', (data: Buffer) => {
      isLost ||= losesAnswerTo(data);
      far.write(data);
    });
    far.on('data', (data) => (isLost ? near.destroy() : near.write(data)));
    near.on('close', () => far.destroy());
    for (const each of [near, far]) each.on('error', () => undefined);
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  endings.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

for (const mode of ['create', 'replace'] as const)
  testWithPart(
    test,
    missingRedis,
    `an object stays whole when the answer to ${mode} is lost`,
    async () => {
      const { port } = await redis();
      let commits = 0;
      const isFirstCommit = (data: Buffer) => data.includes('PERSIST') && commits++ === 0;
      assert.ok(await storeAt(await relay(() => port, isFirstCommit)).put('x', HELLO, mode));
      assert.is(commits, 2);
      assert.is(String(await storeAt(port).readWhole('x', HELLO.sha256)), 'hello');
    },
  );

testWithPart(test, missingRedis, 'writing goes on after a failover', async () => {
  const [first, second] = [await redis(), await redis()];
  let primary = first;
  const store = storeAt(await relay(() => primary.port), 2);
  await store.put('x', HELLO);
  await first.admin.replicaof('127.0.0.1', second.port);
  primary = second;
  await store.put('y', HELLO);
  assert.is(String(await storeAt(second.port, 2).readWhole('y', HELLO.sha256)), 'hello');
});

testWithPart(test, missingRedis, 'a database that is not there is refused', async () => {
  const { port, admin } = await redis();
  await rejects(storeAt(port, 20).put('x', HELLO), 'store-denied');
  assert.is(await admin.dbsize(), 0);
});

testWithPart(test, missingRedis, 'doctor tells a cache from a store', async () => {
  const levelsOf = async (...options: string[]) => {
    const store = `redis://127.0.0.1:${(await redis(...options)).port}/0`;
    const found = await STORE.look({ store, env: {} } as never);
    return found.map(({ level }) => level).filter((level) => level !== 'ok');
  };
  assert.equal(await levelsOf('--appendonly', 'yes'), []);
  const cache = ['--maxmemory', '30mb', '--maxmemory-policy', 'allkeys-lru'];
  assert.equal(await levelsOf(...cache), ['problem', 'warning']);
});

test.run();
