import { delimiter, dirname, join, sep } from 'node:path';
import type { KernelRights } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { ipythonHistoryArgs } from '../kernel/environment/build-kernel-launch.ts';
import {
  buildKernelEnvVars,
  datasetVariables,
  filterEnvForContainer,
  jupyterDataFolder,
  pythonUserBase,
} from '../kernel/environment/env-vars.ts';
import { readEtcEnvironment, withEtcEnvironment } from '../kernel/environment/etc-environment.ts';
import type { LaunchCommand, LaunchOptions } from '../kernel/launcher.ts';
import { userDirectoriesOf } from '../kernel/user-folders.ts';
import { TMPFS_HOME } from './container-create-options.ts';
import { datasetMountPoint } from './dataset-mounts.ts';
import { CONTAINER_ENGINE_LIMITS } from './limits.ts';
import { statPaths } from './path-probe.ts';

/**
 * Default value of USER and LOGNAME in a container. Libraries need a user name, and the image's
 * /etc/passwd has none for the kernel's uid.
 */
const USER = 'kernel';

/** The host and image settings from which `buildContainerLaunch` builds a container's environment. */
export interface ContainerLaunchOptions {
  workspace: string;
  /** Whether the workspace is a local directory that the agent can inspect. */
  isHere: boolean;
  /** The uid of kernels whose users have no Unix account. */
  uid?: number;
  /** PATH of the image */
  searched: string;
  /** The agent's own environment variables, some of which are passed on to the container. */
  outer: NodeJS.ProcessEnv;
  named: readonly string[];
}

/**
 * Builds the command, environment and working directory of a kernel in a container. Packages that
 * the kernel installs go to its user's directory in the workspace, because pip finds the image
 * read-only.
 */
export async function buildContainerLaunch(
  host: ContainerLaunchOptions,
  { argv, env: own, hashSeed, cwd, rights = {}, ...user }: LaunchOptions,
  mountCheckMs = CONTAINER_ENGINE_LIMITS.mountCheckMs,
): Promise<LaunchCommand> {
  const { workspace, isHere, searched, outer: all, named } = host;
  const { account, datasets } = rights;
  const { reached, packages } = userDirectoriesOf(workspace, user, account);
  const kernel = { ...datasetVariables(datasets, datasetMountPoint), ...own };
  const programs = packages === '' ? [searched] : [searched, join(pythonUserBase(packages), 'bin')];
  const ownBin = reached[0] && argv[0]!.startsWith(reached[0] + sep) ? dirname(argv[0]!) : '';
  if (ownBin !== '') programs.unshift(ownBin);
  const machine = account === undefined ? {} : await readEtcEnvironment();
  const outer = filterEnvForContainer(withEtcEnvironment(all, named, machine), named, reached);
  const env = {
    HOME: await homeOf(host, reached[0]!, rights, mountCheckMs),
    USER: account?.name ?? USER,
    LOGNAME: account?.name ?? USER,
    PATH: programs.join(delimiter),
    ...(ownBin && { VIRTUAL_ENV: dirname(ownBin) }),
    ...(!account && reached[0] && { JUPYTER_DATA_DIR: jupyterDataFolder(reached[0]) }),
    PIP_BREAK_SYSTEM_PACKAGES: '1',
    PIP_NO_CACHE_DIR: '1',
    ...buildKernelEnvVars({ outer, named, kernel, packages, hashSeed }),
  };
  const home = reached[0] || TMPFS_HOME;
  const isInside =
    workspace !== '' && reached.some((each) => `${cwd}${sep}`.startsWith(each + sep));
  const whole = { argv: [...argv, ...ipythonHistoryArgs(argv)], env, reached, rights };
  // Start in HOME: Docker would enter `cwd` as root, whom NFS may refuse. The Python helper in the
  // kernel changes to `cwd` later.
  if (account !== undefined) return { ...whole, cwd: TMPFS_HOME };
  // A folder that was removed since the kernel was made must not keep a replica from starting.
  const found = isInside && isHere ? await statPaths([`${cwd}/.`], mountCheckMs) : [];
  return { ...whole, cwd: found.length > 0 ? cwd : home };
}

/**
 * The kernel's HOME: its user's directory, so that downloads and settings outlive the container.
 * For a user who sees the whole workspace, that is the workspace, if kernels can write there.
 */
async function homeOf(
  { workspace, isHere, uid }: ContainerLaunchOptions,
  folder: string,
  { account, gatewayUser }: KernelRights,
  ms: number,
): Promise<string> {
  if (workspace === '') return TMPFS_HOME;
  if (account !== undefined) return account.folder ? join(workspace, account.folder) : TMPFS_HOME;
  if (folder !== workspace || !isHere) return folder;
  const [entry] = await statPaths([`${folder}/.`], ms);
  const isWritable =
    entry && ([uid, gatewayUser?.uid].includes(entry.uid) || (entry.mode & 0o002) !== 0);
  return isWritable ? folder : TMPFS_HOME;
}
