import { AdminClient } from '../../../live/client/admin-client.ts';
import { findGatewayByDataFolder } from '../../../live/client/running-systems.ts';
import { gatewayDataFolder, requireClusterFile } from '../../../live/site/cluster-file.ts';
import { openSystemKernelStore } from '../../../live/site/resolve-cluster-settings.ts';
import { assumedStoresNote, storeUrlsInUse } from '../../../live/site/store-urls-in-use.ts';
import {
  findExpiredFiles,
  findOrphanedKernels,
  type GarbageItem,
} from '../../../live/stores/garbage-collection.ts';
import type { KernelStore } from '../../../live/stores/kernel-store.ts';
import { formatShortNumber, textTable } from '../../../util/text/text-table.ts';
import {
  getNumber,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { dataFolderFromFlags } from '../setting-flags.ts';

const DAY_MS = 86_400_000;
const BYTES_PER_MB = 1e6;

/** `nbos gc`: removes data that is no longer needed; --dry-run only lists it. */
export async function collectGarbage(given: ParsedArguments): Promise<void> {
  const data = gatewayDataFolder(dataFolderFromFlags(given));
  const keepMs = getNumber(given, 'keep-days')! * DAY_MS;
  const isDry = isFlagSet(given, 'dry-run');
  const stores = await storesOf(given, data);
  const found = await findExpiredFiles(data, keepMs);
  try {
    found.push(...(await strayKernelsOf(given, data, stores, keepMs)));
    if (!isDry) for (const garbage of found) await garbage.remove();
  } finally {
    for (const store of stores) await store.close();
  }
  const mb = found.reduce((sum, { bytes }) => sum + bytes, 0) / BYTES_PER_MB;
  const total = `${formatShortNumber(mb)} MB ${isDry ? 'would be' : 'were'} freed`;
  const text = found.length === 0 ? 'nothing to remove' : `${tableOf(found)}${total}`;
  const items = found.map(({ what, why, bytes }) => ({ what, why, bytes }));
  printResult(given, text, { removed: !isDry, items });
}

/** Opens the system's kernel state stores, with credentials from this process's environment. */
async function storesOf(given: ParsedArguments, data: string): Promise<KernelStore[]> {
  const cluster = requireClusterFile(data);
  if (assumedStoresNote(cluster) !== '') printNote(given, assumedStoresNote(cluster));
  const urls = storeUrlsInUse(data, cluster);
  const stores = await Promise.all(
    urls.map((store) => openSystemKernelStore(data, { ...cluster, store })),
  );
  return stores.filter((store) => store !== undefined);
}

/**
 * Finds stored data of kernels that the gateway does not know. Returns an empty list while any host
 * is down, because that host may come back with such kernels.
 */
async function strayKernelsOf(
  given: ParsedArguments,
  data: string,
  stores: readonly KernelStore[],
  keepMs: number,
): Promise<readonly GarbageItem[]> {
  if (stores.length === 0) return [];
  const client = new AdminClient(findGatewayByDataFolder(data));
  const { hosts } = await client.status();
  const away = hosts.filter(({ state }) => state === 'down').map(({ id }) => id);
  if (away.length > 0) {
    printNote(given, `the store is left as it is while hosts are away: ${away.join(', ')}`);
    return [];
  }
  const known = new Set(await client.knownKernels());
  const found: GarbageItem[] = [];
  for (const store of stores) {
    const { strays, foreign } = await findOrphanedKernels(store, known, keepMs);
    found.push(...strays);
    if (foreign.length > 0)
      printNote(
        given,
        `${store.name}: left alone, since this system's key does not open them: ${foreign.join(', ')}`,
      );
  }
  return found;
}

function tableOf(found: readonly GarbageItem[]): string {
  const rows = found.map(({ what, why, bytes }) => [what, why, bytes / BYTES_PER_MB]);
  return textTable(['what', 'why', 'MB'], rows);
}
