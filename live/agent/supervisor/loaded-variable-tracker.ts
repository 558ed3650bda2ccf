import type { Delta, StateUnit } from '../../protocol/log/entries.ts';
import {
  diffStateUnits,
  type StateDifference,
  sortInLoadingOrder,
} from '../../protocol/log/state-delta.ts';
import type { ApplyResult, UnloadableUnit } from '../kernel/runtime.ts';
import { IMPORTS_UNIT_ID } from './lazy-loading-on-standbys.ts';

/** A unit (group of saved variables) that a process could not load, with the error message. */
export interface FailedUnit {
  readonly names: readonly string[];
  readonly message: string;
}

interface Wanted extends StateDifference {
  /**
   * Units (groups of variables) that are skipped because loading them crashed or hung a process.
   * The new process is told of them, so that it can explain the loss when a cell uses their names.
   */
  readonly lost: UnloadableUnit[];
}

const IMPORT_TRIES = 2;

/** Tracks which units (groups of saved variables) a process has loaded, and which it must skip. */
export class LoadedUnitTracker {
  readonly #have = new Map<string, number>();
  readonly #failed = new Map<string, FailedUnit>();
  /**
   * The names that held placeholders at the process's last record, if it has made one since the
   * last load. The process itself retries failed units, and the user may assign their names.
   */
  #absent: ReadonlySet<string> | undefined;
  /**
   * Error messages of the units (groups of variables) whose loading crashed a process, by
   * `id@version`. Later processes skip these units.
   */
  readonly #quarantine = new Map<string, string>();
  /**
   * Error messages of the units (groups of variables) whose loading hung, by `id@version`. These
   * units are skipped until the kernel has hibernated.
   */
  readonly #putOff = new Map<string, string>();
  /** Number of import timeouts of each module since the kernel last hibernated. */
  readonly #importTimeouts = new Map<string, number>();
  #imports: StateUnit | undefined;
  /** Ids of the units (groups of variables) that can be loaded only once a cell has enough GPUs. */
  readonly #waiting = new Set<string>();
  #behind = false;
  /**
   * Revision of the saved variables for which the cached `#behind` is valid. -1 forces a new
   * comparison, after the process's variables have changed.
   */
  #comparedAt = -1;

  /** Resets the tracking for a fresh process. */
  clear(): void {
    this.#have.clear();
    this.#imports = undefined;
    this.#failed.clear();
    this.#absent = undefined;
    this.#waiting.clear();
    this.#comparedAt = -1;
  }

  /** The list of imports that the process has loaded. */
  get imports(): StateUnit | undefined {
    return this.#imports;
  }

  get failed(): Iterable<FailedUnit> {
    const absent = this.#absent;
    return [...this.#failed.values()].flatMap(({ names, message }) => {
      const left = names.filter((name) => absent?.has(name) ?? true);
      return left.length > 0 || names.length === 0 ? [{ names: left, message }] : [];
    });
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  waitingIn(table: ReadonlyMap<string, StateUnit>): StateUnit[] {
    return sortInLoadingOrder([...this.#waiting].flatMap((id) => table.get(id) ?? []));
  }

  /** Whether the process has all saved variables except those that need a GPU lease to load. */
  lacksOnlyWaiting(table: ReadonlyMap<string, StateUnit>): boolean {
    const { units, dropped } = diffStateUnits(table, this.#have);
    return dropped.length === 0 && units.every(({ id }) => this.#waiting.has(id));
  }

  /** Marks the variables that waited for a GPU lease as missing, so that the next load has them. */
  retryWaiting(): void {
    for (const id of this.#waiting) this.#have.set(id, -1);
    if (this.hasWaiting) this.#comparedAt = -1;
  }

  /**
   * Makes the next load retry the units (groups of variables) in `ids` that failed to load, because
   * the user may have fixed the cause, such as a typo in a module.
   */
  retryFailed(ids: readonly string[]): void {
    for (const id of ids.filter((each) => this.#failed.has(each))) {
      this.#have.set(id, -1);
      this.#comparedAt = -1;
    }
  }

  /** Whether the process's variables differ from the log's `table`. Cached per table `revision`. */
  isBehind(table: ReadonlyMap<string, StateUnit>, revision: number): boolean {
    if (revision !== this.#comparedAt) {
      const { units, dropped } = diffStateUnits(table, this.#have);
      this.#behind = units.length > 0 || dropped.length > 0;
      this.#comparedAt = revision;
    }
    return this.#behind;
  }

  /**
   * The units (groups of variables) that the process must load or drop to match `table`. Units that
   * have crashed or hung a process are recorded as failed instead of being loaded again.
   */
  wanted(table: ReadonlyMap<string, StateUnit>): Wanted {
    const { units, dropped } = diffStateUnits(table, this.#have);
    const lost: UnloadableUnit[] = [];
    const wanted = units.filter((unit) => {
      const message = this.#quarantine.get(keyOf(unit)) ?? this.#putOff.get(keyOf(unit));
      if (message === undefined) return true;
      this.#have.set(unit.id, unit.version);
      this.#comparedAt = -1;
      this.#failed.set(unit.id, { names: unit.names, message });
      lost.push({ ...unit, message });
      return false;
    });
    return { units: sortInLoadingOrder(wanted), dropped, lost };
  }

  /** The units of `table` that the process does not have in that version. */
  lacking(table: ReadonlyMap<string, StateUnit>): readonly StateUnit[] {
    return diffStateUnits(table, this.#have).units;
  }

  /** Records the process's own changes. It may save a failed unit again without loading it. */
  markRecorded(delta: Delta): void {
    const failed = [...this.#failed].filter(([id]) => !delta.dropped.includes(id));
    this.markApplied(delta);
    for (const [id, unit] of failed) if (unit.names.length > 0) this.#failed.set(id, unit);
    this.#absent = new Set(delta.unreplicated.flatMap(({ name, isGone }) => (isGone ? name : [])));
  }

  /** Records that the process has these changes to variables, whether it loaded or made them. */
  markApplied({ units, dropped }: Pick<Delta, 'units' | 'dropped'>): void {
    this.#comparedAt = -1;
    this.#imports = units.find(({ id }) => id === IMPORTS_UNIT_ID) ?? this.#imports;
    for (const id of dropped) {
      this.#have.delete(id);
      this.#waiting.delete(id);
      this.#failed.delete(id);
    }
    for (const { id, version } of units) {
      this.#have.set(id, version);
      this.#waiting.delete(id);
      this.#failed.delete(id);
    }
  }

  /** Records which variables a load has failed on, has recovered, or has left waiting for GPUs. */
  note({ failed, recovered = [], waiting = [] }: ApplyResult): void {
    for (const unit of waiting) if (this.#have.has(unit)) this.#waiting.add(unit);
    if (failed.length > 0) this.#absent = undefined;
    for (const unit of recovered) this.#failed.delete(unit);
    for (const { unit, names, message } of failed) this.#failed.set(unit, { names, message });
  }

  shun(units: readonly StateUnit[], message: string): void {
    for (const unit of units) this.#quarantine.set(keyOf(unit), message);
  }

  putOff(units: readonly StateUnit[], message: string): void {
    for (const unit of units) this.#putOff.set(keyOf(unit), message);
  }

  /** Counts an import timeout. True if the module has just reached the limit and is given up. */
  importTimedOut(module: string): boolean {
    const times = (this.#importTimeouts.get(module) ?? 0) + 1;
    this.#importTimeouts.set(module, times);
    return times === IMPORT_TRIES;
  }

  get hungImports(): string[] {
    const hung = [...this.#importTimeouts].filter(([, times]) => times >= IMPORT_TRIES);
    return hung.map(([module]) => module);
  }

  retryPutOff(): void {
    this.#putOff.clear();
    this.#importTimeouts.clear();
  }
}

function keyOf({ id, version }: StateUnit): string {
  return `${id}@${version}`;
}
