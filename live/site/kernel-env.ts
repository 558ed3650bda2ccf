import type { Logger } from 'pino';
import { NbosError } from '../../core/errors.ts';
import { isReservedVariable, ownerEnvVarNames, withheldPasswordVarNames } from '../agent/index.ts';
import type { StoredClusterSettings } from './cluster-file.ts';
import type { Settings } from './settings.ts';

const NAME = /^[A-Za-z_]\w*$/;

/**
 * The environment variable names given with --kernel-env; undefined without that flag.
 * @throws NbosError usage
 */
export function parseKernelEnvFlag(given: Settings): string[] | undefined {
  if (given['kernel-env'] === undefined) return undefined;
  const names = given['kernel-env'].filter((name) => name !== 'none');
  // Do not echo the argument: it may be NAME=VALUE with a secret.
  if (!names.every((name) => NAME.test(name)))
    throw new NbosError(
      'usage',
      '--kernel-env: expected names of environment variables, without values',
      'Set the variable in the environment of nbos, and give only its name.',
    );
  const reserved = names.find(isReservedVariable);
  if (reserved === undefined) return names;
  throw new NbosError(
    'usage',
    `--kernel-env: ${reserved} is reserved for NotebookOS`,
    'Leave this name out.',
  );
}

/** The variables that hold the credentials of a store, by the scheme of its URL. */
const OF_STORES: readonly [RegExp, RegExp][] = [
  [/^s3:/i, /^AWS_/],
  [/^rediss?:/i, /^REDIS(CLI_AUTH|_PASSWORD|_USERNAME)$/],
  [/^s?webhdfs:/i, /^HADOOP_/],
];

/**
 * The names of the variables that the kernels of the user who has started this system inherit: all
 * but NotebookOS's own secrets. None where kernels run under Unix accounts.
 */
export function ownerKernelEnvNames(
  {
    store,
    grants,
    docker,
    elastic,
  }: Pick<StoredClusterSettings, 'store' | 'grants' | 'docker' | 'elastic'>,
  outer = process.env,
): string[] {
  if (grants?.accounts !== undefined) return [];
  const secrets = OF_STORES.filter(([scheme]) => scheme.test(store)).map(([, names]) => names);
  // These may rent machines.
  if (elastic?.command) secrets.push(/^AWS_/);
  const names = ownerEnvVarNames(outer, docker !== undefined);
  return names.filter((name) => !secrets.some((secret) => secret.test(name)));
}

/**
 * Logs each environment variable that kernels on this host will lack, either because --kernel-env
 * names a variable that is not set, or because the variable holds a password.
 */
export function logMissingKernelEnv(
  named: readonly string[],
  log: Logger,
  own: readonly string[] = [],
): void {
  const outer = process.env;
  // Log as errors: warnings do not reach the terminal.
  for (const name of named.filter((each) => outer[each] === undefined))
    log.error(`--kernel-env: ${name} is not set on this host, so its kernels do not have it`);
  for (const name of withheldPasswordVarNames(outer).filter(
    (each) => ![...named, ...own].includes(each),
  ))
    log.error(`${name} holds a password, so kernels do not get it: --kernel-env ${name} gives it`);
}
