import type { Logger } from 'pino';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { InstalledSpecs } from '../../../live/agent/kernel/kernelspecs.ts';
import { containerOf, specsOf } from '../../../live/gateway/grants/environments.ts';
import type { KernelSpecs } from '../../../live/gateway/kernels/service.ts';
import { ACCOUNTS, GRANT_SECTIONS, type GrantSettings } from '../../../live/grants/settings.ts';
import { type Arguments, textOf } from '../../arguments.ts';
import { readSite } from '../site/site-file.ts';

export const GRANTS_SHAPE = z.object({ ...GRANT_SECTIONS, accounts: ACCOUNTS.optional() });

/**
 * Accounts, environments and data sets as the file of --config has them; as they were `before` when
 * no file is given. @throws NbosError as readSite
 */
export function describedGrants(given: Arguments, before: GrantSettings = {}): GrantSettings {
  const path = textOf(given, 'config');
  if (path === undefined) return before;
  const { accounts, environments, datasets } = readSite(path).settings;
  if (accounts === undefined && before.accounts !== undefined)
    throw new NbosError(
      'config-bad-value',
      `${path} has no "accounts", and the kernels of this system run as their users' accounts`,
      'Put the section back, or write "accounts": false to run all kernels as one user.',
    );
  return { accounts: accounts || undefined, environments, datasets };
}

/** The same for a gateway that serves. @throws NbosError config-bad-value */
export function changedGrants(
  given: Arguments,
  before: GrantSettings,
  hasProcesses: boolean,
  log: Logger,
): GrantSettings {
  const now = describedGrants(given, before);
  checkGrants(now, hasProcesses, log);
  const fixed = ({ accounts }: GrantSettings) => `${accounts?.minUid} ${accounts?.gatewayUser}`;
  if (fixed(now) === fixed(before)) return now;
  throw new NbosError(
    'config-bad-value',
    'switching "accounts" on or off, and its minUid and gatewayUser, need a restart of the gateway',
  );
}

/** `image`: that of kernelspecs which name none, where the gateway knows it. */
export function withEnvironments(
  installed: InstalledSpecs,
  image: string | undefined,
  { environments = {} }: GrantSettings,
): KernelSpecs & Pick<InstalledSpecs, 'problems'> {
  const all = Object.entries({ ...installed.specs, ...specsOf(environments) });
  const specs = all.map(([name, spec]) => [name, { image, ...spec }] as const);
  return { ...installed, specs: Object.fromEntries(specs) };
}

/**
 * Refuses what this system could not keep to. `hasProcesses`: its kernels are known to be plain
 * processes. @throws NbosError config-bad-value
 */
export function checkGrants(settings: GrantSettings, hasProcesses: boolean, log: Logger): void {
  const { accounts, environments = {}, datasets = {} } = settings;
  const refuse = (message: string, hint: string): never => {
    throw new NbosError('config-bad-value', message, hint);
  };
  for (const [name, environment] of Object.entries(environments)) {
    const [member] = Object.keys(containerOf(environment) ?? {});
    if (member !== undefined && hasProcesses)
      refuse(
        `environments.${name}.${member} is about containers, and kernels are processes here`,
        'Add --docker, or leave it out.',
      );
  }
  for (const [name, { groups }] of Object.entries(datasets))
    if (groups !== undefined && accounts === undefined)
      refuse(
        `datasets.${name}.groups names Unix groups, and users have no Unix accounts here`,
        'Add the section "accounts", or name users.',
      );
  // An error, because only those are shown where the command was started.
  if (hasProcesses && Object.keys(datasets).length > 0)
    log.error('kernels are processes: only file permissions decide who reads and writes datasets');
}
