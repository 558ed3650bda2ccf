import { backoffMs } from '../../../../core/backoff.ts';
import { NbosError } from '../../../../core/errors.ts';
import type { LogEntry } from '../../../protocol/log/entries.ts';
import { ConditionWaiters } from '../../condition-waiters.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';

export type ProposalOptions = PickDependencies<
  'links' | 'log' | 'limits' | 'isUp' | 'isHeard' | 'isApart'
>;

interface Pending {
  entry: LogEntry;
  /** true if the entry must no longer be sent */
  dropped: boolean;
  /** true once the entry may have reached a host */
  isSent: boolean;
  refused: (error: NbosError) => void;
  committed: () => void;
}

interface Queue {
  /** Log entries that are not committed yet. `#run` is active while this list is not empty. */
  pending: Pending[];
  /** set to retry the pending log entries at once, instead of waiting for the backoff to end */
  isWoken: boolean;
}

/** Errors that retrying, on any agent, cannot fix. */
const FINAL = new Set(['entry-too-large', 'entry-invalid', 'request-invalid']);
const SILENCE = new Set(['link-lost', 'link-timeout']);
const FIRST_BACKOFF_MS = 20;
const MAX_BACKOFF_MS = 500;
const MAX_BATCH = 256;

/**
 * Proposes entries to kernels' Raft logs: in order, one batch at a time per kernel, retrying on
 * other agents until committed. Entries are idempotent, so committing one twice is harmless.
 */
export class LogProposalQueue {
  readonly #options: ProposalOptions;
  readonly #pauses = new ConditionWaiters();
  readonly #queues = new WeakMap<LiveKernel, Queue>();

  constructor(options: ProposalOptions) {
    this.#options = options;
  }

  /**
   * Resolves once the entry is committed. Rejects with a final error, or with `kernel-unknown` if
   * the kernel is shut down. Entries proposed in the same tick are committed as one batch.
   */
  commit(kernel: LiveKernel, entry: LogEntry): Promise<void> {
    const queue = this.#queues.get(kernel) ?? { pending: [], isWoken: false };
    this.#queues.set(kernel, queue);
    if (queue.pending.length === 0) queueMicrotask(() => void this.#run(kernel, queue));
    return new Promise((committed, refused) => {
      queue.pending.push({ entry, dropped: false, isSent: false, refused, committed });
    });
  }

  /** Like `commit`, but does not wait, and logs a failure. */
  propose(kernel: LiveKernel, entry: LogEntry): void {
    this.commit(kernel, entry).catch((error) => {
      const level = kernel.isDeletedOrHandedOver ? 'debug' : 'error';
      this.#options.log[level]({ err: error, kernel: kernel.id }, 'an entry was refused');
    });
  }

  /** Retries pending entries at once, because the kernel's log has become reachable. */
  wake(kernel: LiveKernel): void {
    const queue = this.#queues.get(kernel);
    if (queue !== undefined) queue.isWoken = true;
    this.#pauses.changed();
  }

  /**
   * Drops the uncommitted SUBMIT entries (cell requests) when the kernel gets a new Raft log. The
   * caller proposes them again, in order.
   */
  dropRequests(kernel: LiveKernel): void {
    for (const each of this.#queues.get(kernel)?.pending ?? [])
      if (each.entry.type === 'submit') each.dropped = true;
  }

  /** Stops proposing a START. Returns true if it is certain that no host has got it. */
  dropStart(kernel: LiveKernel, attempt: number): boolean {
    const start = this.#queues
      .get(kernel)
      ?.pending.find(({ entry }) => entry.type === 'start' && entry.attempt === attempt);
    if (start === undefined) return false;
    start.dropped = true;
    return !start.isSent;
  }

  /**
   * Sends the queued log entries in batches until the queue is empty. Never rejects, because a
   * failed entry must not block the entries behind it.
   */
  async #run(kernel: LiveKernel, queue: Queue): Promise<void> {
    let size = MAX_BATCH;
    while (queue.pending.length > 0) {
      const batch = untilSecondStart(queue.pending.slice(0, size));
      const refusal = await this.#send(kernel, queue, batch);
      if (refusal !== undefined && batch.length > 1) {
        // One entry is invalid: send them one by one to find it.
        size = 1;
        continue;
      }
      queue.pending.splice(0, batch.length);
      for (const { committed, refused } of batch)
        if (refusal === undefined) committed();
        else refused(refusal);
    }
  }

  /** Retries until the batch is committed (undefined) or fails for good (the error). */
  async #send(
    kernel: LiveKernel,
    queue: Queue,
    batch: readonly Pending[],
  ): Promise<NbosError | undefined> {
    let isRefused = false;
    for (let attempt = 0; ; attempt++) {
      if (kernel.isDeletedOrHandedOver)
        return new NbosError('kernel-unknown', `kernel ${kernel.id} was shut down`);
      const members = kernel.reachable(this.#options.isUp);
      for (const each of batch) {
        const { entry } = each;
        each.dropped ||=
          entry.type === 'start' && !members.some(({ member }) => member === entry.executor);
      }
      const entries = batch.filter(({ dropped }) => !dropped).map(({ entry }) => entry);
      if (entries.length === 0) return undefined;
      const host = this.#hostFor(kernel, entries, attempt, isRefused);
      if (host !== undefined) {
        for (const each of batch) each.isSent = true;
        try {
          const request = { t: 'propose' as const, kernel: kernel.id, entries };
          await this.#options.links.request(host, request, this.#options.limits.proposeMs);
          return undefined;
        } catch (error) {
          if (error instanceof NbosError && FINAL.has(error.code)) return error;
          const { code } = error as NbosError;
          isRefused = !SILENCE.has(code);
          this.#options.log.debug(
            { kernel: kernel.id, host, code },
            'an entry was not committed, and is proposed again',
          );
        }
      }
      queue.isWoken = false;
      const waitMs = backoffMs(FIRST_BACKOFF_MS, attempt, MAX_BACKOFF_MS);
      await this.#pauses.until(() => queue.isWoken, waitMs);
    }
  }

  /**
   * Chooses the host through which to propose the entries. Successive attempts try the executor,
   * then the Raft leader, then the other replicas. Hosts that miss heartbeats come last.
   *
   * A START goes through its executor, unless that has just answered with an error (`isRefused`).
   * So it never commits for a dead host, and the log proves that the cell is free to run elsewhere.
   */
  #hostFor(
    kernel: LiveKernel,
    entries: readonly LogEntry[],
    attempt: number,
    isRefused: boolean,
  ): string | undefined {
    if (kernel.isRestoreInProgress) return undefined;
    const start = entries.find((entry) => entry.type === 'start');
    const wanted = start === undefined ? kernel.executor : start.executor;
    const { isUp, isHeard, isApart } = this.#options;
    if (start !== undefined) {
      const { host } = kernel.members.get(start.executor)!;
      // A host that is apart would never learn of a START that the others have committed.
      if (!isRefused || isApart(host)) return isHeard(host) ? host : undefined;
    }
    const members = kernel.reachable(isUp);
    if (members.length === 0) return undefined;
    const rank = ({ member, host, position }: ReplicaRecord): number => {
      if (!isHeard(host) || isApart(host)) return 3;
      return member === wanted ? 0 : position?.role === 'leader' ? 1 : 2;
    };
    members.sort((a, b) => rank(a) - rank(b) || a.member - b.member);
    return members[attempt % members.length]!.host;
  }
}

/**
 * The entries before the second START. A batch is sent to one host, and each START must be sent to
 * the host that will run its cell, so that the Raft log never starts a cell on a dead host.
 */
function untilSecondStart(pending: Pending[]): Pending[] {
  const [, second] = pending.filter(({ entry }) => entry.type === 'start');
  return second === undefined ? pending : pending.slice(0, pending.indexOf(second));
}
