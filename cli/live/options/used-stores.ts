import { join } from 'node:path';
import type { ClusterFile } from '../serve/cluster-file.ts';
import { NO_STORE } from './system-options.ts';

/**
 * URLs of the stores that hold a system's kernels. A host that joined has chosen its store itself
 * and told the gateway. All other hosts are taken to use the gateway's `--store`.
 */
export function usedStores(data: string, { hosts, hostStores = {}, store }: ClusterFile): string[] {
  const own = store || `file:${join(data, 'store')}`;
  const urls = hosts.length === 0 ? [own] : hosts.map(({ id }) => hostStores[id] ?? own);
  return [...new Set(urls)].filter((url) => url !== NO_STORE);
}

/** Says which hosts' store is only assumed; '' for none. */
export function assumedStores({ joins, hosts, hostStores = {} }: ClusterFile): string {
  const silent = hosts.filter(({ id }) => hostStores[id] === undefined).map(({ id }) => id);
  if (joins === undefined || silent.length === 0) return '';
  return `the gateway's own --store is assumed for hosts that have not reported theirs: ${silent.join(', ')}`;
}
