import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { streamNote } from '../../jupyter/headers.ts';
import { lagOf } from '../../log/delta.ts';
import type { SaveAnswer } from '../../wire/messages.ts';
import type { Delivery } from '../delivery/delivery.ts';
import { type Cell, headerOf } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { Member } from '../kernels/life.ts';
import { startRequest } from '../kernels/wake-request.ts';
import type { Uses } from '../shared.ts';

export interface SavedFirstOptions extends Uses<'links' | 'log' | 'limits' | 'waiters'> {
  delivery: Delivery;
  isLost: (host: string) => boolean;
}

const AGAIN_MS = 250;
/**
 * A host that began the kernel for a gateway before this one, and was not waited for, has the
 * store: the kernel's own host takes it back.
 */
const OUTDONE = 'replica-stopped';
/** What may be over in a moment. */
const PASSING: ReadonlySet<string> = new Set([
  'store-unreachable',
  'store-denied',
  'link-lost',
  'link-timeout',
  'not-leader',
  OUTDONE,
]);

/**
 * A kernel without a process of its own goes on elsewhere with what the store has: what a cell did
 * is brought there before its GPUs are free and its reply leaves.
 */
export class SavedFirst {
  readonly #options: SavedFirstOptions;

  constructor(options: SavedFirstOptions) {
    this.#options = options;
  }

  /** Calls back once what the cell did is in the store, or its user was told that it is not. */
  hold(kernel: LiveKernel, cell: Cell, done: () => void): void {
    const member = kernel.members.get(cell.executor);
    // It has gone on from the store since.
    if (member === undefined) done();
    else
      this.save(kernel, member)
        .catch((error) => this.#sayUnsaved(kernel, cell, member, error as NbosError))
        .then(done)
        .catch((error) => this.#options.log.error({ err: error, kernel: kernel.id }, 'no reply'));
  }

  /**
   * Resolves once all that the member's log holds now is in the store. Rejects as the store or the
   * host says, when that does not change for a while.
   */
  save(kernel: LiveKernel, member: Member): Promise<SaveAnswer | undefined> {
    const { waiters, isLost } = this.#options;
    const over = new AbortController();
    const lost = waiters.until(() => member.givenUp || isLost(member.host), undefined, over.signal);
    const unknown = lost.then(() => {
      throw new NbosError('link-lost', `host ${member.host} was lost`);
    });
    return Promise.race([this.#ask(kernel, member, over.signal), unknown]).finally(() =>
      over.abort(),
    );
  }

  /**
   * An executor that keeps cards may have changes that its log lacks. Resolves when it has saved
   * them, or has failed to; undefined when `leaving` is no such member.
   */
  flush(kernel: LiveKernel, leaving: number | undefined): Promise<unknown> | undefined {
    const { links, limits, log, isLost } = this.#options;
    const { host, position, member } = kernel.members.get(kernel.executor) ?? {};
    if (host === undefined || member !== leaving || isLost(host)) return undefined;
    if (position?.kept === undefined && lagOf(kernel) === '') return undefined;
    return links
      .request(host, { t: 'flush-replica', kernel: kernel.id, member: member! }, limits.restoreMs)
      .catch((error) => log.warn({ err: error, kernel: kernel.id }, 'a kernel moves unsaved'));
  }

  async #ask(kernel: LiveKernel, member: Member, over: AbortSignal) {
    const { links, limits } = this.#options;
    const { appliedIndex } = kernel;
    const until = performance.now() + limits.saveMs;
    const request = { t: 'save-replica' as const, kernel: kernel.id, member: member.member };
    for (; ; await sleep(AGAIN_MS, undefined, { signal: over }))
      try {
        const answer = await links.request(member.host, request, limits.restoreMs);
        kernel.savedIndex = Math.max(kernel.savedIndex, appliedIndex);
        return answer as SaveAnswer | undefined;
      } catch (error) {
        const { code } = error as NbosError;
        if (over.aborted || kernel.isOver || !PASSING.has(code) || performance.now() > until)
          throw error;
        if (code === OUTDONE)
          await links.request(member.host, startRequest(kernel, member), limits.restoreMs);
      }
  }

  #sayUnsaved(kernel: LiveKernel, cell: Cell, { host }: Member, error: NbosError): void {
    const { code, message } = error;
    this.#options.log.warn({ err: error, kernel: kernel.id, host }, 'a cell was not saved');
    if (kernel.cells.get(cell.cell) !== cell) return;
    const text =
      `NotebookOS: what this cell did to variables is on ${host} only, and lost with it: ` +
      `the store did not take it (${code}: ${message}).\n`;
    this.#options.delivery.broadcast(
      kernel,
      streamNote(text, headerOf(cell), kernel.id),
      cell.cell,
    );
  }
}
