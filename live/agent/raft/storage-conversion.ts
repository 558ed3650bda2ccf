import { constants, deflateRawSync, inflateRawSync } from 'node:zlib';
import { NbosError } from '../../../core/errors.ts';
import {
  type HardState,
  MemoryStorage,
  type RaftSnapshot,
  type Ready,
} from '../../../core/raft/index.ts';
import type { RaftLogUpdate, StoredRaftGroup } from '../interfaces.ts';

/** Extracts what must be written to disk from a Ready, the Raft node's batch of pending work. */
export function storedUpdateOf(ready: Ready, hardState: HardState): RaftLogUpdate {
  const { snapshot, entries } = ready;
  return {
    hardState,
    ...(snapshot === undefined ? {} : { snapshot, restored: true }),
    ...(entries.length === 0 ? {} : { entries }),
    mustSync: true,
  };
}

/** Builds the in-memory copy of a stored log, without the entries that its snapshot covers. */
export function toMemoryStorage(
  kernel: string,
  { snapshot, entries, hardState }: StoredRaftGroup,
): MemoryStorage {
  if (snapshot === undefined)
    throw new NbosError(
      'log-corrupt',
      `the log of kernel ${kernel} on this host has no beginning`,
      "Remove this host's copy of the kernel: another member holds it too.",
    );
  const storage = new MemoryStorage(compressSnapshot(snapshot));
  storage.append(entries.filter(({ index }) => index > snapshot.index));
  storage.setHardState(hardState);
  return storage;
}

/** Compressing a larger snapshot would block the event loop. */
const MAX_PACKED = 512 * 1024;

/** Compresses a snapshot in memory. Its data is needed only for a member that lags far behind. */
export function compressSnapshot({ data, ...head }: RaftSnapshot): RaftSnapshot {
  if (data.length === 0 || data.length > MAX_PACKED) return { ...head, data };
  // Copy the result, because zlib returns a slice of a larger buffer.
  const bytes = new Uint8Array(deflateRawSync(data, { level: constants.Z_BEST_SPEED }));
  return {
    ...head,
    get data() {
      return inflateRawSync(bytes).toString();
    },
  };
}

export function replicaStoppedError(kernel: string, why: string): NbosError {
  return new NbosError(
    'replica-stopped',
    `the replica of kernel ${kernel} on this host has stopped: ${why}`,
    'See the log of the host.',
  );
}
