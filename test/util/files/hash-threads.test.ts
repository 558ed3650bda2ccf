import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  sha256Hex,
  ThreadedFileHasher,
  ThreadedStreamHasher,
} from '../../../util/files/hash-threads.ts';

const DATA = Buffer.alloc(17 * 2 ** 20, randomBytes(1_001));
const folder = mkdtempSync(join(tmpdir(), 'nbos-hash-'));
const file = join(folder, 'data');
test.before(() => writeFileSync(file, DATA));
test.after(() => rmSync(folder, { recursive: true }));

test('files and streams that share threads each get their own hash', async () => {
  const check = async (bytes: number): Promise<void> => {
    const data = DATA.subarray(0, bytes);
    const [ofFile, ofStream] = [new ThreadedFileHasher(file), new ThreadedStreamHasher()];
    for (const piece of [data.subarray(0, 7), data.subarray(7)]) {
      ofStream.add(piece);
      await ofStream.room();
    }
    const found = await Promise.all([ofFile.finish(bytes), ofStream.digest()]);
    assert.equal(found, [sha256Hex(data), sha256Hex(data)]);
  };
  await Promise.all([DATA.length, 0, 100, 300_000].map(check));
});

test('a missing, short or abandoned file gives no hash', async () => {
  assert.match(await new ThreadedFileHasher(`${file}2`).finish(0).catch(String), 'ENOENT');
  assert.match(await new ThreadedFileHasher(file).finish(DATA.length + 1).catch(String), 'shorter');
  const hash = new ThreadedFileHasher(file);
  const finished = hash.finish(10).catch(String);
  hash.abandon();
  assert.match(await finished, 'abandoned');
});

test.run();
