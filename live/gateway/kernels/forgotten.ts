import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { KernelReport, StoredKernel } from '../../wire/messages.ts';
import type { SavedFirst } from '../cells/saved-first.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Hosts } from '../hosts/hosts.ts';
import { kernelOf } from '../recovery/reports.ts';
import type { Replicas } from '../replicas/replicas.ts';
import { type StateFile, stateFile } from '../state-file.ts';
import type { LiveKernel } from './kernel.ts';
import type { KernelTable } from './table.ts';

export interface ForgottenOptions {
  loop: CoreLoop;
  table: KernelTable;
  savedFirst: SavedFirst;
  replicas: Replicas;
  hosts: Hosts;
  log: Logger;
  /** undefined: the list does not outlive this gateway */
  file: ForgottenFile | undefined;
  onNamed: (kernel: LiveKernel) => void;
}

/** Where the list of kernels that are in the store only is kept. */
export type ForgottenFile = StateFile<{ v: 1; kernels: readonly StoredKernel[] }>;

const AGAIN_MS = 600_000;

/**
 * Kernels that nobody has used for so long that no host keeps anything of them: their logs and
 * variables are in the store. The gateway's list says which kernels these are; a kernel leaves the
 * list only when a host has its log again, so that the next gateway finds it in either place.
 */
export class Forgotten {
  readonly #options: ForgottenOptions;
  readonly #kernels = new Map<string, StoredKernel>();
  /** performance.now() from which a kernel that could not be stored is tried again */
  readonly #later = new WeakMap<LiveKernel, number>();

  constructor(options: ForgottenOptions) {
    this.#options = options;
  }

  /** Takes over the list of the gateway before this one, before any host has reported. */
  recall(): void {
    const { table, loop, file, onNamed } = this.#options;
    for (const stored of file?.read()?.kernels ?? []) {
      if (table.wasRemoved(stored.meta.kernel)) continue;
      const kernel = kernelOf(stored, table.newSession());
      this.#kernels.set(kernel.id, stored);
      Object.assign(kernel, { restoring: true, isForgotten: true, everReady: true });
      kernel.beginsEmpty = stored.beginsEmpty === true;
      table.add(kernel);
      onNamed(kernel);
      const { need, gpuType, replicas } = kernel.meta;
      const { session } = kernel;
      loop.post({ kind: 'session-opened', session, need, gpuType, replicas, isStored: true });
    }
  }

  /** Brings the kernel to the store, and frees its hosts, unless somebody needs it meanwhile. */
  async forget(kernel: LiveKernel): Promise<void> {
    const { savedFirst, log, hosts } = this.#options;
    const members = [...kernel.members.values()];
    // A host that is away would come back with a log that is of no use any more.
    if (!members.every(({ host, joined }) => joined && hosts.isHeard(host))) return;
    if (kernel.isFallingAsleep) return;
    if (kernel.annotating > 0 || performance.now() < (this.#later.get(kernel) ?? 0)) return;
    this.#later.set(kernel, performance.now() + AGAIN_MS);
    const leader = members.find(({ position }) => position?.role === 'leader') ?? members[0]!;
    const usedAt = kernel.lastActivityMs;
    try {
      const answer = await savedFirst.save(kernel, leader);
      if (answer?.checked !== 'read-back')
        throw new NbosError(
          'change-refused',
          `the agent of ${leader.host} does not read the store's copy back`,
          'Upgrade it, so that kernels can be archived.',
        );
      // The kernel may have worked, and fallen asleep again, during a slow save.
      if (kernel.lastActivityMs !== usedAt) return void this.#later.delete(kernel);
      const { isAsleep, isOver, restoring, annotating } = kernel;
      if (isAsleep && !isOver && !restoring && annotating === 0) this.#leave(kernel);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'a kernel stays on its hosts');
    }
  }

  #leave(kernel: LiveKernel): void {
    const { loop, replicas, log } = this.#options;
    const { id, meta, epoch, executor, nextCell, nextAttempt, count, resetAt, stateBytes } = kernel;
    const applied = Math.max(kernel.appliedIndex, kernel.heardIndex);
    const numbers = { epoch, executor, nextCell, nextAttempt, count, resetAt };
    const stored = { meta, applied, ...numbers, stateBytes, activeAt: kernel.lastActivityMs };
    this.#write(new Map(this.#kernels).set(id, stored));
    this.#later.delete(kernel);
    Object.assign(kernel, { restoring: true, isForgotten: true });
    loop.post({ kind: 'kernel-stored', session: kernel.session, on: true });
    for (const member of [...kernel.members.values()]) replicas.leave(kernel, member);
    log.info({ kernel: id }, 'a kernel that nobody used is in the store only');
  }

  /**
   * The kernel was renamed, restarted, shut down or given back. False when it is not on the list.
   * @throws NbosError file-unwritable
   */
  annotated({ id, meta, count, stateBytes, beginsEmpty }: LiveKernel): boolean {
    const stored = this.#kernels.get(id);
    if (stored === undefined) return false;
    const changed = { ...stored, meta, count, stateBytes, beginsEmpty };
    this.#write(new Map(this.#kernels).set(id, changed));
    return true;
  }

  /** Has core find hosts for the kernel, because somebody needs it. */
  wake({ session }: LiveKernel): void {
    this.#options.loop.post({ kind: 'kernel-stored', session, on: false });
  }

  /** The kernel is deleted. */
  remove(kernel: LiveKernel): void {
    const { log } = this.#options;
    try {
      this.strike(kernel);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'a removed kernel is still on the list');
    }
  }

  /**
   * Whether what a host has of a kernel on the list is of no use any more. A list that came from a
   * backup may be older than the kernel's last cells: then the kernel goes on from its hosts.
   */
  isLeftOver(kernel: LiveKernel, { nextCell }: KernelReport): boolean {
    const stored = this.#kernels.get(kernel.id);
    if (stored === undefined || nextCell <= stored.nextCell) return true;
    const { log, loop, table } = this.#options;
    try {
      this.strike(kernel);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'a kernel in use is still on the list');
    }
    loop.post({ kind: 'session-closed', session: kernel.session });
    table.drop(kernel);
    return false;
  }

  /** Takes the kernel off the list. @throws NbosError file-unwritable */
  strike(kernel: LiveKernel): void {
    if (!this.#kernels.has(kernel.id)) return;
    const others = new Map(this.#kernels);
    others.delete(kernel.id);
    this.#write(others);
    kernel.isForgotten = false;
  }

  #write(kernels: Map<string, StoredKernel>): void {
    try {
      this.#options.file?.write({ v: 1, kernels: [...kernels.values()] });
    } catch (error) {
      const { message } = error as Error;
      throw new NbosError('file-unwritable', `the list of stored kernels: ${message}`);
    }
    this.#kernels.clear();
    for (const [id, stored] of kernels) this.#kernels.set(id, stored);
  }
}

const STORED = z.object({
  v: z.literal(1),
  kernels: z.array(z.looseObject({ meta: z.looseObject({ kernel: z.string() }) })),
});

export function forgottenFile(folder: string, log: Logger): ForgottenFile {
  const file = stateFile(join(folder, 'stored-kernels.json'), STORED, (fields) =>
    log.error(fields, 'kernels in the store are not known'),
  );
  return file as unknown as ForgottenFile;
}
