import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdCompressSync } from 'node:zlib';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace } from '../../traces/formats/load.ts';
import { readBytes } from '../../util/files/input.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const folder = scratchFolder();
const PACKED = dataFile('packed');
const COLUMNS = 'submit=submitted,duration=runtime_s,gpus=gpus,user=user,id=id';

/** Kinds that no well-kept library reads, and what the refusal tells to do. */
const NAMED: Readonly<Record<string, RegExp>> = {
  'lab.csv.bz2': /bunzip2 .*lab\.csv\.bz2/,
  'lab.tar.gz': /tar -xf .*lab\.tar\.gz/,
};

test('compressed and Parquet files load like plain CSV, or are refused with an unpack command', async () => {
  const plain = await loadTrace(join(PACKED, 'lab.csv'), { columns: COLUMNS });
  for (const name of readdirSync(PACKED)) {
    const load = (): ReturnType<typeof loadTrace> =>
      loadTrace(join(PACKED, name), { columns: COLUMNS });
    const command = NAMED[name];
    if (command === undefined) {
      const { trace } = await load();
      assert.equal([trace.hash, trace.name], [plain.trace.hash, 'lab'], name);
    } else {
      assert.match((await refuses(load, 'file-corrupt', /lab\./)).hint, command);
    }
  }
});

test('a zstd file of several frames is read to its end', async () => {
  const text = readFileSync(join(PACKED, 'lab.csv'));
  const frames = [text.subarray(0, 100), text.subarray(100)].map((part) => zstdCompressSync(part));
  const path = put(join(folder, 'frames.csv.zst'), Buffer.concat(frames));
  assert.ok(text.equals(Buffer.concat(await Array.fromAsync(readBytes(path)))));
});

test('a truncated zstd, xz, zip or Parquet file is refused', async () => {
  for (const name of ['lab.csv.zst', 'lab.csv.xz', 'lab.csv.zip', 'lab.parquet']) {
    const whole = readFileSync(join(PACKED, name));
    const cut = put(join(folder, name), whole.subarray(0, whole.length - 40));
    await refuses(() => loadTrace(cut, { columns: COLUMNS }), 'file-corrupt', /damaged/);
  }
});

test('loadTrace identifies images, pickles and other foreign files, with a conversion hint', async () => {
  const kinds: readonly (readonly [start: string, message: RegExp, hint: RegExp])[] = [
    ['\x89PNG\r\n\x1a\n\0\0\0\rIHDR', /is an image/, /./],
    [
      '\x80\x04\x95\xaa\0\0\0\0\0\0\0](}',
      /is a Python pickle/,
      /pandas\.read_pickle\('.*foreign'\)/,
    ],
    ['SQLite format 3\0\x10\0', /is a SQLite database/, /sqlite3 -header -csv .*foreign/],
    ['\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1', /is a spreadsheet workbook/, /Save its sheet as CSV/],
    ['<!DOCTYPE html>\n<html>\n', /is a web page/, /Download the file itself/],
    ['version https://git-lfs.github.com/spec/v1\noid 1\n', /a Git LFS pointer/, /git lfs pull/],
    ['\x1b[1mid,user\x1b[0m\n', /colour codes/, /without colours/],
    ['\x01\x02\x03,\x04\n', /binary data; expected text/, /./],
  ];
  for (const [start, message, hint] of kinds)
    for (const columns of ['', COLUMNS]) {
      const path = put(join(folder, 'foreign'), Buffer.from(start, 'latin1'));
      const error = await refuses(() => loadTrace(path, { columns }), 'file-corrupt', message);
      assert.match(error.hint, hint);
    }
});

test.run();
