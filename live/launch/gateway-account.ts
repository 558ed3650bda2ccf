import { NbosError } from '../../core/errors.ts';
import {
  AccountProcesses,
  type GrantOptions,
  gatewayAccount,
  HTTP_LIMITS,
} from '../gateway/index.ts';
import { SYSTEM_DIRECTORY } from '../protocol/grants/user-directory.ts';
import type { ClusterFile } from '../site/cluster-file.ts';
import { privateFolders } from '../site/private-folders.ts';
import { mustDropPrivileges } from './drop-privileges.ts';
import { hasLocalProcesses } from './local-hosts.ts';

/**
 * With Unix accounts enabled: looks up the gateway's account, and starts the helper processes that
 * access files for the gateway after it drops root.
 * @throws NbosError account-refused
 */
export async function setUpUnixAccounts(
  data: string,
  cluster: ClusterFile,
): Promise<GrantOptions['unix']> {
  const { workspace, store, sharedWorkspace: isShared, limits } = cluster;
  const accounts = cluster.grants?.accounts;
  if (accounts === undefined) return undefined;
  if (!mustDropPrivileges(cluster))
    throw new NbosError(
      'account-refused',
      '"accounts" needs a gateway that is started as root, on Linux',
      'Start it as root: it drops its privileges before it serves.',
    );
  const own = await gatewayAccount(accounts, SYSTEM_DIRECTORY);
  const settings = {
    workspace,
    isShared,
    own,
    minUid: accounts.minUid,
    isContained: !hasLocalProcesses(cluster),
    hidden: privateFolders(data, store),
  };
  return { own, processes: await AccountProcesses.start(settings, { ...HTTP_LIMITS, ...limits }) };
}
