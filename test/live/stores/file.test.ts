import { chmod, mkdir, mkdtemp, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { contentOfBytes, contentOfFile } from '../../../live/stores/checksummed-content.ts';
import { FileStore } from '../../../live/stores/file-store.ts';
import { RetryingStore } from '../../../live/stores/retrying-store.ts';
import { rejects, storeContract } from './contract.ts';

const root = await mkdtemp(join(tmpdir(), 'nbos-store-'));
let made = 0;

test.after(() => rm(root, { recursive: true, force: true }));

storeContract(test, {
  name: 'file',
  missing: '',
  open: async () => new FileStore(join(root, `s${++made}`, 'deep')),
});

test('FileStore stores a file from the same disk as a hard link', async () => {
  const path = join(root, 'source');
  const { sha256 } = contentOfBytes(Buffer.from('a blob'));
  await writeFile(path, 'a blob');
  const folder = join(root, 'linked');
  const store = new RetryingStore(new FileStore(folder));
  for (const mode of ['create', 'create', 'replace', 'replace'] as const)
    await store.put('k/blob', contentOfFile(path, 6, sha256), mode);
  assert.is((await stat(join(folder, 'k/blob'))).ino, (await stat(path)).ino);
  await rm(path);
  assert.is(String(await store.readWhole('k/blob', sha256)), 'a blob');
  assert.equal(await readdir(join(folder, '.parts')), []);
});

test('FileStore removes empty folders and stale partial files', async () => {
  const folder = join(root, 'tidy');
  await mkdir(join(folder, '.parts'), { recursive: true });
  for (const [name, hours] of Object.entries({ old: 2, fresh: 0 })) {
    await writeFile(join(folder, '.parts', name), 'half');
    const at = Date.now() / 1000 - hours * 3600;
    await utimes(join(folder, '.parts', name), at, at);
  }
  const store = new RetryingStore(new FileStore(folder));
  await store.put('a/b/c', contentOfBytes(Buffer.from('x')));
  await store.put('a/d', contentOfBytes(Buffer.from('x')));
  assert.equal(await readdir(join(folder, '.parts')), ['fresh']);
  await store.remove(['a/b/c']);
  assert.equal(await readdir(join(folder, 'a')), ['d']);
  await store.put('a/b/e', contentOfBytes(Buffer.from('x')));
  await store.remove(['a/b/e', 'a/d']);
  assert.equal((await readdir(folder)).sort(), ['.parts']);
  const { now } = Date;
  Date.now = () => now() + 2 * 3_600_000;
  await store.put('a/d', contentOfBytes(Buffer.from('x'))).finally(() => {
    Date.now = now;
  });
  assert.equal(await readdir(join(folder, '.parts')), []);
});

test('FileStore fails with store-unreachable when its path is not a folder', async () => {
  await writeFile(join(root, 'plain'), 'x');
  const limits = { tries: 1 };
  const store = new RetryingStore(new FileStore(join(root, 'plain', 'sub')), limits);
  await rejects(store.put('k/x', contentOfBytes(Buffer.from('x'))), 'store-unreachable');
});

test('FileStore fails with store-denied when its folder is read-only', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'nbos-closed-'));
  const closed = new RetryingStore(new FileStore(folder), { tries: 1 });
  await chmod(folder, 0o555);
  // Root may write anywhere.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) process.seteuid?.(65_534);
  try {
    await rejects(closed.put('k/x', contentOfBytes(Buffer.from('x'))), 'store-denied');
  } finally {
    if (isRoot) process.seteuid?.(0);
    await rm(folder, { recursive: true });
  }
});

test.run();
