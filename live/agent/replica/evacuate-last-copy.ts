import { NbosError } from '../../../core/errors.ts';
import type { Blob } from '../../protocol/log/entries.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { HostBlobStore } from '../interfaces.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';

export interface LastCopyDependencies {
  readonly table: ReplicaStateTable;
  readonly group: RaftGroupMember;
  readonly blobs: HostBlobStore;
  readonly log: Logger;
}

/**
 * Copies the files with a single-replica kernel's saved variables to a host that stays. Call before
 * removing the Raft member `leaving`: its host then deletes its files, and during a migration the
 * new host may not have fetched them yet. Rejects if the current variables cannot be copied.
 */
export async function evacuateLastCopy(deps: LastCopyDependencies, leaving: number): Promise<void> {
  const { table, group, blobs, log } = deps;
  const { kernel, node } = group;
  // A restarted agent knows which files to copy only after it has replayed the kernel's Raft log.
  if (group.applied < Math.min(group.lastAtOpen, node.last))
    throw new NbosError('change-refused', `kernel ${kernel}: its log is still being applied`);
  const copy = async (files: readonly Blob[]): Promise<void> => {
    await blobs.ensure(kernel, files, group.hosts);
    if (leaving === group.member) await blobs.replicate(kernel, files, group.voterHosts, 2);
  };
  await copy(fileBlobsOf([...table.log.units.values()]));
  await copy(fileBlobsOf(table.log.history.pastUnits())).catch((err: unknown) =>
    log.warn({ kernel, err }, 'the undo history was not copied'),
  );
}
