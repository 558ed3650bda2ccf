import { delimiter, join, sep } from 'node:path';
import {
  containerVariables,
  datasetVariables,
  kernelEnvironment,
  userBase,
} from '../kernel/environment.ts';
import { existing, historyOf } from '../kernel/launch.ts';
import type { Launch, LaunchOptions } from '../kernel/place.ts';
import { placeOf } from '../kernel/user-place.ts';
import { HOME } from './container-request.ts';
import { placeOfDataset } from './dataset-mounts.ts';

/** Libraries ask for the name of a user that the image does not know. */
const USER = 'kernel';

export interface InsideOptions {
  workspace: string;
  /** whether the workspace is a folder of this machine, which can be looked at */
  isHere: boolean;
  /** PATH of the image */
  searched: string;
  /** environment of the agent, and the variables of it that the operator has named for kernels */
  outer: NodeJS.ProcessEnv;
  named: readonly string[];
}

/**
 * Command, environment and working directory of a kernel in a container. Packages that it installs
 * go to the workspace, as the user's.
 */
export async function launchInside(
  { workspace, isHere, searched, outer: all, named }: InsideOptions,
  { argv, env: own, hashSeed, cwd, rights = {}, ...user }: LaunchOptions,
): Promise<Launch> {
  const { account, datasets } = rights;
  const { reached, packages } = placeOf(workspace, user, account);
  const kernel = { ...datasetVariables(datasets, placeOfDataset), ...own };
  const programs = packages === '' ? [searched] : [searched, join(userBase(packages), 'bin')];
  const outer = containerVariables(all, named, reached);
  const env = {
    HOME: account?.folder && workspace ? join(workspace, account.folder) : HOME,
    USER: account?.name ?? USER,
    LOGNAME: account?.name ?? USER,
    PATH: programs.join(delimiter),
    PIP_USER: '1',
    PIP_BREAK_SYSTEM_PACKAGES: '1',
    PIP_NO_CACHE_DIR: '1',
    ...kernelEnvironment({ outer, named, kernel, packages, hashSeed, userSite: '' }),
  };
  const home = reached[0] || HOME;
  const isInside =
    workspace !== '' && reached.some((each) => `${cwd}${sep}`.startsWith(each + sep));
  const whole = { argv: [...argv, ...historyOf(argv)], env, reached, rights };
  // The engine would enter the folder as root, whom NFS may refuse. The helper goes there later.
  if (account !== undefined) return { ...whole, cwd: HOME };
  return { ...whole, cwd: isInside && isHere ? await existing(cwd, home) : home };
}
