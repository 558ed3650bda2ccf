import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { curveKeyPair } from 'zeromq';
import { NbosError } from '../../../core/errors.ts';
import { createFileIfAbsent, writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';
import { InvitationList } from './invitation-list.ts';

/** A CURVE key pair, Z85 text of 40 characters each. */
export interface KeyPair {
  readonly publicKey: string;
  readonly secretKey: string;
}

const KEY_FORMAT = 1;
/** Public keys are world-readable: a gateway and its hosts may run as different users. */
const PUBLIC = { mode: 0o644 };
const Z85 = /^[0-9A-Za-z.\-:+=^!/*?&<>()[\]{}@%$#]{40}$/;
const NAME = /^[A-Za-z0-9_-]{1,64}$/;
const REVOKED = 'revoked';

export function newKeyPair(): KeyPair {
  return curveKeyPair();
}

/**
 * Loads the key pair `name` from `folder`, or creates it. NAME.key (0600) holds both keys, and
 * NAME.pub the public key for the other side. Throws `key-invalid`.
 */
export async function loadOrCreateKeyPair(folder: string, name: string): Promise<KeyPair> {
  assertName(name);
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const path = join(folder, `${name}.key`);
  const text = await readFile(path, 'utf8').catch(() => undefined);
  if (text !== undefined) return parsePair(path, text);
  return saveKeyPairIfAbsent(folder, name, newKeyPair());
}

/**
 * Writes a key pair to NAME.key unless that file exists, and returns the pair that the file holds.
 */
export async function saveKeyPairIfAbsent(
  folder: string,
  name: string,
  made: KeyPair,
): Promise<KeyPair> {
  const path = join(folder, `${name}.key`);
  await createFileIfAbsent(path, `${JSON.stringify({ v: KEY_FORMAT, ...made })}\n`);
  const pair = parsePair(path, await readFile(path, 'utf8'));
  await writeFileAtomically(join(folder, `${name}.pub`), `${pair.publicKey}\n`, PUBLIC);
  return pair;
}

/** Reads the public key `name` that another process has stored. Throws `key-invalid`. */
export async function readPublicKey(folder: string, name: string): Promise<string> {
  assertName(name);
  const path = join(folder, `${name}.pub`);
  const text = await readFile(path, 'utf8').catch(() => '');
  const key = text.trim();
  if (Z85.test(key)) return key;
  throw new NbosError(
    'key-invalid',
    text === '' ? `${path} does not exist` : `${path} holds no CURVE public key`,
    'Start the gateway of this data directory first; it makes the keys.',
  );
}

/**
 * Allows a key to connect. Each key has its own file in FOLDER/allowed, so writers do not conflict.
 * Revokes an earlier key of that name, since the key files of other hosts still list it.
 * @throws NbosError key-invalid for a key that was revoked
 */
export async function allowKey(folder: string, name: string, publicKey: string): Promise<void> {
  assertName(name);
  if (revokedKeys(folder).includes(publicKey))
    throw new NbosError(
      'key-invalid',
      `the key of ${name} was revoked`,
      `Make a new one: nbos keys --hosts ${name} --renew, or remove ${name}.key in ${folder}.`,
    );
  const before = await allowedKey(folder, name);
  if (before !== undefined && before !== publicKey) await revokeKey(folder, name);
  await replaceKey(folder, name, publicKey);
}

/** Gives a name to another key. The old key can no longer connect, but invitations stay valid. */
export async function replaceKey(folder: string, name: string, publicKey: string): Promise<void> {
  assertName(name);
  await mkdir(join(folder, 'allowed'), { recursive: true, mode: 0o700 });
  await writeFileAtomically(join(folder, 'allowed', name), `${publicKey}\n`, PUBLIC);
}

/**
 * Revokes a host's key permanently and withdraws all invitations. Does not close open links.
 * @throws NbosError change-refused when the host has no key of its own
 */
export async function revokeKey(folder: string, name: string): Promise<void> {
  const key = NAME.test(name) ? await allowedKey(folder, name) : undefined;
  if (key === undefined)
    throw new NbosError(
      'change-refused',
      `host ${name} has no key of its own that could be revoked`,
      'Check its name. Hosts that share agents.keys are revoked together, by nbos keys --renew.',
    );
  // Withdraw all invitations: the revoked host may have kept one, and could rejoin with a new key.
  await new InvitationList(folder).withdrawAll();
  const mark = createHash('sha256').update(key).digest('hex').slice(0, 32);
  await mkdir(join(folder, REVOKED), { recursive: true, mode: 0o700 });
  await writeFileAtomically(join(folder, REVOKED, mark), `${key}\n`, PUBLIC);
  await rm(join(folder, 'allowed', name), { force: true });
}

async function allowedKey(folder: string, name: string): Promise<string | undefined> {
  const key = (await readFile(join(folder, 'allowed', name), 'utf8').catch(() => '')).trim();
  return Z85.test(key) ? key : undefined;
}

export function revokedKeys(folder: string): string[] {
  const from = join(folder, REVOKED);
  const names = existsSync(from) ? readdirSync(from).filter((name) => NAME.test(name)) : [];
  return names.map((name) => readFileSync(join(from, name), 'utf8').trim());
}

/**
 * The keys that may connect. Each handshake checks the directory, so adding or removing a key takes
 * effect at once. The files are reread only after the directory has changed.
 */
export class AllowList {
  readonly #folder: string;
  #stamp = '';
  #names = new Map<string, string>();

  /**
   * `folder` is the key directory. The allowed public keys are files in its subdirectory `allowed`.
   */
  constructor(folder: string) {
    this.#folder = join(folder, 'allowed');
    // Create the `allowed` and `revoked` folders now. If `nbos keys`, run as root, created them
    // later, the gateway could not read them.
    for (const each of [this.#folder, join(folder, REVOKED)])
      mkdirSync(each, { recursive: true, mode: 0o700 });
  }

  /** The name under which the key is allowed, or undefined for an unknown key. */
  nameOf(publicKey: string): string | undefined {
    this.#refresh();
    return this.#names.get(publicKey);
  }

  keyOf(name: string): string | undefined {
    return this.names().get(name);
  }

  /** Allowed keys by name. */
  names(): Map<string, string> {
    this.#refresh();
    return new Map(Array.from(this.#names, ([key, name]) => [name, key]));
  }

  #refresh(): void {
    const { mtimeMs, ctimeMs, size } = statSync(this.#folder);
    const stamp = `${mtimeMs} ${ctimeMs} ${size}`;
    // Timestamps are coarse and can hide a second change, so reread a recently changed directory.
    if (stamp === this.#stamp && Date.now() - mtimeMs > 100) return;
    const names = new Map<string, string>();
    for (const name of readdirSync(this.#folder)) {
      if (!NAME.test(name)) continue;
      const key = readFileSync(join(this.#folder, name), 'utf8').trim();
      if (Z85.test(key)) names.set(key, name);
    }
    this.#names = names;
    this.#stamp = stamp;
  }
}

function parsePair(path: string, text: string): KeyPair {
  const damaged = new NbosError(
    'key-invalid',
    `${path} does not hold a CURVE key pair`,
    'Remove the file to create a new pair, then restart every process that uses the old one.',
  );
  const value = parseVersionedJson(path, text, KEY_FORMAT);
  const { publicKey, secretKey } = (value ?? {}) as Record<string, unknown>;
  if (typeof publicKey !== 'string' || typeof secretKey !== 'string') throw damaged;
  if (!Z85.test(publicKey) || !Z85.test(secretKey)) throw damaged;
  return { publicKey, secretKey };
}

function assertName(name: string): void {
  if (NAME.test(name)) return;
  throw new NbosError(
    'key-invalid',
    `'${name}' cannot name a key`,
    'Use 1 to 64 letters, digits, _ and -.',
  );
}
