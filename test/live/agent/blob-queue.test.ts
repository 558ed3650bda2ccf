import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ReplicatedBlobStore } from '../../../live/agent/blobs/blobs.ts';
import { BLOB_CHUNK_BYTES, type SendToPeer } from '../../../live/agent/blobs/sender.ts';
import { eventually } from '../protocol/wire/eventually.ts';

test("a kernel's file is sent while the many files of its neighbour are under way", async () => {
  const root = mkdtempSync(join(tmpdir(), 'nbos-turns-'));
  const sentFor: string[] = [];
  // The other host wants every file, and never says that it has stored one.
  const carry: SendToPeer = (host, message) => {
    if (message.t === 'blob') sentFor.push(message.kernel);
    if (message.t !== 'offer-blobs') return true;
    const { id, hashes: missing } = message;
    setImmediate(() => blobs.take(host, { t: 'wanted-blobs', id, missing, far: true }, []));
    return true;
  };
  const limits = { link: false, blobStallMs: 600_000 };
  const blobs = new ReplicatedBlobStore('h1', root, carry, pino({ level: 'silent' }), limits);
  const replicate = async (kernel: string, length: number): Promise<void> => {
    await blobs.prepare(kernel);
    const hashes = Array.from({ length }, (_, at) => String(at).padStart(64, '0'));
    for (const hash of hashes) writeFileSync(join(blobs.directory(kernel), hash), 'x');
    const files = hashes.map((hash) => ({ hash, bytes: 1, mac: '' }));
    blobs.replicate(kernel, files, ['h1', 'h2'], 2).catch(() => undefined);
    await eventually(() => sentFor.includes(kernel));
  };
  try {
    await replicate('many', 40);
    await replicate('one', 1);
    assert.ok(sentFor.length < 40);
  } finally {
    blobs.close();
    rmSync(root, { recursive: true });
  }
});

for (const [short, away, copied] of [
  [['h2'], '', ['h3']],
  [['h2'], 'h3', ['h2']],
  [['h2', 'h3'], '', ['h2', 'h3']],
] as [string[], string, string[]][])
  test(`with ${short} short of disk and ${away || 'none'} away, copies go to ${copied}`, async () => {
    const root = mkdtempSync(join(tmpdir(), 'nbos-turns-'));
    const file = { hash: '0'.repeat(64), bytes: 2 * BLOB_CHUNK_BYTES, mac: '' };
    const sentTo = new Set<string>();
    const carry: SendToPeer = (host, message) => {
      if (host === away) return false;
      if (message.t === 'blob') sentTo.add(host);
      if (message.t !== 'offer-blobs') return true;
      const { id, hashes: missing } = message;
      const spareBytes = short.includes(host) ? file.bytes - 1 : file.bytes;
      setImmediate(() => blobs.take(host, { t: 'wanted-blobs', id, missing, spareBytes }, []));
      return true;
    };
    const blobs = new ReplicatedBlobStore('h1', root, carry, pino({ level: 'silent' }), {
      link: false,
    });
    try {
      await blobs.prepare('k');
      writeFileSync(join(blobs.directory('k'), file.hash), Buffer.alloc(file.bytes, 1));
      const done = blobs.replicate('k', [file], ['h1', 'h2', 'h3'], 2);
      await eventually(() => copied.every((host) => sentTo.has(host)));
      const stored = { kernel: 'k', hash: file.hash, ok: true, message: '' };
      blobs.take(copied[0]!, { t: 'blob-stored', ...stored }, []);
      await done;
      assert.equal([...sentTo].sort(), copied);
    } finally {
      blobs.close();
      rmSync(root, { recursive: true });
    }
  });

test.run();
