import { join } from 'node:path';
import type { StoredClusterSettings } from './cluster-file.ts';
import { NO_STORE } from './resolve-cluster-settings.ts';

/**
 * URLs of the stores that hold a system's kernels. A host that joined has chosen its store itself
 * and told the gateway. All other hosts are taken to use the gateway's `--store`.
 */
export function storeUrlsInUse(
  data: string,
  { hosts, hostStores = {}, store }: StoredClusterSettings,
): string[] {
  const own = store || `file:${join(data, 'store')}`;
  const reported = new Map(Object.entries(hostStores));
  // A revoked host is no longer in `hosts`, but its store may still hold kernels.
  const ids = [...hosts.map(({ id }) => id), ...reported.keys()];
  const urls = ids.length === 0 ? [own] : ids.map((id) => reported.get(id) ?? own);
  return [...new Set(urls)].filter((url) => url !== NO_STORE);
}

/**
 * A note that lists the joined hosts which have not reported their state store, and are therefore
 * assumed to use the gateway's --store. Returns '' if there are no such hosts.
 */
export function assumedStoresNote({
  joins,
  invitePort,
  hosts,
  hostStores = {},
}: StoredClusterSettings): string {
  const joined = invitePort === undefined ? hosts : hosts.slice(1);
  const silent = joined.filter(({ id }) => !Object.hasOwn(hostStores, id)).map(({ id }) => id);
  if (joins === undefined || silent.length === 0) return '';
  return `the gateway's own --store is assumed for hosts that have not reported theirs: ${silent.join(', ')}`;
}
