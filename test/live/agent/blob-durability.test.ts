import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { BlobFiles } from '../../../live/agent/blobs/files.ts';
import { BlobReceiver } from '../../../live/agent/blobs/receiver.ts';
import type { SendToPeer } from '../../../live/agent/blobs/sender.ts';
import { sha256Hex } from '../../../util/files/hash-threads.ts';

const DATA = Buffer.from('weights');
const BLOB = { hash: sha256Hex(DATA), bytes: DATA.length };
const probe = await open(process.execPath);
const handles = Object.getPrototypeOf(probe) as FileHandle;
const { datasync } = handles;
await probe.close();
let root: string;
let files: BlobFiles;
/** the size of each file whose sync has finished */
let synced: number[];

test.before.each(async () => {
  root = mkdtempSync(join(tmpdir(), 'nbos-durable-'));
  files = new BlobFiles(root, 0);
  await files.prepare('k');
  synced = [];
  handles.datasync = async function (this: FileHandle) {
    const { size } = await this.stat();
    await datasync.call(this);
    synced.push(size);
  };
});
test.after.each(() => {
  handles.datasync = datasync;
  rmSync(root, { recursive: true });
});

/** Sends the blob, and resolves with the answer and with what had been synced at that moment. */
function receive(): Promise<{ ok: boolean; synced: number[] }> {
  return new Promise((resolve) => {
    const carry: SendToPeer = (_host, message) => {
      if (message.t === 'blob-stored') resolve({ ok: message.ok, synced: [...synced] });
      return true;
    };
    const receiver = new BlobReceiver(files, carry, pino({ level: 'silent' }), () => undefined);
    receiver.take('h2', { kernel: 'k', hash: BLOB.hash, offset: 0, total: BLOB.bytes }, DATA);
  });
}

test('a received blob is synced whole before it is acknowledged', async () => {
  assert.equal(await receive(), { ok: true, synced: [BLOB.bytes] });
});

test('a received blob that cannot be synced is refused, and leaves no file', async () => {
  handles.datasync = () => Promise.reject(new Error('EIO'));
  assert.not.ok((await receive()).ok);
  assert.equal(readdirSync(files.directory('k')), []);
});

test("a blob of this host's kernel is synced before it counts as a copy", async () => {
  writeFileSync(files.path('k', BLOB.hash), DATA);
  await files.settle('k', [BLOB]);
  assert.equal(synced, [BLOB.bytes]);
});

test.run();
