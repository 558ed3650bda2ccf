import { runInBackground } from '../../../util/async/background.ts';
import { LAST_OUTPUT_SEPARATOR } from '../../protocol/exit-diagnosis.ts';
import type { CellTimings, ProcessEnding, StartEntry } from '../../protocol/log/entries.ts';
import {
  lossesAndCaveats,
  maxPinKeepLevel,
  pinReason,
  unsavedCellsText,
} from '../../protocol/log/reasons-to-keep-process.ts';
import { isIPythonResultName } from '../../protocol/log/state-delta.ts';
import { diskOrMemoryPins } from '../../protocol/log/state-loss-texts.ts';
import type { KernelGpuHandle } from '../gpu/kernel-gpu-handle.ts';
import type { CellRunRequest } from '../kernel/runtime.ts';
import type { Logger } from '../raft/options.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { CellGpuParameters } from '../supervisor/supervisor.ts';
import type { LeftoverHold } from './leftover-hold.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaLimits } from './options.ts';
import type { SavedStateVerifier } from './saved-state-verifier.ts';
import type { CollectChangesOptions, StateCommitter } from './state-committer.ts';

export interface DeferredSavesDependencies {
  readonly kernel: string;
  /** This replica's Raft member id. */
  readonly member: number;
  readonly leftovers: LeftoverHold;
  readonly process: SupervisedProcess;
  readonly table: ReplicaStateTable;
  readonly changes: StateCommitter;
  readonly verifier: SavedStateVerifier;
  readonly devices: KernelGpuHandle;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

const MB = 2 ** 20;

/**
 * Decides when to save the variables that take too long to be saved with their cell, whether they
 * are on GPUs or in host memory. Until then the saved state lags.
 */
export class DeferredSaves {
  readonly #deps: DeferredSavesDependencies;
  /** Duration of the last save of a lagging state. */
  #saveMs = 0;
  /** Total running time of cells since the last save of a lagging state began. */
  #ranMs = 0;
  #lastCellAt = 0;
  /** How long the last cell spent copying its state to host memory. */
  #copyMs = 0;
  /** Since when cells have been waiting for a pause, not counting a save that had to give up. */
  #lagsSince: number | undefined;
  /** How long the next save of such cells is allowed to hold up a cell, at least. */
  #neededMs = 0;
  /** Why the process that ran the last cell has died, or ''. */
  #exit = '';
  /** Whether a cell has ended here since this agent started. */
  #hasRunCell = false;
  /** Settles when the copies of GPU state in host memory have been written, or that has failed. */
  written: Promise<unknown> = Promise.resolve();

  constructor(deps: DeferredSavesDependencies) {
    this.#deps = deps;
  }

  /** Describes what a restart of the process would lose, or ''. `_` and `Out` do not count. */
  get held(): string {
    const { table, verifier, leftovers } = this.#deps;
    const state = leftovers.inForce(table.log.condition);
    const unreplicated = state.unreplicated.filter(({ name }) => !isIPythonResultName(name));
    return lossesAndCaveats({ ...state, unreplicated })[0] ?? verifier.problem;
  }

  get keepLevel(): number {
    const { table, leftovers } = this.#deps;
    return maxPinKeepLevel(leftovers.inForce(table.log.condition));
  }

  /** Builds the Python helper's parameters for a cell: its GPUs, and when to save its changes. */
  forCell(gpus: readonly number[], notes: readonly string[]): CellGpuParameters {
    const { limits, changes } = this.#deps;
    if (!this.#lags) this.#lagsSince = undefined;
    // The other half of the share is for saves that are overdue.
    const budget = { leastMs: limits.saveWithCellMs, share: limits.saveShare / 2 };
    return { ...this.#forGpus(gpus, notes), ...(changes.mayLag && { budget }) };
  }

  #forGpus(gpus: readonly number[], notes: readonly string[]): CellGpuParameters {
    const { devices, limits } = this.#deps;
    const { devices: shown, ...spare } = devices.shown(gpus);
    if (devices.open === undefined && notes.length === 0) return { devices: shown };
    const copyBytes = devices.copyMb * Math.max(1, shown.length) * MB;
    const sharing = devices.open && {
      isMetered: devices.isMetered(),
      isShared: devices.isShared(),
      limitMb: devices.limitMb(limits.askForRoom > 0),
    };
    return {
      devices: shown,
      cards: { ...spare, ...sharing, copyBytes, notes },
    };
  }

  /** Call when the kernel's process has died. */
  died(exit: string): void {
    this.#exit ||= exit;
  }

  /** What the helper must know of losses, to stop the user's next cell. Undefined if nothing. */
  lossesFor({ losses }: StartEntry): CellRunRequest['losses'] {
    const { changes, table } = this.#deps;
    const { decided, replacedAt, meta } = table.log;
    const { lostCells, lostUnrecorded } = changes;
    const lost = [
      ...(lostCells ? [{ cause: 'cells', subject: lostCells, wasPinned: true }] : []),
      ...(lostUnrecorded ? [{ cause: 'last cells', detail: lostUnrecorded, wasPinned: true }] : []),
      ...(losses?.lost ?? losses?.texts.map((detail) => ({ cause: 'sentence', detail })) ?? []),
    ];
    const isAfterUndo = replacedAt > 0 && decided.at(-1)?.at === replacedAt;
    const event = this.#exit === '' ? (losses?.event ?? this.ending) : 'crash';
    const exit = (this.#exit || losses?.exit)?.split(LAST_OUTPUT_SEPARATOR)[0];
    const given = {
      ...(lost.length > 0 && { lost }),
      ...(isAfterUndo && { accepted: 'pins', isAfterUndo }),
      ...(losses?.accepted && { accepted: losses.accepted, acceptedBy: losses.acceptedBy }),
      ...(meta?.visits && { isPerCell: true }),
      ...(event && { event, exit }),
    };
    return Object.keys(given).length > 0 ? given : undefined;
  }

  /** Why the last cell's process is not the present one, if this host can tell. */
  get ending(): ProcessEnding | undefined {
    const { table, member } = this.#deps;
    const last = table.log.decided.findLast(({ entry }) => entry.type === 'end')?.entry;
    if (last?.type !== 'end' || table.log.meta?.visits) return undefined;
    if (last.executor !== member) return 'move';
    return this.#hasRunCell ? undefined : 'restart';
  }

  /** Whether cells are not saved, in a kernel whose saves give way to its user. */
  get #lags(): boolean {
    const { table, changes } = this.#deps;
    return changes.mayLag && unsavedCellsText(table.log) !== '' && changes.lostCells === '';
  }

  /** Whether unsaved cells only await a pause. False while large GPU state has no host copy. */
  get #waitsForPause(): boolean {
    return this.#lags && this.#deps.process.cuda.unsaved !== 'cells';
  }

  /**
   * How long a save may hold up the user now: 0 until it is overdue, then `saveShare` of the time
   * without a save.
   */
  get #insistMs(): number {
    const { limits, now } = this.#deps;
    const lagMs = now() - (this.#lagsSince ?? now());
    const earnedMs = Math.min(limits.saveShare, 1) * lagMs;
    return lagMs >= limits.maxLagMs && earnedMs >= this.#neededMs ? earnedMs : 0;
  }

  /** False while a slow save would be out of proportion to the short cells that it saves. */
  get isSaveDue(): boolean {
    const { slowSaveMs, saveShare, saveIdleMs } = this.#deps.limits;
    if (slowSaveMs === 0 || this.#saveMs <= slowSaveMs || !this.#lags) return true;
    // A user who makes room, or deletes what did not fit, expects saving to resume.
    if (diskOrMemoryPins(this.#deps.table.log).length > 0) return true;
    const isEarned = saveShare * this.#ranMs >= this.#saveMs;
    return isEarned || this.#insistMs > 0 || this.#deps.now() >= this.#lastCellAt + saveIdleMs;
  }

  /**
   * Commits the changes since the last save, unless a cell or a client needs the process first.
   * Resolves false in that case. Rejects on failure.
   */
  async saveInPause(): Promise<boolean> {
    const { process, changes, devices, limits, now } = this.#deps;
    // Copies in host memory need no GPU, and unsaved cells without copies wait for a flush.
    const around: CollectChangesOptions['around'] = (request) =>
      ['nothing', 'copied', 'cells'].includes(process.cuda.unsaved)
        ? request()
        : devices.withAccess(process.pid, request);
    if (!this.#waitsForPause) return changes.collect({ insistMs: 0, around });
    const from = now();
    const ranMs = this.#ranMs;
    const insistMs = this.#insistMs;
    if (insistMs > 0) this.#lagsSince = from;
    const isSaved = await changes.collect({ insistMs, around });
    if (isSaved && limits.slowSaveMs > 0) {
      this.#saveMs = now() - from;
      this.#ranMs -= Math.min(ranMs, this.#ranMs);
    }
    // Allow for twice the time, because a save that has to give up may have been for nothing.
    if (isSaved || insistMs > 0) this.#neededMs = 2 * (now() - from);
    if (isSaved && this.#lagsSince !== undefined) this.#lagsSince = Math.max(this.#lagsSince, from);
    return isSaved;
  }

  /**
   * Call when a cell's END entry is applied. Updates the timings, and starts saving the GPU state
   * that the cell has copied to host memory, or the cells whose save is overdue. After a cell from
   * a guest such as `nbos exec`, saving starts at once too, because the guest's next cell waits for
   * it.
   */
  afterCell({ runMs, captureMs }: CellTimings, isGuest = false): void {
    const { process, log, kernel, now } = this.#deps;
    this.#lagsSince = this.#lags ? (this.#lagsSince ?? now()) : undefined;
    this.#ranMs += runMs - captureMs;
    this.#lastCellAt = now();
    this.#copyMs = captureMs;
    this.#exit = '';
    this.#hasRunCell = true;
    const { unsaved, state } = process.cuda;
    const hasCopies = unsaved === 'copied' || (unsaved === 'partly-copied' && this.#lags);
    if (hasCopies && state !== 'broken') this.#write(captureMs);
    // Do not wait for a tick: in a Run All, the next cell would start first.
    else if (
      isGuest
        ? this.#waitsForPause || unsaved === 'unchecked'
        : this.#waitsForPause && this.#insistMs > 0
    )
      runInBackground(log, 'cells were not saved', this.saveInPause(), { kernel });
  }

  #write(copyMs: number): void {
    const { log, kernel, table } = this.#deps;
    const isLagging = unsavedCellsText(table.log) !== '';
    const saved = isLagging ? this.#timed(this.saveInPause(), copyMs) : this.saveInPause();
    this.written = Promise.allSettled([saved]);
    runInBackground(log, 'the state on the GPUs was not saved', saved, { kernel });
  }

  /**
   * Starts saving all state, and resolves as soon as the save no longer needs the GPUs. Values
   * that only their own library can read from a GPU are written first. Rejects on failure.
   */
  async copyOff(): Promise<void> {
    const { process, devices, now } = this.#deps;
    const from = now();
    await devices.withAccess(process.pid, () => process.use(async ({ cards }) => cards?.copy()));
    if (process.cuda.unsaved === 'copied') this.#write(now() - from);
    else await this.flush();
  }

  /** Saves the last cell's changes, of which some are still only on the GPUs. */
  async finishSave(): Promise<void> {
    const { process, changes, devices } = this.#deps;
    // `afterCell` has started a background save instead, which a cell or a neighbour can cancel.
    if (this.#lags) return;
    const saved = devices.withAccess(process.pid, () => changes.collect());
    return this.#timed(saved, this.#copyMs);
  }

  /** Commits all of the process's state to the log, including GPU state. Rejects on failure. */
  async flush(): Promise<void> {
    const { process, changes, devices } = this.#deps;
    const { unsaved } = process.cuda;
    const saved =
      unsaved === 'nothing'
        ? changes.collect()
        : devices.withAccess(process.pid, () => changes.collect({ flush: true }));
    await (unsaved === 'cells' ? this.#timed(saved, 0) : saved);
  }

  /** After `flush`, when the process must end: tries again what the disk had no spare room for. */
  async saveHeldBack(): Promise<void> {
    const { process, changes, devices, table } = this.#deps;
    if (pinReason(table.log, 'disk') === '') return;
    await devices.withAccess(process.pid, () => changes.collect({ flush: true, isLast: true }));
  }

  /** As `flush`, but gives way to a cell where saving may lag, and then resolves false. */
  flushInPause(): Promise<boolean> {
    const { process, changes, devices } = this.#deps;
    const around: CollectChangesOptions['around'] = (request) =>
      devices.withAccess(process.pid, request);
    return changes.collect({ flush: true, insistMs: 0, around });
  }

  /** Call before ending the process voluntarily. Afterwards `held` says what would be lost. */
  async flushAndVerify(): Promise<void> {
    await this.flush();
    await this.#deps.verifier.verify();
  }

  async #timed(saved: Promise<boolean>, copyMs: number): Promise<void> {
    const from = this.#deps.now();
    this.#ranMs = 0;
    this.#saveMs = Math.max(this.#saveMs, copyMs);
    await saved;
    this.#saveMs = copyMs + this.#deps.now() - from;
  }
}
