import { createHmac } from 'node:crypto';
import { inheritableShellVariables } from '../../protocol/grants/shell-variables.ts';
import { StoreCipher } from '../../protocol/keys/store-encryption.ts';
import type { JobRecord, JobRequest } from './job-record.ts';

type Values = Record<string, string>;
type Sealed = Pick<JobRecord, 'envNames' | 'sealedEnv' | 'hasShellEnv' | 'sealedShellEnv'>;

interface JobVariables {
  /** those of `--env` */
  env: Values;
  /** those of the submitting shell */
  shellEnv: Values;
}

/** Encrypts the environment variables of jobs, with a key that hosts do not have. */
export class JobVariableCipher {
  readonly #seal: StoreCipher;

  constructor(secretKey: string) {
    this.#seal = new StoreCipher(
      createHmac('sha256', secretKey).update('nbos job variables 1').digest(),
    );
  }

  close(job: string, { env = {}, shellEnv }: Pick<JobRequest, 'env' | 'shellEnv'>): Sealed {
    const seal = (name: string, values: Values): string => {
      const pieces = this.#seal.close(name, [Buffer.from(JSON.stringify(values))]);
      return Buffer.concat([...pieces]).toString('base64');
    };
    const envNames = Object.keys(env);
    return {
      ...(envNames.length > 0 && { envNames, sealedEnv: seal(job, env) }),
      ...(shellEnv && {
        hasShellEnv: true,
        sealedShellEnv: seal(`${job} shell`, inheritableShellVariables(shellEnv)),
      }),
    };
  }

  /** Returns undefined if the values are gone, as after a restore, or the key has changed. */
  open(record: JobRecord): JobVariables | undefined {
    const unseal = (name: string, sealed = ''): Values | undefined => {
      const text = sealed && this.#seal.open(name, Buffer.from(sealed, 'base64'));
      return text ? (JSON.parse(text.toString()) as Values) : undefined;
    };
    const env = record.envNames ? unseal(record.id, record.sealedEnv) : {};
    const shellEnv = record.hasShellEnv ? unseal(`${record.id} shell`, record.sealedShellEnv) : {};
    return env && shellEnv && { env, shellEnv };
  }
}
