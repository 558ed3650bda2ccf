import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../../core/errors.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import {
  unsavedCellsText,
  withoutLeftovers,
} from '../../../protocol/log/reasons-to-keep-process.ts';
import type { GatewayRequest, SaveCheckAnswer } from '../../../protocol/wire/messages.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import { replicaStartRequest } from '../kernels/replica-start-request.ts';

export interface SaveBeforeMoveOptions
  extends PickDependencies<'links' | 'log' | 'limits' | 'waiters' | 'notifyLifecycle'> {
  delivery: MessageDelivery;
  isLost: (host: string) => boolean;
}

type FlushRequest = Extract<GatewayRequest, { t: 'flush-replica' }>;

const AGAIN_MS = 250;
/**
 * The error code of a save when another host has claimed the kernel in the store, by finishing a
 * start that an earlier gateway had requested. Restarting the kernel's own replica takes the claim
 * back.
 */
const OUTDONE = 'replica-stopped';
/** Transient errors, which are retried. */
const PASSING: ReadonlySet<string> = new Set([
  'store-unreachable',
  'store-denied',
  'link-lost',
  'link-timeout',
  'not-leader',
  OUTDONE,
]);

/**
 * Saves a kernel's state before it leaves a host. A kernel that gets a new process for each cell
 * continues from its copy in the store, so a cell's changes are saved there before its GPUs are
 * freed and its reply is sent.
 */
export class SaveBeforeMove {
  readonly #options: SaveBeforeMoveOptions;

  constructor(options: SaveBeforeMoveOptions) {
    this.#options = options;
  }

  /** Calls `done` once the cell's changes are in the store, or the user was told of the failure. */
  hold(kernel: LiveKernel, cell: GatewayCell, done: () => void): void {
    const member = kernel.members.get(cell.executor);
    // The replica is gone: the kernel has since been restored from the store.
    if (member === undefined) done();
    else
      this.save(kernel, member)
        .catch((error) => this.#sayUnsaved(kernel, cell, member, error as NbosError))
        .then(done)
        .catch((error) =>
          this.#options.log.error(
            { err: error, kernel: kernel.id },
            'a cell was not answered after its save',
          ),
        );
  }

  /**
   * Resolves once the member's log, as of now, is in the store. Retries transient errors for
   * `saveMs`, then rejects with the store's or the host's error.
   */
  save(kernel: LiveKernel, member: ReplicaRecord): Promise<SaveCheckAnswer | undefined> {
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
   * Asks the replica that ran the latest cell to write its pending variable changes to the Raft log
   * and verify them. Resolves when it has done so, has failed or is lost. Returns undefined if
   * `leaving` is not that replica's Raft member id, or there is nothing to wait for.
   * With `releasesLeftovers`, those no longer keep the process.
   */
  flush(
    kernel: LiveKernel,
    leaving: number | undefined,
    releasesLeftovers = false,
  ): Promise<unknown> | undefined {
    const { log, waiters, isLost, notifyLifecycle } = this.#options;
    const last = kernel.members.get(kernel.executor);
    if (last === undefined || last.member !== leaving) return undefined;
    const { host, position, member } = last;
    // A host that is awaited for another kernel's cell is not lost yet.
    const isAway = (): boolean => last.givenUp || isLost(host);
    if (isAway()) return undefined;
    const isLogged = position?.kept === undefined && unsavedCellsText(kernel.report) === '';
    const hasLeftovers = releasesLeftovers && withoutLeftovers(kernel.report) !== kernel.report;
    const hasNothing = (): boolean =>
      isLogged && kernel.replicaWithOriginals === undefined && !(hasLeftovers && last.ready);
    if (hasNothing()) return undefined;
    const request = { t: 'flush-replica' as const, kernel: kernel.id, member, releasesLeftovers };
    const over = new AbortController();
    const flushed = this.#askToFlush(host, request, over.signal)
      .then((answer) => notifyLifecycle(kernel, { kind: 'verified', member, answer }))
      .catch((err) => {
        if (!over.signal.aborted) log.warn({ err, kernel: kernel.id }, 'a kernel was not flushed');
      });
    const gone = waiters.until(() => isAway() || hasNothing(), undefined, over.signal);
    return Promise.race([flushed, gone]).finally(() => over.abort());
  }

  /** Retries on `link-lost`: within seconds the host is either back or declared lost. */
  async #askToFlush(host: string, request: FlushRequest, over: AbortSignal) {
    const { links, limits } = this.#options;
    const until = performance.now() + limits.restoreMs;
    for (; ; await sleep(AGAIN_MS, undefined, { signal: over }))
      try {
        return await links.request(host, request, limits.lastSaveMs);
      } catch (error) {
        if ((error as NbosError).code !== 'link-lost' || performance.now() > until) throw error;
      }
  }

  async #ask(kernel: LiveKernel, member: ReplicaRecord, over: AbortSignal) {
    const { links, limits } = this.#options;
    const { appliedIndex } = kernel.cellQueue;
    const until = performance.now() + limits.saveMs;
    const request = { t: 'save-replica' as const, kernel: kernel.id, member: member.member };
    for (; ; await sleep(AGAIN_MS, undefined, { signal: over }))
      try {
        const answer = await links.request(member.host, request, limits.restoreMs);
        kernel.mutable.cellQueue.savedIndex = Math.max(kernel.cellQueue.savedIndex, appliedIndex);
        return answer;
      } catch (error) {
        const { code } = error as NbosError;
        if (
          over.aborted ||
          kernel.isDeletedOrHandedOver ||
          !PASSING.has(code) ||
          performance.now() > until
        )
          throw error;
        if (code === OUTDONE)
          await links.request(member.host, replicaStartRequest(kernel, member), limits.restoreMs);
      }
  }

  #sayUnsaved(
    kernel: LiveKernel,
    cell: GatewayCell,
    { host }: ReplicaRecord,
    error: NbosError,
  ): void {
    const { code, message } = error;
    this.#options.log.warn({ err: error, kernel: kernel.id, host }, 'a cell was not saved');
    if (kernel.cells.get(cell.cell) !== cell) return;
    const text =
      `what this cell did to variables is on ${host} only, and lost with it: ` +
      `the store did not take it (${code}: ${message}).`;
    this.#options.delivery.broadcast(
      kernel,
      buildStreamNote('variables', text, requestHeaderOf(cell), kernel.id),
      cell.cell,
    );
  }
}
