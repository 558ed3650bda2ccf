import { createHmac } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { backedUpFiles, USAGE_FOLDER } from '../../backup.ts';
import { Seal } from '../../stores/seal.ts';
import type { KeyPair } from '../../wire/keys.ts';
import type { KeptState, StateVersion } from '../../wire/leadership.ts';
import { writeWhole } from '../../write-whole.ts';

/** Of what a backup has: all but the addresses, options and key pairs of one gateway. */
const SHARED = /^(gateway\/.+|keys\/(tokens\.json|admin\.token|(allowed|revoked)\/.+))$/;
const FILES = z.record(z.string().regex(/^[\w-][\w.-]*(\/[\w-][\w.-]*)+$/), z.string());

type Files = z.infer<typeof FILES>;

/** What both gateways must know, as files of their data directories. */
export function sharedFiles(data: string): Promise<Files> {
  return backedUpFiles(data, (name) => SHARED.test(name));
}

/** Makes a data directory say what the other gateway's said. */
export async function takeFiles(data: string, files: Files): Promise<void> {
  const before = await sharedFiles(data);
  for (const [name, text] of Object.entries(files)) {
    if (before[name] === text || !SHARED.test(name)) continue;
    await mkdir(dirname(join(data, name)), { recursive: true, mode: 0o700 });
    await writeWhole(join(data, name), text);
  }
  // A gateway of an earlier version knows of no usage, which is no reason to forget it.
  for (const name of Object.keys(before).filter((each) => !each.startsWith(USAGE_FOLDER)))
    if (files[name] === undefined) await rm(join(data, name), { force: true });
}

/** Hosts keep the state of their gateways and cannot read it: it has tokens in it. */
export class StateSeal {
  readonly #seal: Seal;

  /** `keys`: those that both gateways have */
  constructor({ secretKey }: KeyPair) {
    this.#seal = new Seal(createHmac('sha256', secretKey).update('nbos gateway state 1').digest());
  }

  close(version: StateVersion, files: Files): KeptState {
    const pieces = this.#seal.close(nameOf(version), [Buffer.from(JSON.stringify(files))]);
    return { ...version, sealed: Buffer.concat([...pieces]).toString('base64') };
  }

  /** @throws NbosError key-invalid */
  open(state: KeptState): Files {
    const text = this.#seal.open(nameOf(state), Buffer.from(state.sealed, 'base64'));
    if (text !== undefined) return FILES.parse(JSON.parse(text.toString()));
    throw new NbosError(
      'key-invalid',
      'hosts keep the state of a gateway with other keys than this one',
      'Start both gateways with the same gateway.keys; nbos restore brings the state of a backup.',
    );
  }
}

/** A host cannot pass an old state off as a new one. */
function nameOf({ term, change }: StateVersion): string {
  return `gateway ${term}.${change}`;
}
