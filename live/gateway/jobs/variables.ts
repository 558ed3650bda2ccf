import { createHmac } from 'node:crypto';
import { Seal } from '../../stores/seal.ts';
import type { JobRecord } from './record.ts';

type Values = Record<string, string>;

/** Encrypts the environment variables of jobs, with a key that hosts do not have. */
export class Variables {
  readonly #seal: Seal;

  constructor(secretKey: string) {
    this.#seal = new Seal(createHmac('sha256', secretKey).update('nbos job variables 1').digest());
  }

  close(job: string, values: Values = {}): Pick<JobRecord, 'envNames' | 'sealedEnv'> {
    const envNames = Object.keys(values);
    if (envNames.length === 0) return {};
    const pieces = this.#seal.close(job, [Buffer.from(JSON.stringify(values))]);
    return { envNames, sealedEnv: Buffer.concat([...pieces]).toString('base64') };
  }

  /** Returns undefined if the values are gone, as after a restore, or the key has changed. */
  open({ id, envNames, sealedEnv }: JobRecord): Values | undefined {
    if (envNames === undefined) return {};
    const text = sealedEnv && this.#seal.open(id, Buffer.from(sealedEnv, 'base64'));
    return text ? (JSON.parse(text.toString()) as Values) : undefined;
  }
}
