import { type Difference, differenceOf, inLoadingOrder } from '../../log/delta.ts';
import type { Delta, Unit } from '../../log/entries.ts';
import type { ApplyResult, LostUnit } from '../kernel/runtime.ts';
import { IMPORTS } from './spare.ts';

/** A unit that a process could not load. */
export interface FailedUnit {
  readonly names: readonly string[];
  readonly message: string;
}

interface Wanted extends Difference {
  /** what is in quarantine: the process is told, so that its names say so when they are used */
  readonly lost: LostUnit[];
}

const IMPORT_TRIES = 2;

/** What one process holds of the table of state, and what it must never be given. */
export class ProcessUnits {
  readonly #have = new Map<string, number>();
  readonly #failed = new Map<string, FailedUnit>();
  /** units whose loading ended a process, by `id@version`; outlives the process */
  readonly #quarantine = new Map<string, string>();
  /** the same for units whose loading hung; these get another try after the process has rested */
  readonly #putOff = new Map<string, string>();
  /** how often the import of a module has timed out since the process last rested */
  readonly #importTimeouts = new Map<string, number>();
  #imports: Unit | undefined;
  /** units that the process loads only under a lease of enough cards */
  readonly #waiting = new Set<string>();
  #behind = false;
  /** revision of the table that `#behind` is about; -1 when what the process has changed since */
  #comparedAt = -1;

  /** A fresh process has nothing. */
  clear(): void {
    this.#have.clear();
    this.#imports = undefined;
    this.#failed.clear();
    this.#waiting.clear();
    this.#comparedAt = -1;
  }

  /** The list of imports that the process has loaded. */
  get imports(): Unit | undefined {
    return this.#imports;
  }

  get failed(): Iterable<FailedUnit> {
    return this.#failed.values();
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** The process has a lease: it lacks the units that waited for one. */
  retryWaiting(): void {
    for (const id of this.#waiting) this.#have.set(id, -1);
    if (this.hasWaiting) this.#comparedAt = -1;
  }

  /** Whether the process lacks something; compared once for each revision of the table. */
  isBehind(table: ReadonlyMap<string, Unit>, revision: number): boolean {
    if (revision !== this.#comparedAt) {
      const { units, dropped } = differenceOf(table, this.#have);
      this.#behind = units.length > 0 || dropped.length > 0;
      this.#comparedAt = revision;
    }
    return this.#behind;
  }

  /** What to load next; what is in quarantine counts as loaded and failed. */
  wanted(table: ReadonlyMap<string, Unit>): Wanted {
    const { units, dropped } = differenceOf(table, this.#have);
    const lost: LostUnit[] = [];
    const wanted = units.filter((unit) => {
      const message = this.#quarantine.get(keyOf(unit)) ?? this.#putOff.get(keyOf(unit));
      if (message === undefined) return true;
      this.#have.set(unit.id, unit.version);
      this.#comparedAt = -1;
      this.#failed.set(unit.id, { names: unit.names, message });
      lost.push({ id: unit.id, version: unit.version, names: unit.names, message });
      return false;
    });
    return { units: inLoadingOrder(wanted), dropped, lost };
  }

  /** The process has these versions now, or did the change itself. */
  took({ units, dropped }: Pick<Delta, 'units' | 'dropped'>): void {
    this.#comparedAt = -1;
    this.#imports = units.find(({ id }) => id === IMPORTS) ?? this.#imports;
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

  /** What the process said of units that it was to load. */
  note({ failed, recovered = [], waiting = [] }: ApplyResult): void {
    for (const unit of waiting) if (this.#have.has(unit)) this.#waiting.add(unit);
    for (const unit of recovered) this.#failed.delete(unit);
    for (const { unit, names, message } of failed) this.#failed.set(unit, { names, message });
  }

  shun(units: readonly Unit[], message: string): void {
    for (const unit of units) this.#quarantine.set(keyOf(unit), message);
  }

  putOff(units: readonly Unit[], message: string): void {
    for (const unit of units) this.#putOff.set(keyOf(unit), message);
  }

  /** True when the module is given up now. */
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

function keyOf({ id, version }: Unit): string {
  return `${id}@${version}`;
}
