import { access, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import { CURVE_KEY_SCHEMA, HOST_KEYS_FORMAT, readKeysFile, STORE_KEY_SCHEMA } from './host-keys.ts';
import {
  AllowList,
  allowKey,
  loadOrCreateKeyPair,
  revokedKeys,
  saveKeyPairIfAbsent,
} from './keys.ts';
import { loadEncryptionKey, saveEncryptionKey } from './store-encryption.ts';

/** The gateway's keys from DATA/keys, bundled in one file that can be deployed as a secret. */
const GATEWAY_KEYS = z.object({
  v: z.literal(HOST_KEYS_FORMAT),
  pair: z.object({ publicKey: CURVE_KEY_SCHEMA, secretKey: CURVE_KEY_SCHEMA }),
  /**
   * Public keys that may connect to the gateway, by host id (`agents` for the hosts' shared key).
   */
  allowed: z.record(z.string().regex(/^[A-Za-z0-9_-]{1,64}$/), CURVE_KEY_SCHEMA),
  seal: STORE_KEY_SCHEMA,
});

/**
 * The content of gateway.keys: the gateway's key pair, allowed host keys and store encryption key.
 */
export type GatewayKeys = z.infer<typeof GATEWAY_KEYS>;

/** Reads the gateway's keys from `folder`, creating any that are missing. */
export async function loadGatewayKeys(folder: string): Promise<GatewayKeys> {
  return {
    v: HOST_KEYS_FORMAT,
    pair: await loadOrCreateKeyPair(folder, 'gateway'),
    allowed: Object.fromEntries(new AllowList(folder).names()),
    seal: await loadEncryptionKey(folder),
  };
}

/**
 * Installs the keys from a file in a gateway's key directory. Keys that are already allowed stay
 * allowed, and revoked keys stay revoked.
 * @throws NbosError file-not-found, key-invalid, format-version
 */
export async function installGatewayKeys(folder: string, path: string): Promise<void> {
  const keys = await readKeysFile(path, GATEWAY_KEYS, 'a gateway');
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const isThere = await succeeds(access(join(folder, 'gateway.key')));
  if (!isThere) {
    await saveEncryptionKey(folder, keys.seal);
    await saveKeyPairIfAbsent(folder, 'gateway', keys.pair);
  }
  if ((await loadOrCreateKeyPair(folder, 'gateway')).publicKey !== keys.pair.publicKey)
    throw new NbosError(
      'key-invalid',
      `--keys: ${path} has the keys of another gateway than ${folder}`,
      'Name the file that nbos keys wrote for this data directory, or a --data of its own.',
    );
  const revoked = revokedKeys(folder);
  for (const [name, key] of Object.entries(keys.allowed))
    if (!revoked.includes(key)) await allowKey(folder, name, key);
}
