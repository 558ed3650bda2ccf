import type { Logger } from 'pino';
import { inBackground } from '../../background.ts';
import type { Annotation, KernelMeta } from '../../log/entries.ts';
import { isOverWithin } from '../../within.ts';
import type { Cells } from '../cells/cells.ts';
import type { Proposals } from '../cells/proposals.ts';
import type { Delivery } from '../delivery/delivery.ts';
import type { Quotas } from '../quotas.ts';
import type { LiveKernel } from './kernel.ts';
import { isSameNotebook, type Notebook } from './notebook.ts';
import type { KernelTable } from './table.ts';

export interface KeptOptions {
  table: KernelTable;
  cells: Cells;
  delivery: Delivery;
  proposals: Proposals;
  log: Logger;
  limits: { keepDeletedDays: number };
  quotas: Quotas;
  /** its processes are to end */
  onKept: (kernel: LiveKernel) => void;
  /** Writes names and marks to the list of archived kernels; false when the kernel is not there. */
  onStoredAnnotated: (kernel: LiveKernel) => boolean;
  /** a kernel's numbers and names, for the record */
  onNamed: (kernel: LiveKernel) => void;
}

/** The client that asked for a kernel connects within this time, or has forgotten it. */
const CLAIM_MS = 60_000;
const NOTE_MS = 2_000;
const BACK =
  'NotebookOS: this notebook has the kernel back that it had before, with its variables. ' +
  'Restart the kernel to begin without them.\n';

/**
 * Gives notebooks that are opened again the kernels that they had. A Jupyter server that ends shuts
 * its kernels down, and one that is killed leaves them behind; people expect their variables after
 * both. So a kernel that is shut down is only hidden from clients at first: its processes end, and
 * its log or the store keeps its variables.
 */
export class Kept {
  readonly #options: KeptOptions;

  constructor(options: KeptOptions) {
    this.#options = options;
  }

  /** The client that has asked for the kernel is about to connect: nobody else gets the kernel. */
  claim(kernel: LiveKernel): void {
    kernel.claimedUntil = performance.now() + CLAIM_MS;
  }

  /**
   * The kernel that the notebook had last and that nobody uses now, given to the client that asks.
   * Finding and claiming are one step, so that of two clients only one gets the kernel.
   * @throws NbosError quota
   */
  giveBack(wanted: KernelMeta, notebook: Notebook | undefined): LiveKernel | undefined {
    if (notebook === undefined) return undefined;
    const [kernel] = [...this.#options.table]
      .filter((each) => isFree(each) && isSameNotebook(each.meta, wanted, notebook))
      .sort((a, b) => b.lastActivityMs - a.lastActivityMs);
    if (kernel === undefined) return undefined;
    if (kernel.isKept) this.#options.quotas.admit(kernel.meta);
    this.claim(kernel);
    Object.assign(kernel, { lastActivityMs: Date.now(), notice: BACK });
    const { path, name, sessionType, jupyterSession } = wanted;
    const fields = { path, name, sessionType, jupyterSession, file: notebook.file, removedAt: 0 };
    void this.#note(kernel, fields);
    return kernel;
  }

  /** Kernels that the same notebook had before, and that must not come back after a restart. */
  before({ meta }: LiveKernel): LiveKernel[] {
    if (meta.file === undefined) return [];
    const notebook = { file: meta.file, isBlank: false };
    const { table } = this.#options;
    return [...table].filter((each) => each.isKept && isSameNotebook(each.meta, meta, notebook));
  }

  /**
   * Hides a kernel that was shut down, and resolves once the next gateway would hide it too.
   * undefined for one that has nothing to keep, or no notebook that could be opened again.
   */
  keep(kernel: LiveKernel): Promise<void> | undefined {
    const { cells, delivery, limits, onKept } = this.#options;
    if (limits.keepDeletedDays === 0 || !isWorthKeeping(kernel)) return undefined;
    cells.close(kernel, !kernel.restoring);
    delivery.status(kernel, 'dead');
    for (const link of [...kernel.links]) delivery.detach(kernel, link);
    kernel.positions.clear();
    kernel.asked.clear();
    kernel.held.length = 0;
    Object.assign(kernel, { restarting: false, pendingInput: undefined });
    const noted = this.#note(kernel, { removedAt: Date.now(), jupyterSession: '' });
    onKept(kernel);
    return noted;
  }

  /** Does not wait longer for a log that takes no entries now: it has this one later. */
  async #note(kernel: LiveKernel, fields: Annotation): Promise<void> {
    const said = this.annotate(kernel, fields);
    inBackground(this.#options.log, 'a kernel was not annotated', said, { kernel: kernel.id });
    const ended = said.catch(() => undefined);
    await isOverWithin(ended, NOTE_MS);
  }

  /** The list of archived kernels gets the kernel's marks, if the kernel is on it. */
  noteStored(kernel: LiveKernel): void {
    this.#options.onStoredAnnotated(kernel);
  }

  /** Resolves once the kernel's log has the fields, or the list of kernels in the store. */
  async annotate(kernel: LiveKernel, fields: Annotation): Promise<void> {
    const { proposals, onStoredAnnotated, onNamed } = this.#options;
    kernel.meta = { ...kernel.meta, ...fields };
    onNamed(kernel);
    if (onStoredAnnotated(kernel)) return;
    kernel.annotating++;
    try {
      await proposals.commit(kernel, { v: 1, type: 'annotate', ...fields });
    } finally {
      kernel.annotating--;
    }
  }

  /**
   * Kernels that were shut down make room for new ones: the next one to go, undefined for none.
   * @throws NbosError quota when the user would have too much with a new kernel
   */
  overQuota(wanted: KernelMeta): LiveKernel | undefined {
    const { table, quotas } = this.#options;
    quotas.admit(wanted);
    const user = wanted.userId;
    const own = [...table].filter(({ meta }) => meta.userId === user);
    const kept = own.filter(({ isKept }) => isKept);
    const { most } = quotas.usageOf(user).kernels;
    if (most === 0 || own.length < most) return undefined;
    return kept.sort((a, b) => a.meta.removedAt! - b.meta.removedAt!)[0];
  }
}

/** It has variables, and a notebook that may be opened again. */
export function isWorthKeeping(kernel: LiveKernel): boolean {
  const { meta, count, visits, minority } = kernel;
  // A minority of the replicas may not know of the cells that have run.
  const mayHaveState = count > 0 || minority !== undefined;
  return mayHaveState && meta.language === 'python' && !visits && meta.file !== undefined;
}

/** Clients that have a Jupyter session find a kernel in use by that. */
function isFree(kernel: LiveKernel): boolean {
  const { isOver, isKept, links, claimedUntil, meta, everReady, lostQuorum } = kernel;
  if (isOver || lostQuorum) return false;
  if (isKept) return true;
  const isClaimed = links.size > 0 || claimedUntil > performance.now();
  return everReady && !isClaimed && meta.jupyterSession === '';
}
