import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { pickUndoHistorySizeReport } from '../../../protocol/log/entry-and-cell-summaries.ts';
import type { KernelReport, StoredKernelSummary } from '../../../protocol/wire/messages.ts';
import { type StateFile, stateFile } from '../../state-file.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { scalesToZero } from '../kernels/lifecycle/scale-to-zero.ts';
import { withSiteEndedLoss } from '../kernels/lifecycle/untold-losses.ts';
import { kernelFromReport } from '../kernels/recovery-from-reports.ts';

export interface ArchivedKernelsOptions
  extends PickDependencies<'loop' | 'table' | 'log' | 'onNamed'> {
  /** stores the list of archived kernels; if undefined, the list is not persisted */
  file: ArchivedKernelsFile | undefined;
}

/** The file that lists the archived kernels. */
export type ArchivedKernelsFile = StateFile<{ v: 1; kernels: readonly StoredKernelSummary[] }>;

/**
 * The list of archived kernels: idle for so long that their logs and variables are only in the
 * store. A kernel leaves the list only once a host has its log again, so the next gateway always
 * finds it in one place or the other.
 */
export class ArchivedKernels {
  readonly #options: ArchivedKernelsOptions;
  #kernels = new Map<string, StoredKernelSummary>();

  constructor(options: ArchivedKernelsOptions) {
    this.#options = options;
  }

  /** Loads the archived kernels at startup, before any host has reported. */
  recall(): void {
    const { table, loop, file, onNamed } = this.#options;
    for (const stored of file?.read()?.kernels ?? []) {
      if (table.wasRemoved(stored.meta.kernel)) continue;
      const meta = stored.wasAwake ? withSiteEndedLoss(stored.meta, Date.now()) : stored.meta;
      const kernel = kernelFromReport({ ...stored, meta }, table.newSession(), 'archived');
      this.#kernels.set(kernel.id, stored);
      table.add(kernel);
      onNamed(kernel);
      const { need, gpuType, replicas } = kernel.meta;
      const { session } = kernel;
      loop.post({ kind: 'session-opened', session, need, gpuType, replicas, isStored: true });
    }
  }

  /** @throws NbosError file-unwritable */
  add(kernel: LiveKernel, wasAwake = false): void {
    const { id, meta, executor } = kernel;
    const { resetAt } = kernel.life;
    const { epoch, nextCell, nextIndex, nextAttempt, count } = kernel.cellQueue;
    const { stateBytes } = kernel.report;
    const applied = Math.max(kernel.cellQueue.appliedIndex, kernel.cellQueue.heardIndex);
    const numbers = { epoch, executor, nextCell, nextIndex, nextAttempt, count, resetAt };
    const { beginsEmpty } = kernel.life;
    const flags = { ...(wasAwake && { wasAwake }), ...(beginsEmpty && { beginsEmpty }) };
    const stored = {
      meta,
      applied,
      ...numbers,
      stateBytes,
      activeAt: kernel.activity.lastActivityMs,
    };
    this.#write(
      new Map(this.#kernels).set(id, {
        ...stored,
        ...flags,
        ...pickUndoHistorySizeReport(kernel.report),
      }),
    );
  }

  /**
   * Adds an awake kernel to the list of archived kernels too, if the system scales to zero hosts.
   * There, hosts may end together with the gateway and never report the kernel again.
   */
  track(kernel: LiveKernel): void {
    const { loop, log } = this.#options;
    if (
      !scalesToZero(loop.core.state) ||
      kernel.restoring ||
      kernel.isPerCell ||
      kernel.isDeletedOrHandedOver
    )
      return;
    const { meta, count, resetAt, wasAwake } = this.#kernels.get(kernel.id) ?? {};
    if (
      wasAwake &&
      meta === kernel.meta &&
      count === kernel.cellQueue.count &&
      resetAt === kernel.life.resetAt
    )
      return;
    try {
      this.add(kernel, true);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'an awake kernel was not listed');
    }
  }

  /**
   * Updates an archived kernel's list entry after a rename, restart, shutdown or reopening.
   * @throws NbosError file-unwritable
   */
  update({ id, meta, cellQueue: { count }, report, life: { beginsEmpty } }: LiveKernel): void {
    const { stateBytes } = report;
    const { historyBytes } = pickUndoHistorySizeReport(report);
    const changed = { meta, count, stateBytes, beginsEmpty, historyBytes };
    this.#write(new Map(this.#kernels).set(id, { ...this.#kernels.get(id)!, ...changed }));
  }

  /**
   * Takes the kernel off the list of archived kernels, and only logs a failure. Use it for a kernel
   * that is deleted or back on its hosts whether or not the list can be written.
   */
  remove(kernel: LiveKernel): void {
    const { log } = this.#options;
    try {
      this.strike(kernel);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'a kernel is still on the list of archived ones');
    }
  }

  /**
   * Whether a host's copy of an archived kernel is stale. If it is newer, as when the list came
   * from a backup, this drops the archived kernel so that it can be adopted from its hosts.
   */
  isLeftOver(kernel: LiveKernel, { nextCell }: KernelReport): boolean {
    const stored = this.#kernels.get(kernel.id);
    if (stored === undefined || (!stored.wasAwake && nextCell <= stored.nextCell)) return true;
    const { loop, table } = this.#options;
    this.remove(kernel);
    loop.post({ kind: 'session-closed', session: kernel.session });
    table.drop(kernel);
    return false;
  }

  /**
   * Takes the kernel off the list of archived kernels.
   * @throws NbosError file-unwritable
   */
  strike(kernel: LiveKernel): void {
    if (!this.#kernels.has(kernel.id)) return;
    const others = new Map(this.#kernels);
    others.delete(kernel.id);
    this.#write(others);
  }

  #write(kernels: Map<string, StoredKernelSummary>): void {
    try {
      this.#options.file?.write({ v: 1, kernels: [...kernels.values()] });
    } catch (error) {
      const { message } = error as Error;
      throw new NbosError('file-unwritable', `the list of stored kernels: ${message}`);
    }
    this.#kernels = kernels;
  }
}

const STORED = z.object({
  v: z.literal(1),
  kernels: z.array(z.looseObject({ meta: z.looseObject({ kernel: z.string() }) })),
});

/** Gives access to stored-kernels.json, which lists the kernels that are archived in the store. */
export function archivedKernelsFile(folder: string, log: Logger): ArchivedKernelsFile {
  const file = stateFile(join(folder, 'stored-kernels.json'), STORED, (fields) =>
    log.error(fields, 'kernels in the store are not known'),
  );
  return file as unknown as ArchivedKernelsFile;
}
