import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { Account } from '../../grants/grant.ts';
import type { GrantSettings } from '../../grants/settings.ts';
import type { KeyPair } from '../../wire/keys.ts';
import type { AccountProcesses } from '../contents/accounts/processes.ts';
import { UserFiles } from '../contents/user-files.ts';
import { HTTP_LIMITS, type HttpLimits } from '../http/limits.ts';
import { stateFile } from '../state-file.ts';
import type { WorkspaceSettings } from '../user-folders.ts';
import type { Users } from '../users.ts';
import { Accounts, CLAIMED } from './accounts.ts';
import { cached, SYSTEM_DIRECTORY } from './directory.ts';
import { Grants } from './grants.ts';
import { Secrets } from './secrets.ts';

export interface GrantOptions {
  /** They change while the gateway serves, but accounts are not switched on or off. */
  settings: () => GrantSettings;
  /** where users have accounts: whom the gateway runs as, and who works on files for it */
  unix?: { own: Account; processes: AccountProcesses } | undefined;
}

interface Gateway {
  data: string;
  workspace: WorkspaceSettings;
  grants?: GrantOptions | undefined;
  httpLimits?: Partial<HttpLimits>;
  log: Logger;
}

/** The parts that know what is whose. @throws NbosError file-corrupt, format-version */
export async function openGrants(gateway: Gateway, users: Users, keys: KeyPair) {
  const { workspace, log } = gateway;
  const { settings, unix }: GrantOptions = gateway.grants ?? { settings: () => ({}) };
  const limits = { ...HTTP_LIMITS, ...gateway.httpLimits };
  const folder = join(gateway.data, 'gateway');
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const secrets = await Secrets.open(join(folder, 'secrets.json'), keys, limits);
  const accounts =
    unix &&
    new Accounts({
      settings: () => settings().accounts!,
      directory: cached(SYSTEM_DIRECTORY, limits.accountCacheMs),
      workspace: workspace.folder,
      own: unix.own,
      file: stateFile(join(folder, 'accounts.json'), CLAIMED, (fields) =>
        log.error(fields, 'the accounts of earlier sign-ins are lost: users must sign in again'),
      ),
    });
  const files = new UserFiles(
    workspace,
    (name) => users.has(name),
    accounts && { accountOf: (user) => accounts.of(user), processes: unix.processes },
  );
  const grants = new Grants({ settings, accounts, secrets });
  const trustFile = join(folder, 'trusted-notebooks');
  return { grants, accounts, secrets, files, trustFile };
}
