import { createHmac } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';
import type { SecretRecord } from '../../protocol/api/admin-types.ts';
import {
  RESERVED_VARIABLES,
  VARIABLE_NAME_PATTERN,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KeyPair } from '../../protocol/keys/keys.ts';
import { StoreCipher } from '../../protocol/keys/store-encryption.ts';
import type { HttpLimits } from '../http/limits.ts';
import { SecretNameHistory } from './secret-name-history.ts';

const FORMAT = 1;
const SEALED_AS = 'secrets';
/**
 * Variable names that secrets may not have. These variables locate a kernel's packages and files,
 * which must be the same for all replicas.
 */
const OF_KERNELS = /^(PATH$|HOME$|VIRTUAL_ENV$|PYTHON|KERNEL_|CUDA_|LD_)/;

interface Secret extends SecretRecord {
  user: string;
  value: string;
}

type Limits = Pick<HttpLimits, 'secretsPerUser' | 'secretBytes'>;

/**
 * Users' secrets: environment variables that only their own kernels get. The file is encrypted with
 * a key that hosts do not have, and is not backed up. Errors never contain a value.
 */
export class UserSecretStore {
  readonly #file: string;
  readonly #seal: StoreCipher;
  readonly #limits: Limits;
  readonly #queue = pLimit(1);
  /** the names of current and former secrets */
  readonly names: SecretNameHistory;
  #all: readonly Secret[] = [];

  private constructor(file: string, { secretKey }: KeyPair, limits: Limits, log: Logger) {
    const namesFile = join(dirname(file), 'secret-names.json');
    this.names = new SecretNameHistory(namesFile, limits.secretsPerUser, log);
    this.#file = file;
    this.#seal = new StoreCipher(createHmac('sha256', secretKey).update('nbos secrets 1').digest());
    this.#limits = limits;
  }

  /**
   * Loads and decrypts the secrets file. `keys` is the gateway's key pair.
   * @throws NbosError file-corrupt, format-version
   */
  static async open(
    file: string,
    keys: KeyPair,
    limits: Limits,
    log: Logger,
  ): Promise<UserSecretStore> {
    const secrets = new UserSecretStore(file, keys, limits, log);
    secrets.#all = await secrets.#read();
    secrets.names.update(secrets.#all);
    return secrets;
  }

  async #read(): Promise<Secret[]> {
    const file = this.#file;
    const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw new NbosError('file-not-found', `${file} cannot be read: ${error.message}`);
    });
    if (text === undefined) return [];
    const { sealed } = Object(parseVersionedJson(file, text, FORMAT)) as { sealed?: unknown };
    const opened = this.#seal.open(SEALED_AS, Buffer.from(String(sealed), 'base64'));
    if (opened === undefined)
      throw new NbosError(
        'file-corrupt',
        `${file} is damaged, or was written by a gateway with other keys`,
        'Bring those keys back, or delete the file; users then set their secrets again.',
      );
    return JSON.parse(opened.toString()) as Secret[];
  }

  list(user: string): SecretRecord[] {
    return this.#forUser(user).map(({ name, changedAt }) => ({ name, changedAt }));
  }

  valuesOf(user: string): Record<string, string> {
    return Object.fromEntries(this.#forUser(user).map(({ name, value }) => [name, value]));
  }

  #forUser(user: string): Secret[] {
    return this.#all.filter((each) => each.user === user);
  }

  /** @throws NbosError request-invalid, quota, file-unwritable */
  async set(user: string, name: string, value: string): Promise<SecretRecord> {
    const { secretBytes, secretsPerUser } = this.#limits;
    if (!VARIABLE_NAME_PATTERN.test(name))
      throw invalid('a secret has the name of an environment variable, such as HF_TOKEN');
    if (RESERVED_VARIABLES.test(name) || OF_KERNELS.test(name))
      throw invalid(`${name} is set by NotebookOS, and cannot be a secret`);
    const bytes = Buffer.from(value);
    if (value === '' || value.includes('\0') || bytes.toString() !== value)
      throw invalid(`the value of ${name} is empty, or is not text`);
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

  /** Removes one secret or, without a name, all of the user's. False if there was none. */
  async remove(user: string, name?: string): Promise<boolean> {
    const goes = (each: Secret): boolean => each.user === user && each.name === (name ?? each.name);
    if (!this.#all.some(goes)) return false;
    await this.#change((all) => all.filter((each) => !goes(each)));
    return true;
  }

  /**
   * Moves the secrets of user `from` to user `to`. If two different secrets have the same name, the
   * older one gets the suffix _OLD. Returns the new names of the renamed secrets.
   */
  async merge(from: string, to: string): Promise<string[]> {
    if (this.#forUser(from).length === 0) return [];
    const renamed: string[] = [];
    await this.#change((all) => {
      const isOfBoth = ({ user }: Secret): boolean => user === from || user === to;
      const own = all.filter(isOfBoth).sort((a, b) => b.changedAt.localeCompare(a.changedAt));
      const merged = new Map<string, Secret>();
      for (const secret of own) {
        let { name } = secret;
        if (merged.get(name)?.value === secret.value) continue;
        while (merged.has(name)) name += '_OLD';
        if (name !== secret.name) renamed.push(name);
        merged.set(name, { ...secret, user: to, name });
      }
      return [...all.filter((each) => !isOfBoth(each)), ...merged.values()];
    });
    this.names.forget(from);
    return renamed;
  }

  #change(change: (all: readonly Secret[]) => Secret[]): Promise<void> {
    return this.#queue(async () => {
      const all = change(this.#all);
      const pieces = this.#seal.close(SEALED_AS, [Buffer.from(JSON.stringify(all))]);
      const sealed = Buffer.concat([...pieces]).toString('base64');
      await writeFileAtomically(this.#file, `${JSON.stringify({ v: FORMAT, sealed })}\n`).catch(
        (error) => {
          throw new NbosError('file-unwritable', `${this.#file}: ${error.message}`);
        },
      );
      this.#all = all;
      this.names.update(all);
    });
  }
}

function invalid(message: string): NbosError {
  return new NbosError('request-invalid', message);
}
