import { inBackground } from '../../async/background.ts';
import { isUnnamed } from '../../log/delta.ts';
import type { CellTimings } from '../../log/entries.ts';
import { heldBy, lagOf, pinFields } from '../../log/pins.ts';
import type { KernelDevices } from '../gpu/device-guard.ts';
import type { Logger } from '../raft/options.ts';
import type { KernelProcess } from '../supervisor/kernel-process.ts';
import type { GpuParameters } from '../supervisor/runner.ts';
import type { Changes } from './changes.ts';
import type { ReplicaLimits } from './options.ts';
import type { KernelTable } from './state-table.ts';
import type { Verifier } from './verifier.ts';

export interface GpuSavingDependencies {
  readonly kernel: string;
  readonly process: KernelProcess;
  readonly table: KernelTable;
  readonly changes: Changes;
  readonly verifier: Verifier;
  readonly devices: Pick<KernelDevices, 'withAccess' | 'shown' | 'open' | 'copyMb'>;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

const MB = 2 ** 20;

/** Commits the variables on a kernel's GPUs to the log, and decides how often to do so. */
export class GpuSaving {
  readonly #deps: GpuSavingDependencies;
  /** Duration of the last save of a large GPU state. */
  #saveMs = 0;
  /** Total running time of cells since the last save of a large GPU state began. */
  #ranMs = 0;
  /** How long the last cell spent copying its state to host memory. */
  #copyMs = 0;

  constructor(deps: GpuSavingDependencies) {
    this.#deps = deps;
  }

  /** Describes what a restart of the process would lose, or ''. `_` and `Out` do not count. */
  get held(): string {
    const { table, verifier } = this.#deps;
    const unreplicated = table.log.unreplicated.filter(({ name }) => !isUnnamed(name));
    return heldBy({ ...pinFields(table.log), unreplicated }) || verifier.problem;
  }

  /** Builds the Python helper's parameters for a cell: its GPUs, and when to save their state. */
  forCell(gpus: readonly number[], earlierNotes: readonly string[]): GpuParameters {
    const { devices, limits, table } = this.#deps;
    const { devices: shown, ...spare } = devices.shown(gpus);
    const notes = [...earlierNotes, ...this.#lostCells()];
    if (devices.open === undefined && notes.length === 0) return { devices: shown };
    // If the kernel's process ends after each cell, all GPU state must be saved before the reply.
    const later = table.log.meta?.visits ? {} : { syncBytes: limits.gpuSyncMb * MB };
    const copyBytes = devices.copyMb * Math.max(1, shown.length) * MB;
    const saveAfterMs = this.#saveAfterMs;
    return { devices: shown, cards: { ...spare, ...later, copyBytes, saveAfterMs, notes } };
  }

  #lostCells(): string[] {
    const { table, process, changes } = this.#deps;
    const lag = lagOf(table.log);
    const hasThem = changes.isAhead || !['nothing', 'unchecked'].includes(process.cuda.unsaved);
    if (lag === '' || hasThem) return [];
    return [`the kernel's process ended before it had saved ${lag}. Run from there again.`];
  }

  /** How long a cell must run before saving a large state is worth the time. */
  get #saveAfterMs(): number {
    const { gpuSaveFreeMs, saveShare } = this.#deps.limits;
    if (this.#saveMs <= gpuSaveFreeMs) return 0;
    const earnedAfterMs = Math.min(this.#saveMs / saveShare, Number.MAX_SAFE_INTEGER);
    return Math.max(0, earnedAfterMs - this.#ranMs);
  }

  /**
   * Call when a cell's END entry is applied. Updates the timings, and starts saving the GPU state
   * that the cell has copied to host memory.
   */
  afterCell({ runMs, captureMs }: CellTimings): void {
    const { process, changes, log, kernel } = this.#deps;
    this.#ranMs += runMs - captureMs;
    this.#copyMs = captureMs;
    if (process.cuda.unsaved !== 'copied' || process.cuda.state === 'broken') return;
    const saved = this.#timed(changes.collect(), captureMs);
    inBackground(log, 'the state on the GPUs was not saved', saved, { kernel });
  }

  /** Saves the last cell's changes, of which some are still only on the GPUs. */
  finishSave(): Promise<void> {
    const { process, changes, devices } = this.#deps;
    const saved = devices.withAccess(process.pid, () => changes.collect());
    return this.#timed(saved, this.#copyMs);
  }

  /** Commits all of the process's state to the log, including GPU state. Rejects on failure. */
  flush(): Promise<void> {
    const { process, changes, devices } = this.#deps;
    const { unsaved } = process.cuda;
    if (unsaved === 'nothing') return changes.collect();
    const saved = devices.withAccess(process.pid, () => changes.collect(true));
    return unsaved === 'cells' ? this.#timed(saved, 0) : saved;
  }

  /** Call before ending the process voluntarily. Afterwards `held` says what would be lost. */
  async flushAndVerify(): Promise<void> {
    await this.flush();
    await this.#deps.verifier.verify();
  }

  async #timed(saved: Promise<void>, copyMs: number): Promise<void> {
    const from = this.#deps.now();
    this.#ranMs = 0;
    await saved;
    this.#saveMs = copyMs + this.#deps.now() - from;
  }
}
