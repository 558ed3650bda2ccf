import { NbosError } from '../../core/errors.ts';
import {
  AccountFileProcessPool,
  type GrantOptions,
  gatewayAccount,
  HTTP_LIMITS,
} from '../gateway/index.ts';
import { NSS_USER_LOOKUP } from '../protocol/grants/unix-user-lookup.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';
import { privateFolders } from '../site/private-folders.ts';
import { mustDropPrivileges } from './drop-privileges.ts';
import { runsPlainKernelsLocally } from './local-hosts.ts';

/**
 * With Unix accounts enabled: looks up the gateway's account, and starts the helper processes that
 * access files for the gateway after it drops root.
 * @throws NbosError account-refused
 */
export async function setUpUnixAccounts(
  data: string,
  cluster: StoredClusterSettings,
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
  const own = await gatewayAccount(accounts, NSS_USER_LOOKUP);
  const settings = {
    workspace,
    isShared,
    own,
    minUid: accounts.minUid,
    isContained: !runsPlainKernelsLocally(cluster),
    hidden: privateFolders(data, store),
  };
  return {
    own,
    processes: await AccountFileProcessPool.start(settings, { ...HTTP_LIMITS, ...limits }),
  };
}
