import { BlobRefCounter } from './blob-ref-counter.ts';
import { senderOf } from './cell-sender.ts';
import {
  type Delta,
  type HistoryLimits,
  type SavedToStoreEntry,
  type ShutdownStateRef,
  type StateUnit,
  type SubmitEntry,
  shutdownStateName,
} from './entries.ts';
import { pickPinFields } from './reasons-to-keep-process.ts';
import { fileBlobsOf, isUserVariableName } from './state-delta.ts';
import { HistoryBudget, MAX_HISTORY_SNAPSHOT_BYTES } from './undo-history-budget.ts';
import {
  HISTORY_FORMAT,
  type StateLabel,
  type StateMetadata,
  type StateOrigin,
  type StoredHistory,
} from './undo-history-format.ts';

/** An earlier state of a kernel's variables. */
export interface PastState {
  label: StateLabel;
  readonly condition: StateMetadata;
  /**
   * A reverse diff from the next newer state: maps the id of each unit (group of variables) that
   * differs to its contents in this state, or to undefined if this state lacks the unit.
   */
  readonly back: Map<string, StateUnit | undefined>;
}

export const MAX_CHANGED_NAMES = 6;
const CODE_CHARS = 40;
export const MAX_CELL_ID_CHARS = 64;
/** A kernel keeps the variables of this many shutdowns. */
export const MAX_SHUTDOWN_STATES = 20;
const EMPTY: StateOrigin = { count: 0, code: '', changed: [] };

/**
 * A kernel's current variables, with the earlier states that `%undo` can return to. Each past state
 * is stored as a diff from the next, so the cost of recording a cell is proportional to its
 * changes. The history's size limits come from Raft log entries, so that all replicas evict the
 * same states.
 */
export class UndoHistory {
  /** The kernel's current units (groups of variables) by id. Modify them only through `change`. */
  readonly units = new Map<string, StateUnit>();
  /** The past states that `%undo` can return to, oldest first. */
  readonly states: PastState[] = [];
  /** The cell that led to the current state. */
  head = EMPTY;
  limits: HistoryLimits = { states: 0, bytes: 0 };
  readonly #counts = new BlobRefCounter();

  /** Total size of the variable files that only the undo history needs, not the current state. */
  get bytes(): number {
    return this.#counts.pastFileBytes;
  }

  /** The part of `bytes` that named states need. */
  get namedBytes(): number {
    const units = this.named.flatMap((state) => present(this.tableOf(state)));
    if (units.length === 0) return 0;
    const current = new Set(fileBlobsOf(present(this.units)).map(({ hash }) => hash));
    return fileBlobsOf(units).reduce(
      (sum, { hash, bytes }) => sum + (current.has(hash) ? 0 : bytes),
      0,
    );
  }

  get named(): PastState[] {
    return this.states.filter(({ label }) => label.name !== undefined);
  }

  /** The named states that shutdowns have left. `undoStates` and `undoMb` do not apply to them. */
  get ofShutdowns(): PastState[] {
    return this.states.filter(({ label }) => label.until !== undefined);
  }

  pastUnits(): StateUnit[] {
    return this.states.flatMap(({ back }) => present(back));
  }

  /** Reconstructs a past state's groups of variables by reverting later changes, newest first. */
  tableOf(state: PastState): Map<string, StateUnit> {
    const table = new Map(this.units);
    for (const { back } of this.states.slice(this.states.indexOf(state)).reverse())
      for (const [id, unit] of back) unit === undefined ? table.delete(id) : table.set(id, unit);
    return table;
  }

  /**
   * Sets the limits of the undo history. A limit of 0 states deletes all states but those of
   * shutdowns. `count` is the execution count of the last cell whose changes are in `units`.
   */
  setLimits(limits: HistoryLimits, count: number): void {
    if (this.limits.states === 0) this.head = this.units.size === 0 ? EMPTY : { ...EMPTY, count };
    this.limits = limits;
    if (limits.states === 0) this.drop(({ label }) => label.until === undefined);
  }

  /**
   * Adds the current state to the undo history, before the cell with execution count `count` makes
   * its first change.
   */
  beginCell(count: number, submit: SubmitEntry, condition: StateMetadata): void {
    if (this.limits.states === 0 || count <= this.head.count) return;
    const nextCellId = textField(submit.metadata, 'cellId').slice(0, MAX_CELL_ID_CHARS);
    this.#push({ ...this.head, last: count - 1, nextCellId }, condition);
    const code = firstLine(textField(submit.content, 'code'));
    this.head = { count, code, changed: [], sender: senderOf(submit) };
  }

  /** Keeps the current state under a name, in place of any state that had this name. */
  keep(name: string, count: number, condition: StateMetadata): void {
    this.drop(({ label }) => label.name === name);
    this.#push({ ...this.head, last: count, nextCellId: '', name }, condition);
  }

  /** Keeps the current state for a notebook that is reopened after a shutdown. */
  keepForShutdown(state: ShutdownStateRef, count: number, condition: StateMetadata): void {
    this.keep(shutdownStateName(state), count, condition);
    const kept = this.states.at(-1)!;
    kept.label = { ...kept.label, until: state.until };
    for (const old of this.ofShutdowns.slice(0, -MAX_SHUTDOWN_STATES)) this.#remove(old);
  }

  /** Drops the states of shutdowns that have expired at `dateMs`. True if there were any. */
  dropExpired(dateMs: number): boolean {
    const expired = this.ofShutdowns.filter(({ label }) => label.until! <= dateMs);
    for (const state of expired) this.#remove(state);
    return expired.length > 0;
  }

  /**
   * Updates the state that `%keep` named after the last cell with the result of its verification.
   */
  amendKept({ unreplicated, stateBytes, ...pins }: StateMetadata): void {
    const state = this.states.at(-1);
    if (state?.label.name === undefined) return;
    if (state.label.last < 0 || state.label.count !== this.head.count) return;
    const condition = { unreplicated, stateBytes, ...pickPinFields(pins) };
    this.states[this.states.length - 1] = { ...state, condition };
  }

  #push(label: StateLabel, { unreplicated, stateBytes, ...pins }: StateMetadata): void {
    const condition = { unreplicated, stateBytes, ...pickPinFields(pins) };
    this.states.push({ label, condition, back: new Map() });
  }

  /**
   * Applies a change to the current variables, then evicts past states until the undo history fits
   * its limits. States that the user has named are never evicted.
   */
  change({ units, dropped }: Pick<Delta, 'units' | 'dropped'>): void {
    const before = [...dropped, ...units.map(({ id }) => id)].flatMap(
      (id) => this.units.get(id) ?? [],
    );
    const { gone, written } = changedNames(before, units);
    const names = [...gone, ...written];
    const changed = [...new Set([...this.head.changed, ...names])].slice(0, MAX_CHANGED_NAMES);
    this.head = { ...this.head, changed };
    for (const id of dropped) this.#set(id, undefined);
    for (const unit of units) this.#set(unit.id, unit);
    if (this.bytes > this.limits.bytes || this.#counts.pastTableBytes > MAX_HISTORY_SNAPSHOT_BYTES)
      this.trim(this.limits.bytes);
    this.#evictByNumber();
  }

  get #unnamed(): PastState[] {
    return this.states.filter(({ label }) => label.name === undefined);
  }

  /**
   * Evicts the unnamed states that exceed `bytes`, giving newer states priority. An older
   * state stays if it fits, even when a larger, newer state is evicted. True if any was evicted.
   */
  trim(bytes: number): boolean {
    const { length } = this.states;
    const room = new HistoryBudget({ ...this.limits, bytes }, [
      this.units,
      ...this.named.map((state) => this.tableOf(state)),
    ]);
    for (const state of this.#unnamed.reverse())
      if (!room.admits(this.tableOf(state))) this.#remove(state);
    return this.states.length < length;
  }

  /**
   * Evicts unnamed states until their number is within the limit: first the states between two
   * cells that both changed no variable, then the oldest.
   */
  #evictByNumber(): void {
    const all = this.#unnamed;
    const isQuiet = (at: number): boolean => all[at]?.label.changed.length === 0;
    while (all.length > this.limits.states) {
      const quiet = all.findIndex((_, at) => isQuiet(at) && isQuiet(at + 1));
      this.#remove(all.splice(Math.max(0, quiet), 1)[0]!);
    }
  }

  #set(id: string, unit: StateUnit | undefined): void {
    const before = this.units.get(id);
    this.#remember(this.states.at(-1), id, before);
    this.#counts.add(before, 'current', -1);
    this.#counts.add(unit, 'current', 1);
    if (unit === undefined) this.units.delete(id);
    else this.units.set(id, unit);
  }

  #remember(state: PastState | undefined, id: string, unit: StateUnit | undefined): void {
    if (state === undefined || state.back.has(id)) return;
    state.back.set(id, unit);
    this.#counts.add(unit, 'past', 1);
  }

  drop(isDropped: (state: PastState) => boolean): void {
    for (const state of this.states.filter(isDropped)) this.#remove(state);
  }

  /** Removes from the undo history every past state that needs a lost file with one of `hashes`. */
  dropLost(hashes: readonly string[]): void {
    const lost = new Set(hashes);
    this.drop((state) =>
      fileBlobsOf(present(this.tableOf(state))).some(({ hash }) => lost.has(hash)),
    );
  }

  /**
   * Removes a past state. The next older state is stored as a difference from the removed state,
   * and so must take over its differences.
   */
  #remove(state: PastState): void {
    const at = this.states.indexOf(state);
    this.states.splice(at, 1);
    const previous = this.states[at - 1];
    for (const [id, unit] of state.back) {
      this.#remember(previous, id, unit);
      this.#counts.add(unit, 'past', -1);
      // Drop the diff entry for a group of variables that exists neither in `previous` nor in the
      // state that now follows it. Otherwise the diff of a long-lived state would list every group
      // that was created and deleted since.
      if (previous && previous.back.get(id) === undefined && !this.#has(at, id))
        previous.back.delete(id);
    }
  }

  /**
   * Whether the past state at index `at` contains the group of variables `id`. An index past the
   * end stands for the current state.
   */
  #has(at: number, id: string): boolean {
    const source = this.states.slice(at).find(({ back }) => back.has(id))?.back ?? this.units;
    return source.get(id) !== undefined;
  }

  /**
   * Handles a kernel restart: clears the variables and all past states except those named by
   * `%keep`. Marks the remaining states' execution counts as stale, since counting starts over.
   */
  reset(): void {
    this.drop(({ label }) => label.name === undefined);
    for (const id of [...this.units.keys()]) this.#set(id, undefined);
    for (const state of this.states) state.label = { ...state.label, last: -1 };
    this.head = EMPTY;
  }

  /** The undo history as plain data for a snapshot, or undefined if it is off and empty. */
  stored(): StoredHistory | undefined {
    if (this.limits.states === 0 && this.states.length === 0) return undefined;
    const states = this.states.map(({ label, condition, back }) => {
      const dropped = [...back.keys()].filter((id) => back.get(id) === undefined);
      return { ...label, back: { units: present(back), dropped, ...condition } };
    });
    return { v: HISTORY_FORMAT, limits: this.limits, head: this.head, states };
  }

  /** Fills an empty history from a snapshot. */
  load(units: readonly StateUnit[], stored: StoredHistory | undefined): void {
    for (const unit of units) this.#set(unit.id, unit);
    if (stored === undefined) return;
    this.limits = stored.limits;
    this.head = stored.head;
    for (const { back, ...label } of stored.states) {
      this.#push(label, back);
      for (const unit of back.units) this.#remember(this.states.at(-1), unit.id, unit);
      for (const id of back.dropped) this.#remember(this.states.at(-1), id, undefined);
    }
  }
}

/**
 * Names of the user's variables that are deleted or written when the units `after` replace the
 * units `before`. Importing a module again, or giving a value another name, does not write it.
 */
export function changedNames(before: readonly StateUnit[], after: readonly StateUnit[]) {
  const namesOf = (units: readonly StateUnit[]): string[] =>
    units
      .flatMap(({ names }) => names)
      .filter((name) => isUserVariableName(name) && !/^__.*__$/.test(name));
  const [old, now] = [new Set(namesOf(before)), new Set(namesOf(after))];
  const modules = new Set(namesOf(after.filter(({ kind }) => kind === 'modules')));
  const stays = (name: string): boolean => old.has(name) && now.has(name);
  const [was, is] = [valuesOf(before, stays), valuesOf(after, stays)];
  const isKept = (name: string): boolean =>
    was.has(name) && is.has(name)
      ? was.get(name) === is.get(name)
      : modules.has(name) && old.has(name);
  return {
    gone: [...old].filter((name) => !now.has(name)),
    written: [...now].filter((name) => !isKept(name)),
  };
}

/**
 * Texts that stay equal while a variable keeps its value, and shares objects with the same other
 * variables: after `b = a` it has changed, even if both were equal.
 */
function valuesOf(
  units: readonly StateUnit[],
  counts: (name: string) => boolean,
): Map<string, string> {
  return new Map(
    units.flatMap(({ names, values = [] }) => {
      const company = names.filter(counts);
      return values.flatMap((hash, at): [string, string][] =>
        hash === '' ? [] : [[names[at]!, `${hash} ${company.length} ${company[0]}`]],
      );
    }),
  );
}

/**
 * Plans how to free `bytes` of unnamed undo states, from the kernels in the given order. Each comes
 * with the size of those states, and gets an entry for its log.
 */
export function planHistoryTrims<Kernel>(
  kernels: readonly (readonly [Kernel, number])[],
  bytes: number,
): [Kernel, SavedToStoreEntry][] {
  const trims: [Kernel, SavedToStoreEntry][] = [];
  let left = Math.ceil(bytes);
  for (const [kernel, has] of kernels) {
    if (left > 0 && has > 0)
      trims.push([
        kernel,
        { v: 1, type: 'saved', index: 0, unnamedBytes: Math.max(0, has - left) },
      ]);
    left -= has;
  }
  return trims;
}

function present(units: ReadonlyMap<string, StateUnit | undefined>): StateUnit[] {
  return [...units.values()].filter((unit) => unit !== undefined);
}

function textField(json: string, name: string): string {
  try {
    const value: unknown = JSON.parse(json)[name];
    return typeof value === 'string' ? value : '';
  } catch {
    return '';
  }
}

function firstLine(code: string): string {
  const [line = '', ...others] = code.match(/^[^#\s].*/gm) ?? [];
  // Splitting and joining copies the text. A plain slice would make V8 keep the whole code of a
  // large cell in memory.
  const start = [...line.slice(0, 2 * CODE_CHARS)].slice(0, CODE_CHARS).join('');
  return others.length > 0 || start !== line ? `${start} …` : start;
}

/** Unnamed states may take this share of the disk space that would be free without them. */
const UNNAMED_DISK_SHARE = 0.25;

/** The size limit for unnamed undo states, which now take `heldBytes` of the disk. */
export function unnamedStatesBudget(heldBytes: number, freeBytes: number): number {
  return Math.floor(UNNAMED_DISK_SHARE * (heldBytes + freeBytes));
}
