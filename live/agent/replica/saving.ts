import { NbosError } from '../../../core/errors.ts';
import { inBackground } from '../../background.ts';
import { filesOf } from '../../log/delta.ts';
import type { LogEntry } from '../../log/entries.ts';
import type { KernelPosition } from '../../wire/messages.ts';
import type { Group } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { Savable } from '../saving/saved-kernel.ts';
import type { Saver } from '../saving/saver.ts';
import type { Changes } from './changes.ts';
import type { KernelTable } from './state-table.ts';

export interface SavingOf {
  readonly kernel: string;
  readonly table: KernelTable;
  readonly group: Group;
  readonly changes: Changes;
  readonly saver: Saver | undefined;
  readonly log: Logger;
}

/** What becomes of state beyond the log: the leader's goes to the store, old files are removed. */
export class ReplicaSaving implements Savable {
  readonly #of: SavingOf;
  #hasOldFiles = false;
  #isRemoving = false;

  constructor(of: SavingOf) {
    this.#of = of;
  }

  /** An entry has changed the log. */
  follow(entry: LogEntry): void {
    const { type } = entry;
    const hasFiles = (type === 'end' || type === 'state') && filesOf(entry.delta.units).length > 0;
    // Until it was saved a version that has gone was needed still.
    if (hasFiles || type === 'saved') this.#hasOldFiles = true;
    if (type === 'saved') return;
    this.#look();
    // Else what its user has thrown away could come back.
    if (type === 'reset' && this.#leads) this.#of.saver?.hurry(this.#of.kernel, this);
  }

  onRole(): void {
    if (this.#leads) this.#look();
    else this.stop();
  }

  /** Files may be there that no version needs. */
  outdated(): void {
    this.#hasOldFiles = true;
  }

  tick(): void {
    // One removal at a time: an earlier one does not know the files that a later one has kept.
    if (!this.#hasOldFiles || this.#isRemoving) return;
    this.#hasOldFiles = false;
    this.#isRemoving = true;
    const { table, saver, kernel, changes, log } = this.#of;
    const kept = [...(saver?.pinned(kernel) ?? []), ...changes.files()];
    const removed = table.removeOldFiles(kept).finally(() => {
      this.#isRemoving = false;
    });
    inBackground(log, 'old state was not removed', removed, { kernel });
  }

  stop(): void {
    this.#of.saver?.forget(this.#of.kernel);
  }

  /** For the beats of the agent; nothing where another member sees to it. */
  standing(): Pick<KernelPosition, 'store'> {
    const { saver, kernel } = this.#of;
    return saver === undefined || !this.#leads ? {} : { store: saver.standing(kernel) };
  }

  unsaved(): ReturnType<Savable['unsaved']> {
    const { log } = this.#of.table;
    if (!this.#leads || log.meta === undefined || log.saved >= log.changedAt) return undefined;
    return { index: log.applied, state: log.state(), hosts: this.#of.group.hosts };
  }

  /** See Replica. Rejects `change-refused` without a store, else as it says. */
  async save(): Promise<void> {
    const { saver, kernel, table } = this.#of;
    const { saved, changedAt } = table.log;
    if (saver === undefined)
      throw new NbosError(
        'change-refused',
        'this host has no store that state could be brought to',
        'Start its agent with --store.',
      );
    if (saved < changedAt) await saver.save(kernel, this, changedAt);
  }

  isSaved(changedAt: number): boolean {
    return this.#of.table.log.saved >= changedAt;
  }

  saved(index: number, generation?: number): Promise<void> {
    const claimed = generation === undefined ? {} : { generation };
    return this.#of.group.propose([{ v: 1, type: 'saved', index, ...claimed }]);
  }

  /** The gateway has the kernel go on from here: the store is this group's, whoever claimed it. */
  takeBack(): void {
    const { saver, kernel, table, log } = this.#of;
    const asked = saver?.takeBack(kernel, this, table.log.generation);
    if (asked !== undefined) inBackground(log, 'the store was not asked', asked, { kernel });
  }

  get #leads(): boolean {
    return this.#of.group.node.role === 'leader';
  }

  #look(): void {
    const { saver, kernel, table } = this.#of;
    if (saver === undefined || !this.#leads) return;
    if (table.log.saved < table.log.changedAt) saver.changed(kernel, this);
  }
}
