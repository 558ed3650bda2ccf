import { createHmac } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import type { SecretRecord } from '../../admin-types.ts';
import { parseStored } from '../../format-version.ts';
import { RESERVED_VARIABLES, VARIABLE_NAME } from '../../grants/grant.ts';
import { Seal } from '../../stores/seal.ts';
import type { KeyPair } from '../../wire/keys.ts';
import { writeWhole } from '../../write-whole.ts';
import type { HttpLimits } from '../http/limits.ts';

const FORMAT = 1;
const SEALED_AS = 'secrets';
/** These decide where a kernel's packages and files are, which all replicas must agree on. */
const OF_KERNELS = /^(PATH$|HOME$|VIRTUAL_ENV$|PYTHON|KERNEL_|CUDA_|LD_)/;

interface Secret extends SecretRecord {
  user: string;
  value: string;
}

type Limits = Pick<HttpLimits, 'secretsPerUser' | 'secretBytes'>;

/**
 * Environment variables of users that only their kernels get. The file is encrypted with a key
 * that hosts do not have, and no backup holds it. No error names a value.
 */
export class Secrets {
  readonly #file: string;
  readonly #seal: Seal;
  readonly #limits: Limits;
  readonly #inTurn = pLimit(1);
  #all: readonly Secret[] = [];

  private constructor(file: string, { secretKey }: KeyPair, limits: Limits) {
    this.#file = file;
    this.#seal = new Seal(createHmac('sha256', secretKey).update('nbos secrets 1').digest());
    this.#limits = limits;
  }

  /** `keys`: the gateway's. @throws NbosError file-corrupt, format-version */
  static async open(file: string, keys: KeyPair, limits: Limits): Promise<Secrets> {
    const secrets = new Secrets(file, keys, limits);
    const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw new NbosError('file-not-found', `${file} cannot be read: ${error.message}`);
    });
    if (text === undefined) return secrets;
    const { sealed } = Object(parseStored(file, text, FORMAT)) as { sealed?: unknown };
    const opened = secrets.#seal.open(SEALED_AS, Buffer.from(String(sealed), 'base64'));
    if (opened === undefined)
      throw new NbosError(
        'file-corrupt',
        `${file} is damaged, or was written by a gateway with other keys`,
        'Bring those keys back, or delete the file; users then set their secrets again.',
      );
    secrets.#all = JSON.parse(opened.toString()) as Secret[];
    return secrets;
  }

  list(user: string): SecretRecord[] {
    return this.#of(user).map(({ name, changedAt }) => ({ name, changedAt }));
  }

  valuesOf(user: string): Record<string, string> {
    return Object.fromEntries(this.#of(user).map(({ name, value }) => [name, value]));
  }

  #of(user: string): Secret[] {
    return this.#all.filter((each) => each.user === user);
  }

  /** @throws NbosError request-invalid, quota, file-unwritable */
  async set(user: string, name: string, value: string): Promise<SecretRecord> {
    const { secretBytes, secretsPerUser } = this.#limits;
    if (!VARIABLE_NAME.test(name))
      throw invalid('a secret has the name of an environment variable, such as HF_TOKEN');
    if (RESERVED_VARIABLES.test(name) || OF_KERNELS.test(name))
      throw invalid(`${name} is set by NotebookOS, and cannot be a secret`);
    const bytes = Buffer.from(value);
    if (value === '' || value.includes('\0') || bytes.toString() !== value)
      throw invalid(`the value of ${name} is empty, or is no text`);
    if (bytes.length > secretBytes)
      throw invalid(`the value of ${name} has more than ${secretBytes} bytes (secretBytes)`);
    const record = { name, changedAt: new Date().toISOString() };
    await this.#change((all) => {
      const others = all.filter((each) => each.user !== user || each.name !== name);
      if (others.filter((each) => each.user === user).length < secretsPerUser)
        return [...others, { ...record, user, value }];
      throw new NbosError('quota', `${user} may have ${secretsPerUser} secrets`, 'Remove one.');
    });
    return record;
  }

  /** Without a name, all of the user's. False when there was none. */
  async remove(user: string, name?: string): Promise<boolean> {
    const goes = (each: Secret): boolean => each.user === user && each.name === (name ?? each.name);
    if (!this.#all.some(goes)) return false;
    await this.#change((all) => all.filter((each) => !goes(each)));
    return true;
  }

  #change(change: (all: readonly Secret[]) => Secret[]): Promise<void> {
    return this.#inTurn(async () => {
      const all = change(this.#all);
      const pieces = this.#seal.close(SEALED_AS, [Buffer.from(JSON.stringify(all))]);
      const sealed = Buffer.concat([...pieces]).toString('base64');
      await writeWhole(this.#file, `${JSON.stringify({ v: FORMAT, sealed })}\n`).catch((error) => {
        throw new NbosError('file-unwritable', `${this.#file}: ${error.message}`);
      });
      this.#all = all;
    });
  }
}

function invalid(message: string): NbosError {
  return new NbosError('request-invalid', message);
}
