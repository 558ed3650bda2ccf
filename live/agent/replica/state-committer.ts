import pLimit from 'p-limit';
import { backoffMs } from '../../../core/backoff.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import type { Delta, StateEntry } from '../../protocol/log/entries.ts';
import {
  isPinned,
  NO_PINS,
  pinReason,
  pinsOf,
  pinsToFields,
  unsavedCellsPin,
  unsavedCellsText,
  wouldMoveLoseState,
} from '../../protocol/log/reasons-to-keep-process.ts';
import { fileBlobsOf, mergeDeltas } from '../../protocol/log/state-delta.ts';
import { diskOrMemoryPins } from '../../protocol/log/state-loss-texts.ts';
import type { KernelRuntime } from '../kernel/runtime.ts';
import { AGENT_LIMITS } from '../limits.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaLimits } from './options.ts';

export interface StateCommitterDependencies {
  readonly kernel: string;
  readonly process: SupervisedProcess;
  readonly table: ReplicaStateTable;
  readonly group: RaftGroupMember;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

export interface CollectChangesOptions {
  /** Also checks the GPU state that no cell has named, and large GPU state that lags. */
  readonly flush?: boolean;
  /** The process is about to end, so the save may take the disk space that it leaves to users. */
  readonly isLast?: boolean;
  /** If given, a cell or a client's message cancels the save once the save has run this long. */
  readonly insistMs?: number | undefined;
  /** Wraps the request to the process, to give it access to its GPUs. */
  around?<Result>(request: () => Promise<Result>): Promise<Result>;
}

interface Change {
  readonly n: number;
  readonly delta: Delta;
  /**
   * Serial number of the kernel process that made the change. If that process ends before the
   * change is committed, the change is dropped.
   */
  readonly generation: number;
  readonly isOfRunningCell: boolean;
  readonly at: number;
  /** Set for the changes of a cell that replies first. They must commit after its END entry. */
  postponed?: 'until-end' | 'sendable';
}

/** Most doublings of the backoff after failures. */
const MAX_DOUBLINGS = 6;
/** The share of one core that repeated recording may use while no cell runs. */
const IDLE_CPU_SHARE = 0.02;
const MAX_PAUSE_MS = 3_600_000;
/**
 * After a blob copy that took longer than this, the blobs' protection from garbage collection is
 * renewed. The value is half of the smallest allowed `blobKeepMs`.
 */
const SLOW_COPY_MS = 5_000;
/** The assumed speed of copying blobs to other hosts, that of gigabit Ethernet. */
const COPIED_BYTES_PER_MS = 100_000;
/** With more large changes than this on their way to other hosts, a cell waits for them. */
const MAX_LARGE_PENDING = 3;
/** With this many changes that full disks have refused, a cell waits until there is room. */
const MAX_REFUSED_PENDING = 200;

/**
 * Commits the changes to variables that happen before or after the end of a cell, as STATE log
 * entries: saves within a cell, and changes by timers and threads between cells. The process
 * reports each change once, and an entry can be lost, so each STATE entry and each cell's END entry
 * repeats all earlier unconfirmed changes.
 */
export class StateCommitter {
  readonly #deps: StateCommitterDependencies;
  #unconfirmed: readonly Change[] = [];
  #n = 0;
  #failures = 0;
  #lastCollect: KernelRuntime['lastCollect'];
  #at: number | undefined;
  /** When the first check after the last cell falls due. */
  #firstCheckAt = 0;
  #asking = false;
  /** The last process for which `tick` has looked whether the log's pins are its own. */
  #checkedIn = 0;
  /** Whether the previous check since the last cell took more than its share of the CPU. */
  #wasCostly = false;
  /** The cells that were not saved when the last cell ended here, and the process that ran them. */
  #lag = { cells: '', generation: 0 };
  /** Sends one STATE entry at a time, even if a cell saves faster than hosts can copy the blobs. */
  readonly #queue = pLimit(1);

  constructor(deps: StateCommitterDependencies) {
    this.#deps = deps;
  }

  /** The current process's changes that no applied entry contains yet. */
  #pending(): readonly Change[] {
    const { generation } = this.#deps.process;
    this.#unconfirmed = this.#unconfirmed.filter((each) => each.generation === generation);
    return this.#unconfirmed;
  }

  /** Whether the first check after a cell falls due before the host's next heartbeat. */
  get isBusy(): boolean {
    const leftMs = this.#firstCheckAt - this.#deps.now();
    return leftMs > 0 && leftMs <= AGENT_LIMITS.hostBeatMs;
  }

  /** Whether the process has reported changes that are not in the log. */
  get isAhead(): boolean {
    return this.#pending().length > 0;
  }

  /** The cells that were not saved and whose process has ended, such as "cells 5 to 7", or ''. */
  get lostCells(): string {
    const { table, process } = this.#deps;
    const cells = unsavedCellsText(table.log);
    return cells === this.#lag.cells && process.generation === this.#lag.generation ? '' : cells;
  }

  /** Why the last cell's changes were not recorded, if the process that had them has ended. */
  get lostUnrecorded(): string {
    const { table, process } = this.#deps;
    return process.generation === this.#lag.generation ? '' : pinReason(table.log, 'unrecorded');
  }

  /** Whether the kernel's saving may lag behind its cells, even without state on a GPU. */
  get mayLag(): boolean {
    const { limits, table } = this.#deps;
    const { visits, sessionType } = table.log.meta ?? {};
    return limits.saveWithCellMs > 0 && !visits && sessionType !== JOB_SESSION_ID;
  }

  /** Whether the latest check found that no thread or child of the user had run. */
  get isQuiet(): boolean {
    return this.#lastCollect?.isQuiet ?? false;
  }

  /** Hashes of the blob files of the changed variables that are not yet committed to the log. */
  files(): string[] {
    return fileBlobsOf(this.#pending().flatMap(({ delta }) => delta.units)).map(({ hash }) => hash);
  }

  /**
   * Sequence number of the latest change proposed as a STATE log entry. A cell's END entry that
   * carries this number includes the change, and supersedes that entry.
   */
  get n(): number {
    return this.#n;
  }

  /**
   * Call when a cell's END entry is applied. Forgets the changes up to sequence number `n`, which
   * that entry contains, and schedules the next check for background changes. `generation` is that
   * of the process that ran the cell, and undefined for a command such as `%states`.
   */
  afterCell(n: number, generation: number | undefined): void {
    if (generation !== undefined)
      this.#lag = { cells: unsavedCellsText(this.#deps.table.log), generation };
    this.#unconfirmed = this.#unconfirmed.filter((each) => each.n > n);
    this.#wasCostly = false;
    const { now, limits, log, kernel } = this.#deps;
    this.#at = now() + limits.collectAfterMs;
    this.#firstCheckAt = this.#at;
    const own = this.#pending().find(({ postponed }) => postponed === 'until-end');
    if (own === undefined) return;
    own.postponed = 'sendable';
    runInBackground(log, 'a cell is not on other hosts yet', this.#send(), { kernel });
  }

  /**
   * Lets the cell numbered `count` reply first, if copying its changes and earlier ones to other
   * hosts would take longer than saving may. Then returns the delta for its END entry, which only
   * says that the saved state lags.
   */
  postpone(delta: Delta, count: number, runMs: number): Delta | undefined {
    const { table, group, limits, now } = this.#deps;
    if (!this.mayLag || group.voterHosts.length === 1) return undefined;
    const pending = this.#pending();
    if (pending.some(({ isOfRunningCell, at }) => isOfRunningCell || now() - at > limits.maxLagMs))
      return undefined;
    const budgetMs = Math.max(limits.saveWithCellMs, (runMs * limits.saveShare) / 2);
    const large = [...pending.map((each) => each.delta), delta].filter(
      (each) => table.newBytesOf(each) > budgetMs * COPIED_BYTES_PER_MS,
    );
    if (large.length === 0 || large.length > MAX_LARGE_PENDING) return undefined;
    return this.#postponed(delta, count);
  }

  /** As `postpone`, for changes that too few hosts had the disk space to store. */
  postponeRefused(delta: Delta, count: number): Delta | undefined {
    const isAllowed = this.mayLag && this.#pending().length < MAX_REFUSED_PENDING;
    return isAllowed ? this.#postponed(delta, count) : undefined;
  }

  #postponed(delta: Delta, count: number): Delta {
    const { table } = this.#deps;
    this.#add(delta, false).postponed = 'until-end';
    const lag = unsavedCellsPin(this.lostCells === '' ? table.log : NO_PINS, count);
    const others = pinsOf(delta).filter(({ kind }) => kind !== 'lag');
    return { ...delta, units: [], dropped: [], ...pinsToFields([lag, ...others]) };
  }

  /**
   * Collects background changes to variables when that is due. `isIdle` is true if this replica ran
   * the latest cell, and no cell is running now. `collect` returns false if the process gave way.
   */
  tick(isIdle: boolean, collect: () => Promise<boolean>): void {
    const { now, process, table, limits, log, kernel } = this.#deps;
    if (isIdle && process.isCurrent && this.#checkedIn !== process.generation) {
      this.#checkedIn = process.generation;
      // The pins of an earlier process must not keep this one, or make its cells wait.
      if (process.generation !== this.#lag.generation && wouldMoveLoseState(table.log))
        this.#at = now();
    }
    if (this.#at === undefined || now() < this.#at || this.#asking) return;
    if (!isIdle || process.state !== 'ready') return;
    this.#at = undefined;
    this.#asking = true;
    let gaveWay = false;
    collect()
      .then((isDone) => {
        this.#failures = 0;
        gaveWay = !isDone;
      })
      .catch((error: unknown) => {
        this.#failures = Math.min(MAX_DOUBLINGS, this.#failures + 1);
        log.warn({ kernel, err: error }, 'changes between cells are not in the log yet');
      })
      .finally(() => {
        this.#asking = false;
        // While variables only wait for room, a check costs nothing until there is more.
        const awaitsRoom = diskOrMemoryPins(table.log).length > 0;
        const cpuMs = awaitsRoom && !this.#wasCostly ? 0 : (this.#lastCollect?.cpuMs ?? 0);
        this.#wasCostly = (this.#lastCollect?.cpuMs ?? 0) > IDLE_CPU_SHARE * limits.collectEveryMs;
        const pauseMs = Math.min(cpuMs / IDLE_CPU_SHARE, MAX_PAUSE_MS);
        // Retry an interrupted save of unsaved cells sooner than a routine check for changes.
        if (gaveWay && unsavedCellsText(table.log) !== '') this.expectChange();
        else if (gaveWay || isPinned(table.log) || this.#failures > 0 || this.isAhead)
          this.#at ??= now() + Math.max(pauseMs, backoffMs(limits.collectEveryMs, this.#failures));
      });
  }

  /**
   * Schedules a check for changed variables, because a widget message may run a user's callback.
   */
  expectChange(): void {
    this.#at ??= this.#deps.now() + this.#deps.limits.collectAfterMs;
  }

  /**
   * Commits all changes since the last cell to the log. Resolves false if the process gave way
   * instead. Rejects on failure.
   */
  async collect({
    flush = false,
    isLast,
    insistMs,
    around,
  }: CollectChangesOptions = {}): Promise<boolean> {
    const { process } = this.#deps;
    const { generation, isCurrent } = process;
    if (!isCurrent) return true;
    const givesWay = insistMs !== undefined && this.mayLag;
    const pause = givesWay ? { signal: process.beginPause(), insistMs } : undefined;
    const { delta, gaveWay } = await process.useInTurn(async (runtime) => {
      if (pause?.signal.aborted && insistMs === 0) return { delta: null, gaveWay: true };
      const request = () => runtime.collect(flush, pause, isLast);
      const delta = await (around?.(request) ?? request());
      this.#lastCollect = runtime.lastCollect;
      return { delta, gaveWay: givesWay && runtime.lastCollect?.gaveWay === true };
    });
    if (generation === process.generation)
      await (delta ? this.#propose(this.#withLostCells(delta), false) : this.#send());
    return !gaveWay;
  }

  /**
   * Keeps the log's list of unsaved cells in `delta` after a crash, until the user has been told
   * that their changes are lost. The new process does not know of them, and would clear the list.
   */
  #withLostCells(delta: Delta): Delta {
    if (this.lostCells === '' && this.lostUnrecorded === '') return delta;
    const lost = pinsOf(this.#deps.table.log).filter(
      ({ kind }) => kind === 'lag' || kind === 'unrecorded',
    );
    return { ...delta, ...pinsToFields([...lost, ...pinsOf(delta)]) };
  }

  /** Commits, in the background, the changes that a running cell has saved. */
  found(delta: Delta): void {
    const { log, kernel } = this.#deps;
    runInBackground(log, 'a save was not kept', this.#propose(delta, true), { kernel });
  }

  #propose(delta: Delta, isOfRunningCell: boolean): Promise<void> {
    this.#add(delta, isOfRunningCell);
    return this.#send();
  }

  #add(delta: Delta, isOfRunningCell: boolean): Change {
    const { process, table, now } = this.#deps;
    this.#n = Math.max(this.#n + 1, table.log.applied);
    const change = {
      n: this.#n,
      delta,
      generation: process.generation,
      isOfRunningCell,
      at: now(),
    };
    this.#unconfirmed = [...this.#pending(), change];
    return change;
  }

  #send(): Promise<void> {
    return this.#queue(() => this.#sendPending());
  }

  async #sendPending(): Promise<void> {
    const { table, group, now } = this.#deps;
    const pending = this.#pending();
    const n = pending.at(-1)?.n;
    if (n === undefined) return;
    const { epoch } = table.log;
    const whole = pending.map((each) => each.delta).reduce(mergeDeltas);
    const from = now();
    const delta = await table.keep(whole, group.voterHosts);
    // Between cells, peers delete unreferenced blobs after `blobKeepMs`. After a slow copy, offer
    // the blobs again to restart that period, so that they last until the entry commits.
    if (!table.log.running && now() - from > SLOW_COPY_MS)
      await table.keep(whole, group.voterHosts);
    // This entry must not clear the lag of a cell that has ended meanwhile.
    if (this.#pending().some(({ postponed }) => postponed === 'until-end')) return;
    if (this.#pending().some((each) => each.postponed && each.n > n)) return this.#sendPending();
    const entry: StateEntry = { v: 1, type: 'state', epoch, executor: group.member, n, delta };
    if (pending.some((each) => each.isOfRunningCell)) entry.history = table.historyLimits;
    if (this.#pending().some((each) => each.n === n)) await group.propose([entry]);
  }

  /**
   * Marks the changes up to sequence number `n` as committed to the log. Returns false if change
   * `n` is not a pending change of the current process.
   */
  confirmed(n: number | undefined): boolean {
    const at = this.#pending().findIndex((each) => each.n === n);
    this.#unconfirmed = this.#unconfirmed.slice(at + 1);
    if (at >= 0) this.#lag.cells = unsavedCellsText(this.#deps.table.log);
    return at >= 0;
  }

  /** Merges the earlier unconfirmed changes into `delta`. */
  complete(delta: Delta): Delta {
    return this.#pending().reduceRight((later, each) => mergeDeltas(each.delta, later), delta);
  }
}
