import { createHash, randomBytes } from 'node:crypto';
import { open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BallastFile, isDiskFull } from '../../../util/files/disk-ballast.ts';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';

export type LevelDbOperation =
  { type: 'put'; key: string; value: Buffer } | { type: 'del'; key: string };

const OVERFLOW_FORMAT = 1;
const MAX_OVERFLOW_BYTES = 32 * 2 ** 20;
const HASH_BYTES = 32;
const HEAD_BYTES = HASH_BYTES + 4;

interface StoredBatch {
  readonly v: number;
  /** Each key with its value in Base64, or alone if it is deleted. */
  readonly operations: readonly (readonly [key: string, value?: string])[];
}

/**
 * Holds the batches that LevelDB has no room for, in a file whose space was taken in advance.
 * Releasing that space to LevelDB would not do: the program that fills the disk takes it first.
 *
 * The file begins with a random seed. Each record is a hash, a length and a batch as JSON. The hash
 * covers the hash or seed before it, so random bytes and records of an earlier seed end the list.
 */
export class DiskFullOverflowFile {
  /** The operations that are in the file, and not yet in LevelDB. */
  operations: readonly LevelDbOperation[] = [];
  readonly #ballast: BallastFile;
  #end = 0;
  #hash: Buffer = Buffer.alloc(0);

  private constructor(folder: string) {
    this.#ballast = new BallastFile(join(folder, 'overflow'), MAX_OVERFLOW_BYTES);
  }

  /** Reads the batches that an earlier agent has left. Throws `format-version`. */
  static async open(folder: string): Promise<DiskFullOverflowFile> {
    const overflow = new DiskFullOverflowFile(folder);
    if (overflow.#ballast.bytes > 0) overflow.#read(await readFile(overflow.#ballast.file));
    return overflow;
  }

  #read(bytes: Buffer): void {
    let hash = bytes.subarray(0, HASH_BYTES);
    for (let at = HASH_BYTES; at + HEAD_BYTES <= bytes.length; at = this.#end) {
      const end = at + HEAD_BYTES + bytes.readUInt32BE(at + HASH_BYTES);
      const text = bytes.subarray(at + HEAD_BYTES, end);
      if (end > bytes.length) return;
      hash = hashOf(hash, text);
      if (!hash.equals(bytes.subarray(at, at + HASH_BYTES))) return;
      const batch = JSON.parse(text.toString()) as StoredBatch;
      assertSupportedVersion(this.#ballast.file, batch, OVERFLOW_FORMAT);
      this.#remember(batch.operations.map(decode), hash, end);
    }
  }

  /** Stores a batch durably. Returns false if it does not fit. */
  async append(operations: readonly LevelDbOperation[]): Promise<boolean> {
    const batch: StoredBatch = { v: OVERFLOW_FORMAT, operations: operations.map(encode) };
    const text = Buffer.from(JSON.stringify(batch));
    const seed = randomBytes(this.#end === 0 ? HASH_BYTES : 0);
    const hash = hashOf(this.#end === 0 ? seed : this.#hash, text);
    const length = Buffer.alloc(HEAD_BYTES - HASH_BYTES);
    length.writeUInt32BE(text.length);
    const record = Buffer.concat([seed, hash, length, text]);
    if (this.#end + record.length > this.#ballast.bytes) return false;
    try {
      await this.#overwrite(record, this.#end);
    } catch (error) {
      // A file system that copies on write needs free space even to overwrite.
      if (isDiskFull(error)) return false;
      throw error;
    }
    this.#remember(operations, hash, this.#end + record.length);
    return true;
  }

  /** Call once LevelDB has synced the operations, and before it gets any later one. */
  async clear(): Promise<void> {
    await this.#overwrite(randomBytes(HASH_BYTES), 0);
    this.operations = [];
    this.#end = 0;
  }

  /** Call periodically. Never rejects. */
  refill(): Promise<void> {
    return this.#ballast.refill();
  }

  close(): void {
    this.#ballast.close();
  }

  #remember(operations: readonly LevelDbOperation[], hash: Buffer, end: number): void {
    this.operations = this.operations.concat(operations);
    this.#hash = hash;
    this.#end = end;
  }

  async #overwrite(bytes: Buffer, position: number): Promise<void> {
    const file = await open(this.#ballast.file, 'r+');
    try {
      for (let done = 0; done < bytes.length;)
        done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
      await file.datasync();
    } finally {
      await file.close();
    }
  }
}

function hashOf(before: Buffer, text: Buffer): Buffer {
  return createHash('sha256').update(before).update(text).digest();
}

function encode(operation: LevelDbOperation): StoredBatch['operations'][number] {
  const { key } = operation;
  return operation.type === 'put' ? [key, operation.value.toString('base64')] : [key];
}

function decode([key, value]: StoredBatch['operations'][number]): LevelDbOperation {
  if (value === undefined) return { type: 'del', key };
  return { type: 'put', key, value: Buffer.from(value, 'base64') };
}
