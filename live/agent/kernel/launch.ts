import { stat } from 'node:fs/promises';
import { NbosError } from '../../../core/errors.ts';
import { datasetVariables, kernelEnvironment, type PackagePlace } from './environment.ts';
import { packagePlace } from './packages.ts';
import type { Launch, LaunchOptions, Log } from './place.ts';
import { OPERATOR, placeOf, type UserPlace } from './user-place.ts';

/** What is the same for all kernel processes of a host. */
export interface LaunchHost {
  readonly outer: Readonly<Record<string, string | undefined>>;
  /** variables of `outer` that the operator has named for kernels */
  readonly named?: readonly string[];
  /** directory that all replicas share, '' for none */
  readonly workspace: string;
  /** of the interpreter, see python.ts; '' for none */
  readonly userSite: string;
  /** the interpreter of most kernels: its place for packages is made ahead */
  readonly python?: string;
  readonly log: Log;
}

/** Makes ready what the first kernel would have to wait for. */
export function prepareLaunch(host: LaunchHost): void {
  const { python } = host;
  const user = placeOf(host.workspace, OPERATOR);
  if (python !== undefined) void packagesOf(host, user, { argv: [python], language: 'python' });
}

/** With what command, environment and working directory a kernel's process is started. */
export async function launchOf(
  host: LaunchHost,
  options: LaunchOptions,
  makePlace = packagePlace,
): Promise<Launch> {
  const { outer, named, workspace, userSite } = host;
  const { hashSeed, cwd, rights = {} } = options;
  if (rights.container !== undefined)
    throw new NbosError(
      'kernel-failed',
      `its environment sets ${Object.keys(rights.container).join(' and ')}, and kernels of this host are plain processes`,
      "Start this host's agent with --docker.",
    );
  const kernel = { ...datasetVariables(rights.datasets, ({ path }) => path), ...options.env };
  const argv = [programOf(host, options.argv), ...options.argv.slice(1)];
  const user = placeOf(workspace, options, rights.account);
  const place = await packagesOf(host, user, { ...options, argv }, makePlace);
  const env: Record<string, string> = kernelEnvironment({
    outer,
    named,
    packages: user.packages,
    kernel,
    hashSeed,
    // In a place of our own it is part of that.
    userSite: place === undefined ? userSite : '',
    ...(place === undefined ? {} : { place }),
  });
  // ipykernel ends when this parent is gone, from its very start on, before the helper is in.
  if (argv.includes('ipykernel_launcher')) env['JPY_PARENT_PID'] = String(process.pid);
  return {
    argv: [place?.python ?? argv[0]!, ...argv.slice(1), ...historyOf(argv)],
    env,
    // Root may be unable to see a folder that the account can enter.
    cwd: rights.account === undefined ? await existing(cwd, user.reached[0]!) : cwd,
    reached: user.reached,
    rights,
  };
}

/** A gateway that does not know this host's Python asks for `python3`: then it is ours. */
function programOf({ python }: LaunchHost, [program = '']: readonly string[]): string {
  return program === 'python3' && python !== undefined ? python : program;
}

async function packagesOf(
  { outer, workspace, log }: LaunchHost,
  user: UserPlace,
  { argv, language }: Pick<LaunchOptions, 'argv' | 'language'>,
  makePlace = packagePlace,
): Promise<PackagePlace | undefined> {
  const [program] = argv;
  if (user.packages === '' || language !== 'python' || program === undefined) return undefined;
  try {
    return await makePlace(program, user, outer);
  } catch (error) {
    log.warn({ err: error, workspace }, 'packages that kernels install stay on their host');
    return undefined;
  }
}

/** A folder that was removed since the kernel was made must not keep a replica from starting. */
export async function existing(cwd: string, instead: string): Promise<string> {
  const found = cwd === '' ? undefined : await stat(cwd).catch(() => undefined);
  if (found?.isDirectory() === true) return cwd;
  return instead === '' ? cwd || '/' : instead;
}

/**
 * Its history comes from the log: a file would have what ran on this replica, and of all kernels.
 */
export function historyOf(argv: readonly string[]): readonly string[] {
  return argv.includes('ipykernel_launcher') ? ['--HistoryManager.hist_file=:memory:'] : [];
}
