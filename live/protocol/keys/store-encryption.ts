import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { createFileIfAbsent } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';

const FORMAT = 1;
const MAGIC = Buffer.from('NBSEAL1\n');
const IV_BYTES = 12;
const TAG_BYTES = 16;
const KEY = /^[0-9a-f]{64}$/;

/**
 * Authenticated encryption (AES-256-GCM) for data that an object store must neither read nor forge.
 * A kernel's snapshot holds the key that authenticates its serialized variables. Anyone with that
 * key could forge variables that run code when they are loaded.
 */
export class StoreCipher {
  readonly #key: Buffer;

  constructor(key: Buffer) {
    this.#key = key;
  }

  /** Encrypts a stream of chunks. Decrypting with `open` succeeds only with the same `name`. */
  *close(name: string, pieces: Iterable<Uint8Array>): Generator<Uint8Array> {
    const iv = randomBytes(IV_BYTES);
    const cipher = createCipheriv('aes-256-gcm', this.#key, iv);
    cipher.setAAD(Buffer.from(name));
    yield Buffer.concat([MAGIC, iv]);
    for (const piece of pieces) yield cipher.update(piece);
    yield Buffer.concat([cipher.final(), cipher.getAuthTag()]);
  }

  /** Decrypts. Undefined if the key or name is wrong, or the data was modified. */
  open(name: string, sealed: Buffer): Buffer | undefined {
    const start = MAGIC.length + IV_BYTES;
    if (sealed.length < start + TAG_BYTES) return undefined;
    if (!sealed.subarray(0, MAGIC.length).equals(MAGIC)) return undefined;
    const iv = sealed.subarray(MAGIC.length, start);
    const opener = createDecipheriv('aes-256-gcm', this.#key, iv);
    opener.setAAD(Buffer.from(name));
    opener.setAuthTag(sealed.subarray(-TAG_BYTES));
    try {
      return Buffer.concat([opener.update(sealed.subarray(start, -TAG_BYTES)), opener.final()]);
    } catch {
      return undefined;
    }
  }
}

/** Creates the cipher for stored kernel state from FOLDER/store.json, generating a missing key. */
export async function loadStoreCipher(folder: string): Promise<StoreCipher> {
  return new StoreCipher(Buffer.from(await loadEncryptionKey(folder), 'hex'));
}

/**
 * Reads the key (hex) that encrypts kernel state in the store from FOLDER/store.json, or creates
 * it. Every machine that reads the stored state needs this key.
 * @throws NbosError key-invalid
 */
export async function loadEncryptionKey(folder: string): Promise<string> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const path = join(folder, 'store.json');
  const known = await readFile(path, 'utf8').catch(() => undefined);
  if (known !== undefined) return keyIn(path, known);
  await saveEncryptionKey(folder, randomBytes(32).toString('hex'));
  return keyIn(path, await readFile(path, 'utf8'));
}

/** Writes the store's encryption key to FOLDER/store.json, unless that file exists. */
export async function saveEncryptionKey(folder: string, key: string): Promise<void> {
  await createFileIfAbsent(join(folder, 'store.json'), `${JSON.stringify({ v: FORMAT, key })}\n`);
}

function keyIn(path: string, text: string): string {
  const { v, key } = (parseVersionedJson(path, text, FORMAT) ?? {}) as Record<string, unknown>;
  if (v === FORMAT && typeof key === 'string' && KEY.test(key)) return key;
  throw new NbosError(
    'key-invalid',
    `${path} holds no key`,
    'Bring it back from a copy; what the store has cannot be read without it.',
  );
}
