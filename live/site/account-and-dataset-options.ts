import { dirname } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import type { InstalledSpecs } from '../agent/index.ts';
import {
  containerSettingsOf,
  environmentKernelSpecs,
  isInsideFolder,
  type KernelSpecs,
} from '../gateway/index.ts';
import {
  ACCOUNTS_SCHEMA,
  GRANT_SECTION_SCHEMAS,
  type GrantSettings,
} from '../protocol/grants/account-and-dataset-settings.ts';
import type { Settings } from './settings.ts';
import { readSiteFile } from './site-file.ts';

export const GRANTS_SCHEMA = z.object({
  ...GRANT_SECTION_SCHEMAS,
  accounts: ACCOUNTS_SCHEMA.optional(),
});

/**
 * Accounts, environments and data sets from the --config file, or `before` if there is no file.
 * @throws NbosError as readSiteFile
 */
export function resolveGrantSettings(given: Settings, before: GrantSettings = {}): GrantSettings {
  const path = given.config;
  if (path === undefined) return before;
  const { accounts, environments, datasets } = readSiteFile(path).grants;
  if (accounts === undefined && before.accounts !== undefined)
    throw new NbosError(
      'config-bad-value',
      `${path} has no "accounts", and the kernels of this system run as their users' accounts`,
      'Put the section back, or write "accounts": false to run all kernels as one user.',
    );
  return { accounts: accounts || undefined, environments, datasets };
}

/**
 * Rereads the accounts, environments and data sets from the site file for a running gateway, and
 * rejects changes that need a restart.
 * @throws NbosError config-bad-value
 */
export function reloadGrantSettings(
  given: Settings,
  before: GrantSettings,
  hasProcesses: boolean,
  log: Logger,
  workspace: string,
): GrantSettings {
  const now = resolveGrantSettings(given, before);
  assertGrantsEnforceable(now, hasProcesses, log, workspace);
  const fixed = ({ accounts }: GrantSettings) => `${accounts?.minUid} ${accounts?.gatewayUser}`;
  if (fixed(now) === fixed(before)) return now;
  throw new NbosError(
    'config-bad-value',
    'switching "accounts" on or off, and its minUid and gatewayUser, need a restart of the gateway',
  );
}

/** Adds a kernelspec for each environment. `image` is the default image, if known. */
export function withEnvironmentSpecs(
  installed: InstalledSpecs,
  image: string | undefined,
  { environments = {} }: GrantSettings,
): KernelSpecs & Pick<InstalledSpecs, 'problems'> {
  const all = Object.entries({ ...installed.specs, ...environmentKernelSpecs(environments) });
  const specs = all.map(([name, spec]) => [name, { image, ...spec }] as const);
  return { ...installed, specs: Object.fromEntries(specs) };
}

/**
 * Rejects environment and data set settings that this system cannot enforce. `hasProcesses` is true
 * if kernels are known to be plain processes.
 * @throws NbosError config-bad-value
 */
export function assertGrantsEnforceable(
  settings: GrantSettings,
  hasProcesses: boolean,
  log: Logger,
  workspace: string,
): void {
  const { accounts, environments = {}, datasets = {} } = settings;
  const refuse = (message: string, hint: string): never => {
    throw new NbosError('config-bad-value', message, hint);
  };
  for (const [name, environment] of Object.entries(environments)) {
    const [member] = Object.keys(containerSettingsOf(environment) ?? {});
    if (member !== undefined && hasProcesses)
      refuse(
        `environments.${name}.${member} applies to containers, but kernels are processes here`,
        'Add --docker, or leave it out.',
      );
  }
  for (const [name, { groups }] of Object.entries(datasets))
    if (groups !== undefined && accounts === undefined)
      refuse(
        `datasets.${name}.groups names Unix groups, and users have no Unix accounts here`,
        'Add the section "accounts", or name users.',
      );
  const written = Object.values(datasets).flatMap(({ path, writable }) => (writable ? [path] : []));
  // `written` lists the directories in which a user could replace a data set by a symlink. Without
  // per-user Unix accounts, that includes the whole workspace. With accounts, root may own parts of
  // the workspace, so the hosts check the actual permissions instead.
  if (accounts === undefined) written.push(workspace);
  for (const [name, { path }] of hasProcesses ? [] : Object.entries(datasets)) {
    const open = written.find((folder) => isInsideFolder(dirname(path), folder));
    if (open !== undefined)
      refuse(
        `datasets.${name}.path lies in ${open}, where users can replace it by a link to other people's files`,
        'Move the data set elsewhere, or bind-mount it elsewhere on every host and name that path.',
      );
  }
  // Log as an error: warnings do not reach the terminal.
  if (hasProcesses && Object.keys(datasets).length > 0)
    log.error('kernels are processes: only file permissions decide who reads and writes datasets');
}
