import { lstat, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { GrantSettings } from '../../protocol/grants/account-and-dataset-settings.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import {
  NSS_USER_LOOKUP,
  type SystemUser,
  withAccountExpiryLookup,
  withLookupCache,
} from '../../protocol/grants/unix-user-lookup.ts';
import type { KeyPair } from '../../protocol/keys/keys.ts';
import type { AccountFileProcessPool } from '../contents/accounts/process-pool.ts';
import { UserFileAccess } from '../contents/user-files.ts';
import { HTTP_LIMITS, type HttpLimits } from '../http/limits.ts';
import { stateFile } from '../state-file.ts';
import { isInsideFolder, type WorkspaceSettings } from '../users/folders.ts';
import type { UserTokenStore } from '../users/user-tokens.ts';
import { KernelGrantIssuer } from './kernel-rights-issuer.ts';
import { LocalLogin } from './local-login.ts';
import { CLAIMED_ACCOUNTS_SCHEMA, UnixAccounts } from './unix-accounts.ts';
import { UserSecretStore } from './user-secrets.ts';

/** The site's configuration of the Unix accounts, environments and data sets that kernels get. */
export interface GrantOptions {
  /** Settings may change at run time, except that accounts cannot be switched on or off. */
  settings: () => GrantSettings;
  /** if users have accounts: the gateway's own account, and the processes that access files */
  unix?: { own: UnixAccount; processes: AccountFileProcessPool } | undefined;
}

interface Gateway {
  data: string;
  workspace: WorkspaceSettings;
  grants?: GrantOptions | undefined;
  httpLimits?: Partial<HttpLimits>;
  log: Logger;
}

/**
 * Returns a check for whether an account has a second home directory. Version 0.2.0 created one at
 * the top of the workspace for each account with a nested home. The second home holds the user's
 * notebooks, so it is served until the operator has moved them.
 */
function secondHomes({ folder, reached }: WorkspaceSettings, log: Logger) {
  const told = new Set<string>();
  return async ({ name, uid, home }: SystemUser): Promise<boolean> => {
    const found = await lstat(join(reached, name)).catch(() => undefined);
    if (!found?.isDirectory() || found.uid !== uid) return false;
    if (!told.has(name) && !isInsideFolder(home, join(folder, name)))
      log.error(
        `${name} works in ${join(folder, name)}, and not in the home ${home}: move the files ` +
          'to the home and delete that directory',
      );
    told.add(name);
    return true;
  };
}

/**
 * Creates the components that manage users' Unix accounts, secrets and files, and the one that
 * decides which of these a kernel process gets.
 * @throws NbosError file-corrupt, format-version
 */
export async function createGrantServices(gateway: Gateway, users: UserTokenStore, keys: KeyPair) {
  const { workspace, log } = gateway;
  const { settings, unix }: GrantOptions = gateway.grants ?? { settings: () => ({}) };
  const limits = { ...HTTP_LIMITS, ...gateway.httpLimits };
  const folder = join(gateway.data, 'gateway');
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const secrets = await UserSecretStore.open(join(folder, 'secrets.json'), keys, limits, log);
  const accounts =
    unix &&
    new UnixAccounts({
      settings: () => settings().accounts!,
      directory: withLookupCache(
        withAccountExpiryLookup(NSS_USER_LOOKUP, (name) => unix.processes.expiryOf(name)),
        limits.accountCacheMs,
      ),
      workspace: workspace.folder,
      hasSecondHome: secondHomes(workspace, log),
      own: unix.own,
      file: stateFile(join(folder, 'accounts.json'), CLAIMED_ACCOUNTS_SCHEMA, (fields) =>
        log.error(fields, 'the accounts of earlier sign-ins are lost: users must sign in again'),
      ),
    });
  const files = new UserFileAccess(
    workspace,
    (name) => users.known(name) !== undefined,
    accounts && { accountOf: (user) => accounts.of(user), processes: unix.processes },
  );
  const [uid, gid] = [process.getuid?.() ?? 0, process.getgid?.() ?? 0];
  const gatewayUser = workspace.isContained && uid !== 0 ? { uid, gid } : undefined;
  const grants = new KernelGrantIssuer({
    settings,
    accounts,
    secrets,
    gatewayUser,
    ownerOf: (user) => users.nameFor(user),
  });
  const trustFile = join(folder, 'trusted-notebooks');
  const readersFolder = join(folder, 'notebook-readers');
  const localLogin = accounts && new LocalLogin(users, accounts);
  return { grants, accounts, localLogin, secrets, files, trustFile, readersFolder };
}
