import { NbosError } from '../../../core/errors.ts';
import type { Blob } from '../../protocol/log/entries.ts';
import {
  currentGenerationSnapshots,
  type KernelStore,
  type StoredBlobInfo,
} from '../../stores/kernel-store.ts';

/** What the store must have of a kernel whose log says that everything is saved. */
export interface ExpectedStoreContents {
  /** Log index of the kernel's last change. The store must have a save of this index or later. */
  readonly changedAt: number;
  readonly generation: number;
  readonly files: readonly Blob[];
}

/** `listed` compares names and sizes. `read-back` also reads every byte and checks its sum. */
export type StoreCheckDepth = 'listed' | 'read-back';

/**
 * Describes what the store has lost of a kernel, or returns ''. Deletes damaged blobs, because a
 * save skips the blobs that the store lists. Rejects when the store fails.
 */
export async function checkStoreForLoss(
  store: KernelStore,
  kernel: string,
  { changedAt, generation, files }: ExpectedStoreContents,
  depth: StoreCheckDepth,
): Promise<string> {
  const { blobs, tables, claims } = await store.objects(kernel);
  const begun = await store.claims.begun(kernel, claims);
  // The store must still have the claim that names this Raft group as the kernel's owner. Without
  // that claim, a restore would ignore the group's saves.
  if ((begun?.generation ?? 0) !== generation) return `the claim of generation ${generation}`;
  const table =
    depth === 'listed'
      ? currentGenerationSnapshots(tables, begun).at(-1)
      : await newestReadableState(store, kernel);
  if (table === undefined || table.index < changedAt) return 'the newest table of variables';
  const listed = new Map(blobs.map((blob) => [blob.hash, blob]));
  let lost = 0;
  for (const { hash, bytes } of files) {
    const blob = listed.get(hash);
    if (blob?.bytes === bytes && (depth === 'listed' || (await isWhole(store, kernel, blob))))
      continue;
    lost++;
    if (blob !== undefined) await store.removeObjects([blob.key]);
  }
  return lost === 0 ? '' : `${lost} of ${files.length} blobs`;
}

/** The kernel's newest saved state that can be read from the store, or undefined if none can. */
export function newestReadableState(
  store: KernelStore,
  kernel: string,
): Promise<{ key: string; index: number } | undefined> {
  return unlessCorrupt(store.latestTable(kernel));
}

async function isWhole(store: KernelStore, kernel: string, blob: StoredBlobInfo): Promise<boolean> {
  return (await unlessCorrupt(store.readBlob(kernel, blob, () => Promise.resolve()))) === true;
}

async function unlessCorrupt<T>(reading: Promise<T>): Promise<T | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (error instanceof NbosError && error.code === 'store-corrupt') return undefined;
    throw error;
  }
}
