import { randomBytes } from 'node:crypto';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { contentOfBytes } from '../../../live/stores/checksummed-content.ts';
import { openStore } from '../../../live/stores/open-store.ts';
import { RetryingStore, THREADED_HASH_MIN_BYTES } from '../../../live/stores/retrying-store.ts';
import { rejects, storeContract } from './contract.ts';
import { ShakyStore } from './shaky-store.ts';

const FAST = { tries: 3, retryMs: 1 };

storeContract(test, { name: 'memory', missing: '', open: async () => new ShakyStore() });

function pair(stallMs = 60_000): { raw: ShakyStore; store: RetryingStore } {
  const raw = new ShakyStore();
  return { raw, store: new RetryingStore(raw, { ...FAST, stallMs }) };
}

test('RetryingStore hides a short outage, and fails with store-unreachable on a long one', async () => {
  const { raw, store } = pair();
  const content = contentOfBytes(Buffer.from('x'));
  raw.trouble = 'outage';
  raw.times = 2;
  assert.ok(await store.put('k', content));
  raw.times = 3;
  await rejects(store.put('k', content), 'store-unreachable');
  raw.times = 3;
  await rejects(store.list(''), 'store-unreachable');
  assert.is(raw.times, 0);
});

test('a large object is verified in another thread, also when its read is resumed', async () => {
  const { raw, store } = pair();
  const data = Buffer.alloc(THREADED_HASH_MIN_BYTES + 5, randomBytes(1_001));
  const content = contentOfBytes(data);
  raw.objects.set('k', { data, modifiedAt: 0 });
  Object.assign(raw, { pieceBytes: 3_000_001, trouble: 'short', times: 1 });
  assert.ok(await store.read('k', content, () => undefined));
  Object.assign(raw, { trouble: 'wrong', times: 1 });
  await rejects(
    store.read('k', content, () => undefined),
    'store-corrupt',
  );
  assert.not.ok(await store.read('missing', content, () => undefined));
});

test('a read without a checksum does not join two versions of an object', async () => {
  const { raw, store } = pair();
  const get = raw.get.bind(raw);
  let version = 0;
  raw.get = (...request) => {
    raw.objects.set('k', { data: Buffer.alloc(8, ++version), modifiedAt: 0 });
    return get(...request);
  };
  Object.assign(raw, { pieceBytes: 2, trouble: 'short', times: 1 });
  assert.equal(await store.readWhole('k', ''), Buffer.alloc(8, 2));
});

test('RetryingStore does not retry when access is denied or the store is full', async () => {
  for (const [trouble, code] of [
    ['denied', 'store-denied'],
    ['full', 'disk-full'],
  ] as const) {
    const { raw, store } = pair();
    raw.trouble = trouble;
    await rejects(store.put('k', contentOfBytes(Buffer.from('x'))), code);
    assert.is(raw.asked.length, 1);
  }
});

test('RetryingStore times out each try on a silent store, and then fails', async () => {
  const { raw, store } = pair(100);
  raw.trouble = 'silence';
  await rejects(store.head('k'), 'store-unreachable');
  assert.is(raw.asked.length, FAST.tries);
});

test('RetryingStore does not time out a slow read while data keeps arriving', async () => {
  const { raw, store } = pair(1_000);
  const content = contentOfBytes(randomBytes(1_000_000));
  await store.put('k', content);
  raw.pieceMs = 80;
  assert.ok(await store.readWhole('k', content.sha256));
  assert.equal(raw.asked.filter((each) => each.startsWith('get')).length, 1);
});

test('RetryingStore resumes an interrupted read at its offset', async () => {
  const { raw, store } = pair();
  const data = randomBytes(1_000_000);
  const { sha256 } = contentOfBytes(data);
  await store.put('k', contentOfBytes(data));
  raw.trouble = 'short';
  raw.times = 2;
  assert.ok((await store.readWhole('k', sha256))?.equals(data));
  const offsets = raw.asked.filter((each) => each.startsWith('get')).map((each) => each.slice(6));
  assert.equal(offsets.length, 3, String(offsets));
  assert.ok(Number(offsets[1]) > 0 && Number(offsets[2]) > Number(offsets[1]));
  Object.assign(raw, { pieceBytes: 1_000, times: 2 * FAST.tries });
  assert.ok((await store.readWhole('k', sha256))?.equals(data), 'each attempt made progress');
  const get = raw.get.bind(raw);
  raw.get = (key, from, signal) => {
    Object.assign(raw, { trouble: from === 0 ? 'short' : 'outage', times: 1 });
    return get(key, from, signal);
  };
  await rejects(store.readWhole('k', sha256), 'store-unreachable');
});

test('RetryingStore fails with store-corrupt when the checksum does not match', async () => {
  const { raw, store } = pair();
  const content = contentOfBytes(randomBytes(200_000));
  await store.put('k', content);
  raw.trouble = 'wrong';
  await rejects(store.readWhole('k', content.sha256), 'store-corrupt');
});

test('RetryingStore.read does not retry when writing to the destination fails', async () => {
  const { raw, store } = pair();
  const content = contentOfBytes(randomBytes(200_000));
  await store.put('k', content);
  const full = (): never => {
    throw new Error('ENOSPC');
  };
  await rejects(store.read('k', { sha256: content.sha256 }, full), 'file-unwritable');
  assert.is(raw.asked.filter((each) => each.startsWith('get')).length, 1);
});

test('RetryingStore.close rejects pending and later requests', async () => {
  const { raw } = pair();
  const store = new RetryingStore(raw, { tries: 3, retryMs: 1, stallMs: 60_000 });
  raw.trouble = 'silence';
  const waiting = rejects(store.head('k'), 'store-unreachable');
  await store.close();
  await waiting;
  await rejects(store.head('k'), 'store-unreachable');
});

test('store URLs are normalized, and invalid ones are refused without showing secrets', () => {
  const names = {
    'file:/var/nbos': 'file:/var/nbos',
    'file:///var/nbos/': 'file:/var/nbos',
    's3://bucket/a/b/?endpoint=http://127.0.0.1:9000': 's3://bucket/a/b',
    's3://bucket': 's3://bucket',
    'redis://127.0.0.1': 'redis://127.0.0.1:6379/0',
    'rediss://user@host:7000/2/a/b': 'rediss://host:7000/2/a/b',
    'webhdfs://me@name:9870/user/me/nbos': 'webhdfs://name:9870/user/me/nbos',
    'swebhdfs://name/x': 'swebhdfs://name:9871/x',
  };
  for (const [url, name] of Object.entries(names)) assert.is(openStore(url, {}).name, name);
  const wrong = [
    ...['', 'nowhere', '/tmp/store', 'ftp://host/x', 'file:', 'file://', 's3:///prefix'],
    ...['redis://h/x', 'redis://:secret@h', 'webhdfs://h', 'webhdfs://h/../x y', 's3://b?x=1'],
    ...['s3://b?endpoint=nowhere', 's3://b/a//b', 's3://key:secret@bucket'],
  ];
  for (const url of wrong)
    try {
      openStore(url, {});
      assert.unreachable(`${url} was taken`);
    } catch (error) {
      const { code, message, hint } = error as { code: string; message: string; hint: string };
      assert.is(code, 'config-bad-value', url);
      assert.ok(hint.length > 10);
      assert.not(/secret/.test(message), message);
    }
});

test.run();
