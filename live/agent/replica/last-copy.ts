import { NbosError } from '../../../core/errors.ts';
import { filesOf } from '../../log/delta.ts';
import type { Blob } from '../../log/entries.ts';
import type { Blobs } from '../ports.ts';
import type { Group } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { KernelTable } from './state-table.ts';

export interface LastCopyDependencies {
  readonly table: KernelTable;
  readonly group: Group;
  readonly blobs: Blobs;
  readonly log: Logger;
}

/**
 * Copies a single-replica kernel's blob files to a host that stays, before the Raft leader removes
 * the member `leaving`. A migration's target votes as soon as it has the log, but fetches the files
 * only once its process runs, and the removed member's host deletes its own. Rejects if the current
 * variables cannot be copied.
 */
export async function keepLastCopy(deps: LastCopyDependencies, leaving: number): Promise<void> {
  const { table, group, blobs, log } = deps;
  const { kernel, node } = group;
  // After a restart, the table lists the files only once the log has been applied again.
  if (group.applied < Math.min(group.lastAtOpen, node.last))
    throw new NbosError('change-refused', `kernel ${kernel}: its log is still being applied`);
  const copy = async (files: readonly Blob[]): Promise<void> => {
    await blobs.ensure(kernel, files, group.hosts);
    if (leaving === group.member) await blobs.replicate(kernel, files, group.voterHosts, 2);
  };
  await copy(filesOf([...table.log.units.values()]));
  await copy(filesOf(table.log.history.pastUnits())).catch((err: unknown) =>
    log.warn({ kernel, err }, 'the undo history was not copied'),
  );
}
