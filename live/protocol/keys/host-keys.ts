import { readFile, stat } from 'node:fs/promises';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';
import type { KeyPair } from './keys.ts';

export const HOST_KEYS_FORMAT = 1;
/** Name of the key pair that hosts share when they cannot each have their own. */
export const SHARED_KEY_PAIR_NAME = 'agents';

/** What a host needs to join a system: the file ID.keys that `nbos keys` writes for it. */
export interface HostKeys {
  v: typeof HOST_KEYS_FORMAT;
  /** Id of the host that owns this key file, or '' if several hosts share the file. */
  host: string;
  pair: KeyPair;
  /** public key of the gateway */
  gateway: string;
  /** Public keys of the other hosts known when the file was written, by host id. */
  hosts: Record<string, string>;
  /** Key that encrypts kernel state in a shared store, in hex. */
  seal: string;
}

export const CURVE_KEY_SCHEMA = z.string().regex(/^[!-~]{40}$/);
export const STORE_KEY_SCHEMA = z.string().regex(/^[0-9a-f]{64}$/);
const HOST_KEYS = z.object({
  v: z.literal(HOST_KEYS_FORMAT),
  host: z.string().regex(/^[A-Za-z0-9_-]{0,32}$/),
  pair: z.object({ publicKey: CURVE_KEY_SCHEMA, secretKey: CURVE_KEY_SCHEMA }),
  gateway: CURVE_KEY_SCHEMA,
  hosts: z.record(z.string(), CURVE_KEY_SCHEMA),
  seal: STORE_KEY_SCHEMA,
});

/** Reads and validates a host's key file. Fails as `readKeysFile` does. */
export function readHostKeys(path: string): Promise<HostKeys> {
  return readKeysFile(path, HOST_KEYS, 'a host');
}

/**
 * Reads a key file written by `nbos keys`, and refuses one that other users can access. `whom`
 * names the intended holder in error messages.
 * @throws NbosError file-not-found, key-invalid, format-version
 */
export async function readKeysFile<T>(path: string, shape: z.ZodType<T>, whom: string): Promise<T> {
  const made = 'Make it on the machine of the gateway: nbos keys --data DIR --hosts ID.';
  const text = await readFile(path, 'utf8').catch((error: Error) => {
    throw new NbosError('file-not-found', `--keys: ${path} cannot be read: ${error.message}`, made);
  });
  const { mode } = await stat(path);
  // Docker secrets are exempt: they are mounted in a container that has no other users.
  if ((mode & 0o077) !== 0 && !path.startsWith('/run/secrets/'))
    throw new NbosError('key-invalid', `--keys: others can read ${path}`, `chmod 600 ${path}`);
  const value = parseVersionedJson(`--keys: ${path}`, text, HOST_KEYS_FORMAT);
  const parsed = shape.safeParse(value);
  if (parsed.success) return parsed.data;
  throw new NbosError('key-invalid', `--keys: ${path} holds no keys of ${whom}`, made);
}
