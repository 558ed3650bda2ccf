import { NbosError } from '../../../core/errors.ts';
import { runInBackground } from '../../../util/async/background.ts';
import type { LogEntry, StateUnit } from '../../protocol/log/entries.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { ReplicaHeartbeat, SaveCheckAnswer } from '../../protocol/wire/messages.ts';
import type { HostBlobStore } from '../interfaces.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { HostStoreSaver } from '../saving/host-saver.ts';
import type { SavableReplica } from '../saving/kernel-saver.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { StateCommitter } from './state-committer.ts';

export interface SaveSchedulerDependencies {
  readonly kernel: string;
  readonly table: ReplicaStateTable;
  readonly group: RaftGroupMember;
  readonly changes: StateCommitter;
  readonly blobs: HostBlobStore;
  readonly saver: HostStoreSaver | undefined;
  readonly process: Pick<SupervisedProcess, 'releaseBlobs'>;
  readonly log: Logger;
  now(): number;
}

/** Most save attempts. Repairing one loss in the store may reveal another. */
const MAX_SAVES = 4;
/**
 * After states are dropped, garbage collection is repeated for blobs in their grace period. It does
 * not repeat for longer, because it would delete the first blobs of a slow transfer.
 */
const COLLECT_AGAIN_MS = 10_000;
const MAX_REPEATS = 7;

/**
 * Schedules saves of a kernel to the external store while this replica is the Raft leader, and
 * deletes the replica's unused blob files.
 */
export class StoreSaveScheduler implements SavableReplica {
  readonly #deps: SaveSchedulerDependencies;
  #collectAt = Number.POSITIVE_INFINITY;
  /** Log index of the last entry that dropped undo states in order to free their space. */
  #droppedAt = 0;
  #repeatsUntil = 0;
  #isRemoving = false;
  #historyBytes = 0;
  /** Units (groups of variables) of the undo history whose blobs this host has tried to fetch. */
  readonly #fetched = new WeakSet<StateUnit>();

  constructor(deps: SaveSchedulerDependencies) {
    this.#deps = deps;
  }

  /** Called for each entry that has changed the log. */
  follow(entry: LogEntry): void {
    const { type } = entry;
    const hasFiles =
      (type === 'end' || type === 'state') && fileBlobsOf(entry.delta.units).length > 0;
    // Schedule garbage collection: new blobs may replace old ones, and a finished save to the store
    // no longer needs the blobs that it uploaded.
    if (hasFiles || type === 'saved') this.outdated();
    const { bytes } = this.#deps.table.log.history;
    if (bytes < this.#historyBytes) this.outdated();
    this.#historyBytes = bytes;
    const drops =
      type === 'saved'
        ? entry.unnamedBytes !== undefined
        : type === 'end' && entry.command?.is === 'drop';
    if (drops) {
      this.#droppedAt = this.#deps.table.log.applied;
      this.#repeatsUntil = this.#deps.now() + MAX_REPEATS * COLLECT_AGAIN_MS;
    } else if (type === 'saved') return;
    this.#saveIfChanged();
    // Save at once, or a restore could bring back the state that the user has discarded.
    if ((drops || type === 'reset') && this.#leads)
      this.#deps.saver?.hurry(this.#deps.kernel, this);
  }

  /**
   * Fetches the undo history's blobs, which a new replica lacks. Waits for them only while a
   * single-replica kernel is moving, because the old host then deletes its copy. Never rejects.
   */
  async fetchHistory(): Promise<void> {
    const { kernel, table, blobs, group, log } = this.#deps;
    if (table.log.history.bytes === 0) return;
    const units = table.log.history.pastUnits().filter((unit) => !this.#fetched.has(unit));
    const isOnlyCopy = table.log.meta?.replicas === 1;
    if (!isOnlyCopy && !blobs.hasRoomFor(kernel, fileBlobsOf(units))) return;
    for (const unit of units) this.#fetched.add(unit);
    const fetched = blobs
      .ensure(kernel, fileBlobsOf(units), group.hosts)
      .catch((err: unknown) => log.warn({ kernel, err }, 'the undo history was not fetched'));
    if (isOnlyCopy && group.hosts.length > 1) await fetched;
  }

  dropHistory(lost: readonly string[]): Promise<void> {
    return this.#deps.group.propose([{ v: 1, type: 'saved', index: 0, lost }]);
  }

  onRole(): void {
    if (this.#leads) this.#saveIfChanged();
    else this.stop();
  }

  /** Schedules garbage collection of blobs. */
  outdated(): void {
    this.#collectAt = 0;
  }

  tick(): void {
    const { table, saver, kernel, changes, group, process, log, now } = this.#deps;
    // Run one garbage collection at a time: an older run could delete blobs that a newer run keeps.
    if (now() < this.#collectAt || this.#isRemoving) return;
    // Entries that are not applied yet may need blobs of any age, as after a restart.
    if (group.applied < group.node.last) return;
    this.#collectAt = Number.POSITIVE_INFINITY;
    this.#isRemoving = true;
    const kept = [...(saver?.pinned(kernel) ?? []), ...changes.files()];
    const removed = table
      .removeOldFiles(kept)
      .then((remain) => {
        if (remain && now() < this.#repeatsUntil)
          this.#collectAt = Math.min(this.#collectAt, now() + COLLECT_AGAIN_MS);
        return process.releaseBlobs();
      })
      .finally(() => {
        this.#isRemoving = false;
      });
    runInBackground(log, 'old state was not removed', removed, { kernel });
  }

  stop(): void {
    this.#deps.saver?.forget(this.#deps.kernel);
  }

  /** Saving progress for heartbeats. Empty unless this member leads and there is a store. */
  standing(): Pick<ReplicaHeartbeat, 'store' | 'storedIndex'> {
    const { saver, kernel, table } = this.#deps;
    if (saver === undefined || !this.#leads) return {};
    return { store: saver.standing(kernel), storedIndex: table.log.saved };
  }

  unsaved(): ReturnType<SavableReplica['unsaved']> {
    const { log } = this.#deps.table;
    if (!this.#leads || log.meta === undefined || log.saved >= log.changedAt) return undefined;
    return {
      index: log.applied,
      state: log.state(),
      hosts: this.#deps.group.hosts,
      purges: this.#droppedAt > log.saved,
    };
  }

  expected(): ReturnType<SavableReplica['expected']> {
    const { meta, saved, changedAt, generation } = this.#deps.table.log;
    if (!this.#leads || meta === undefined || saved < changedAt) return undefined;
    return { changedAt, generation, files: this.#deps.table.files() };
  }

  /**
   * Saves the kernel's state to the store and checks the copy, because the gateway may delete the
   * log next. If the kernel gets a new process for each cell, only object names and sizes are
   * checked, since its next host reads the copy before this log is deleted. Rejects
   * `change-refused` without a store, or with the store's error.
   */
  async save(): Promise<SaveCheckAnswer> {
    const { saver, kernel, table } = this.#deps;
    if (saver === undefined)
      throw new NbosError(
        'change-refused',
        'this host has no store to save state to',
        'Start its agent with --store.',
      );
    const checked = table.log.meta?.visits === true ? 'listed' : 'read-back';
    for (let tried = 0; tried < MAX_SAVES; tried++) {
      const { saved, changedAt } = table.log;
      if (!this.#leads)
        throw new NbosError('not-leader', `kernel ${kernel} is not led by this host`);
      if (saved < changedAt) await saver.save(kernel, this, changedAt);
      if (await saver.isWhole(kernel, this, checked)) return { checked };
    }
    throw new NbosError(
      'store-corrupt',
      `${saver.storeName} did not have all of kernel ${kernel} after ${MAX_SAVES} saves`,
      'Check that the store neither evicts nor expires objects.',
    );
  }

  isSaved(changedAt: number): boolean {
    return this.#deps.table.log.saved >= changedAt;
  }

  saved(index: number, generation?: number): Promise<void> {
    const claimed = generation === undefined ? {} : { generation };
    return this.#deps.group.propose([{ v: 1, type: 'saved', index, ...claimed }]);
  }

  /**
   * Takes back the right to save the kernel to the store from any Raft group that has claimed it
   * since. Called when the gateway resumes the kernel on this host.
   */
  takeBack(): void {
    const { saver, kernel, table, log } = this.#deps;
    const asked = saver?.takeBack(kernel, this, table.log.generation);
    if (asked !== undefined) runInBackground(log, 'the store was not asked', asked, { kernel });
  }

  get #leads(): boolean {
    return this.#deps.group.node.role === 'leader';
  }

  #saveIfChanged(): void {
    const { saver, kernel, table } = this.#deps;
    if (saver === undefined || !this.#leads) return;
    if (table.log.saved < table.log.changedAt) saver.changed(kernel, this);
    else saver.watch(kernel, this);
  }
}
