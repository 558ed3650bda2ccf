import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { KernelStore } from './kernel-store.ts';

/** Something that garbage collection may delete. */
export interface GarbageItem {
  readonly what: string;
  readonly why: string;
  readonly bytes: number;
  remove(): Promise<void>;
}

/**
 * Finds kernels in a store that the gateway does not know, such as those shut down while the store
 * was unreachable. Skips kernels changed within `keepMs`, which may be new. `foreign` lists kernels
 * whose saved state this system cannot decrypt: on the gateway's machine, a host's store URL may
 * lead to another system's store.
 */
export async function findOrphanedKernels(
  store: Pick<KernelStore, 'name' | 'usage' | 'remove' | 'latestTable'>,
  known: ReadonlySet<string>,
  keepMs: number,
): Promise<{ strays: GarbageItem[]; foreign: string[] }> {
  const before = Date.now() - keepMs;
  const strays: GarbageItem[] = [];
  const foreign: string[] = [];
  for (const { kernel, bytes, changedAt } of await store.usage()) {
    if (known.has(kernel) || changedAt >= before) continue;
    try {
      await store.latestTable(kernel);
    } catch (error) {
      if (!(error instanceof NbosError) || error.code !== 'store-corrupt') throw error;
      foreign.push(kernel);
      continue;
    }
    const what = `${store.name}: kernel ${kernel}`;
    strays.push({ what, why: 'no notebook has it', bytes, remove: () => store.remove(kernel) });
  }
  return { strays, foreign };
}

/** Finds log files, and folders left by backup restores, that are older than `keepMs`. */
export async function findExpiredFiles(data: string, keepMs: number): Promise<GarbageItem[]> {
  const logs = await namesIn(join(data, 'logs'));
  const asides = (await namesIn(data)).filter((name) => /^(before-restore|restoring)-/.test(name));
  const all = [
    ...logs.map((name) => ({ path: join(data, 'logs', name), why: 'no process writes to it' })),
    ...asides.map((name) => ({ path: join(data, name), why: 'a backup has taken its place' })),
  ];
  const found = await Promise.all(
    all.map(async ({ path, why }): Promise<GarbageItem[]> => {
      const { mtimeMs } = await stat(path);
      if (Date.now() - mtimeMs < keepMs) return [];
      const remove = (): Promise<void> => rm(path, { recursive: true, force: true });
      return [{ what: path, why, bytes: await bytesOf(path), remove }];
    }),
  );
  return found.flat();
}

function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch(() => []);
}

async function bytesOf(path: string): Promise<number> {
  const stats = await stat(path);
  if (!stats.isDirectory()) return stats.size;
  const sizes = (await readdir(path)).map((name) => bytesOf(join(path, name)));
  return (await Promise.all(sizes)).reduce((sum, bytes) => sum + bytes, 0);
}
