import { join } from 'node:path';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';
import type { Blob } from '../../../protocol/log/entries.ts';
import { isBlobHashCached } from '../../blobs/hash-cache.ts';
import type { StateUpdate } from '../runtime.ts';

/** More inline state than this goes to the process as files, not as one message. */
const INLINE_TOTAL_BYTES = 512 * 1024;
/**
 * Smallest blob for which the agent's hash cache spares the kernel process from hashing it. The
 * process hashes a smaller file about as fast as the agent could look it up.
 */
const CHECKED_FROM_BYTES = 128 * 1024;

/** Moves inline blobs to files in `blobs` if their total size is too large for one message. */
export async function spillInlineBlobs(state: StateUpdate, blobs: string): Promise<StateUpdate> {
  const all = state.units.flatMap((unit) => [unit.skeleton, ...unit.buffers]);
  const inline = all.reduce((sum, blob) => sum + (blob.inline?.length ?? 0), 0);
  if (inline <= INLINE_TOTAL_BYTES) return state;
  const units = [];
  for (const unit of state.units) {
    const buffers: Blob[] = [];
    for (const blob of unit.buffers) buffers.push(await outside(blob, blobs));
    units.push({ ...unit, skeleton: await outside(unit.skeleton, blobs), buffers });
  }
  return { ...state, units };
}

async function outside(blob: Blob, blobs: string): Promise<Blob> {
  if (blob.inline === undefined) return blob;
  const file = join(blobs, blob.hash);
  await writeFileAtomically(file, Buffer.from(blob.inline, 'base64'), { durable: false });
  return { hash: blob.hash, bytes: blob.bytes, mac: blob.mac };
}

/** Marks the blobs whose hash the agent has just verified, so that the process skips hashing. */
export async function markVerifiedBlobs(
  state: StateUpdate,
  shown: string,
  blobs = shown,
): Promise<StateUpdate> {
  const units = [];
  for (const unit of state.units) {
    const buffers: (Blob & { checked?: true })[] = [];
    for (const blob of unit.buffers) {
      const isLarge = blob.inline === undefined && blob.bytes >= CHECKED_FROM_BYTES;
      const isChecked =
        isLarge && (await isBlobHashCached(join(shown, blob.hash), blob.hash, blobs));
      buffers.push(isChecked ? { ...blob, checked: true } : blob);
    }
    units.push({ ...unit, buffers });
  }
  return { ...state, units };
}
