import { createHmac } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import type { KeyPair } from '../../protocol/keys/keys.ts';
import { StoreCipher } from '../../protocol/keys/store-encryption.ts';
import type {
  GatewayStateVersion,
  SealedGatewayState,
} from '../../protocol/wire/gateway-leadership.ts';
import { readFilesForBackup, USAGE_FOLDER } from '../backup.ts';

/**
 * Matches the files that both gateways share: those of a backup, except each gateway's own
 * addresses, options and key pairs. JupyterLab's settings change too often to be shared.
 */
const SHARED =
  /^(gateway\/.+|keys\/(tokens\.json|admin\.token|(allowed|revoked|invitations)\/.+))$/;
const FILES = z.record(z.string().regex(/^[\w-][\w.-]*(\/[\w-][\w.-]*)+$/), z.string());

type Files = z.infer<typeof FILES>;

/** Reads the files that both gateways must have from a data directory. */
export function readSharedFiles(data: string): Promise<Files> {
  return readFilesForBackup(data, (name) => SHARED.test(name));
}

/** Makes the data directory's shared files match `files`, which come from the other gateway. */
export async function applySharedFiles(data: string, files: Files): Promise<void> {
  const before = await readSharedFiles(data);
  for (const [name, text] of Object.entries(files)) {
    if (before[name] === text || !SHARED.test(name)) continue;
    await mkdir(dirname(join(data, name)), { recursive: true, mode: 0o700 });
    await writeFileAtomically(join(data, name), text);
  }
  // Keep usage files: a gateway of an earlier version does not send them.
  for (const name of Object.keys(before).filter((each) => !each.startsWith(USAGE_FOLDER)))
    if (files[name] === undefined) await rm(join(data, name), { force: true });
}

/** Encrypts the gateway's state, which contains tokens, before hosts store it. */
export class GatewayStateCipher {
  readonly #seal: StoreCipher;

  /** Derives the encryption key from the key pair, which must be the same on both gateways. */
  constructor({ secretKey }: KeyPair) {
    this.#seal = new StoreCipher(
      createHmac('sha256', secretKey).update('nbos gateway state 1').digest(),
    );
  }

  close(version: GatewayStateVersion, files: Files): SealedGatewayState {
    const pieces = this.#seal.close(nameOf(version), [Buffer.from(JSON.stringify(files))]);
    return { ...version, sealed: Buffer.concat([...pieces]).toString('base64') };
  }

  /** @throws NbosError key-invalid */
  open(state: SealedGatewayState): Files {
    const text = this.#seal.open(nameOf(state), Buffer.from(state.sealed, 'base64'));
    if (text !== undefined) return FILES.parse(JSON.parse(text.toString()));
    throw new NbosError(
      'key-invalid',
      'hosts keep the state of a gateway with other keys than this one',
      'Start both gateways with the same gateway.keys; nbos restore brings the state of a backup.',
    );
  }
}

/** Binds the version to the ciphertext, so that a host cannot pass off an old state as new. */
function nameOf({ term, change }: GatewayStateVersion): string {
  return `gateway ${term}.${change}`;
}
