import { stat } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import type { LaunchCommand, LaunchOptions, ProcessLogger } from '../launcher.ts';
import { DEFAULT_KERNEL_USER, type UserDirectories, userDirectoriesOf } from '../user-folders.ts';
import {
  buildKernelEnvVars,
  datasetVariables,
  extraVariableNamesFor,
  jupyterDataFolder,
  type PackageEnvironment,
} from './env-vars.ts';
import { ensurePackageEnvironment } from './package-environment.ts';

/** Launch settings shared by all kernel processes of a host. */
export interface HostLaunchSettings {
  readonly outer: Readonly<Record<string, string | undefined>>;
  /** Names of the agent's environment variables that the operator passes on to kernels. */
  readonly named?: readonly string[];
  /** Names of further variables, which only the kernels of the agent's own user get. */
  readonly own?: readonly string[];
  /** directory that all replicas share, '' for none */
  readonly workspace: string;
  /** The interpreter's user site directory, if any; see find-python.ts. */
  readonly userSite: string | undefined;
  /** The default interpreter. Its package environment is created in advance. */
  readonly python?: string;
  readonly log: ProcessLogger;
}

/** Creates the default package environment in the background, to speed up the first kernel. */
export function precreateDefaultPackageEnv(host: HostLaunchSettings): void {
  const { python } = host;
  const user = userDirectoriesOf(host.workspace, DEFAULT_KERNEL_USER);
  if (python !== undefined) void packagesOf(host, user, { argv: [python], language: 'python' });
}

/** Builds the command, environment and working directory of a kernel process. */
export async function buildKernelLaunch(
  host: HostLaunchSettings,
  options: LaunchOptions,
  makePlace = ensurePackageEnvironment,
): Promise<LaunchCommand> {
  const { outer, workspace, userSite } = host;
  const { hashSeed, cwd, rights = {} } = options;
  if (rights.container !== undefined)
    throw new NbosError(
      'kernel-failed',
      `its environment sets ${Object.keys(rights.container).join(' and ')}, and kernels of this host are plain processes`,
      "Start this host's agent with --docker.",
    );
  const kernel = { ...datasetVariables(rights.datasets, ({ path }) => path), ...options.env };
  const argv = [programOf(host, options.argv), ...options.argv.slice(1)];
  const user = userDirectoriesOf(workspace, options, rights.account);
  const place = await packagesOf(host, user, { ...options, argv }, makePlace);
  const env: Record<string, string> = buildKernelEnvVars({
    outer,
    named: extraVariableNamesFor(host, options),
    packages: user.packages,
    kernel,
    hashSeed,
    // Pass the user site-packages directory only if there is no package environment, which would
    // already include that directory.
    userSite: place === undefined ? userSite : undefined,
    ...(place === undefined ? {} : { place }),
  });
  // Gradio's default, /tmp/gradio, belongs to the first account that uses it, and all can read it.
  if (rights.account?.home || rights.account?.folder)
    env['GRADIO_TEMP_DIR'] ??= join(env['HOME']!, '.cache/gradio');
  // Users without accounts have the operator's home, whose kernelspecs are offered to everybody.
  if (rights.account === undefined && options.folders !== undefined && workspace !== '') {
    const ofOperator = env['JUPYTER_DATA_DIR'] ?? jupyterDataFolder(env['HOME'] ?? '/');
    env['JUPYTER_PATH'] = [env['JUPYTER_PATH'] ?? [], ofOperator].flat().join(delimiter);
    env['JUPYTER_DATA_DIR'] = jupyterDataFolder(user.reached[0]!);
  }
  if (place?.below !== undefined) addJupyterFolders(env, [place.prefix, place.below]);
  // Makes ipykernel exit when the agent dies, even before the helper is injected.
  if (argv.includes('ipykernel_launcher')) env['JPY_PARENT_PID'] = String(process.pid);
  return {
    argv: [place?.python ?? argv[0]!, ...argv.slice(1), ...ipythonHistoryArgs(argv)],
    env,
    // If the kernel runs as a Unix account, do not check that `cwd` exists: root may be unable to
    // see a folder that the account can enter.
    cwd: rights.account === undefined ? await existingFolderOr(cwd, user.reached[0]!) : cwd,
    reached: user.reached,
    hostPython: host.python,
    rights,
  };
}

/**
 * Makes Jupyter's tools search the operator's environment too, since `sys.prefix` is the user's.
 * Folders in these variables take precedence, so the user's own folders are listed first.
 */
function addJupyterFolders(env: Record<string, string>, prefixes: readonly string[]): void {
  const home = env['HOME'] ?? '/';
  const append = (name: string, own: string, folder: string): void => {
    const all = [env[name] ?? [], own, prefixes.map((each) => join(each, folder))];
    env[name] = all.flat().join(delimiter);
  };
  const data = env['XDG_DATA_HOME'] ? join(env['XDG_DATA_HOME'], 'jupyter') : undefined;
  append(
    'JUPYTER_PATH',
    env['JUPYTER_DATA_DIR'] ?? data ?? jupyterDataFolder(home),
    'share/jupyter',
  );
  append('JUPYTER_CONFIG_PATH', env['JUPYTER_CONFIG_DIR'] ?? join(home, '.jupyter'), 'etc/jupyter');
}

/** Replaces `python3` by this host's interpreter, whose path the gateway may not know. */
function programOf({ python }: HostLaunchSettings, [program = '']: readonly string[]): string {
  return program === 'python3' && python !== undefined ? python : program;
}

async function packagesOf(
  { outer, workspace, log }: HostLaunchSettings,
  user: UserDirectories,
  { argv, language }: Pick<LaunchOptions, 'argv' | 'language'>,
  makePlace = ensurePackageEnvironment,
): Promise<PackageEnvironment | undefined> {
  const [program] = argv;
  if (user.packages === '' || language !== 'python' || program === undefined) return undefined;
  try {
    return await makePlace(program, user, outer);
  } catch (error) {
    log.warn({ err: error, workspace }, 'packages that kernels install stay on their host');
    return undefined;
  }
}

/** Falls back to `instead` if `cwd` is gone, so that a replica can still start. */
export async function existingFolderOr(cwd: string, instead: string): Promise<string> {
  const found = cwd === '' ? undefined : await stat(cwd).catch(() => undefined);
  if (found?.isDirectory() === true) return cwd;
  return instead === '' ? cwd || '/' : instead;
}

/**
 * Arguments that keep IPython's history in memory. The history is restored from the kernel's log; a
 * file would hold only the cells run on this host, mixed with those of other kernels.
 */
export function ipythonHistoryArgs(argv: readonly string[]): readonly string[] {
  return argv.includes('ipykernel_launcher') ? ['--HistoryManager.hist_file=:memory:'] : [];
}
