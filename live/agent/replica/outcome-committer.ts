import { NbosError } from '../../../core/errors.ts';
import { cellOrJobNoun } from '../../protocol/api/job-types.ts';
import {
  type GuestReplyMetadata,
  isFromGuestClient,
} from '../../protocol/jupyter/guest-client-metadata.ts';
import { decodeUtf8, encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { ownErrorIn, ownErrorMetadata } from '../../protocol/jupyter/own-errors.ts';
import { buildStreamNote, withSenderPrefix } from '../../protocol/jupyter/user-notes.ts';
import type {
  AbortEntry,
  AbortReason,
  Delta,
  EndEntry,
  LogEntry,
  StartEntry,
} from '../../protocol/log/entries.ts';
import type { PeerTransport } from '../interfaces.ts';
import { textOnlyCellMessages } from '../kernel/connection/cell-request.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { CellRunOutcome, UndoCommandResult } from '../supervisor/events.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaLimits } from './options.ts';
import type { OutputForwarder } from './output-forwarder.ts';
import { interruptedCellReply } from './shutdown-interrupt.ts';
import type { StateCommitter } from './state-committer.ts';
import type { TickTimers } from './tick-timers.ts';

export interface OutcomeCommitterDependencies {
  readonly kernel: string;
  readonly group: RaftGroupMember;
  readonly peers: PeerTransport;
  readonly table: ReplicaStateTable;
  readonly changes: StateCommitter;
  readonly outputs: OutputForwarder;
  readonly ticks: TickTimers;
  readonly limits: Pick<ReplicaLimits, 'replyBytes'>;
  readonly log: Logger;
  now(): number;
}

const RETRY_MS = 100;
/**
 * Most times that the other replicas are asked to abort a cell. With one try per agent tick, this
 * lasts long enough for them to elect a leader.
 */
const MAX_ROUNDS = 200;
/** Errors that a retry cannot fix. */
const FINAL: ReadonlySet<string> = new Set(['replica-stopped', 'entry-too-large', 'entry-invalid']);

/**
 * Commits to the log, with retries, the outcome of each cell that was started on this host:
 * finished (END), given back to the scheduler (YIELD) or aborted (ABORT).
 */
export class CellOutcomeCommitter {
  readonly #deps: OutcomeCommitterDependencies;
  #abandoned: StartEntry | undefined;
  /** The cell that was interrupted because the agent stops. */
  #interrupted: StartEntry | undefined;
  #stopped = false;
  #hasToldFull = false;

  constructor(deps: OutcomeCommitterDependencies) {
    this.#deps = deps;
  }

  /**
   * Stops retrying. Unfinished cells are ended later by the reopened replica or by other replicas.
   */
  stop(): void {
    this.#stopped = true;
  }

  /** Makes this cell's reply say that a stop of the agent has interrupted the cell. */
  markInterrupted(start: StartEntry): void {
    this.#interrupted = start;
  }

  /** Commits a cell's outcome to the log. If this replica cannot, asks others to abort the cell. */
  async decide(start: StartEntry, outcome: CellRunOutcome): Promise<void> {
    const { cell, attempt, epoch } = start;
    if (outcome.type === 'abort') return this.#abort(start, outcome.reason, outcome.message);
    try {
      if (outcome.type === 'end') await this.#end(start, outcome);
      else if (outcome.type === 'command') await this.#endCommand(start, outcome.result);
      else await this.#propose(start, { v: 1, ...outcome, cell, attempt, epoch });
    } catch (error) {
      await this.#abort(start, 'executor-died', `The cell's result was refused: ${String(error)}.`);
    }
  }

  /** Aborts a cell that was started on this replica before the replica restarted. */
  abandonOld(): void {
    const { group, table } = this.#deps;
    const start = table.log.running?.start;
    if (start?.executor !== group.member || start === this.#abandoned) return;
    this.#abandoned = start;
    const message =
      cellOrJobNoun(table.log.meta) === 'job'
        ? 'the server was restarted while this job ran'
        : `The kernel's host was restarted while this cell ran. ${table.survivors()}`;
    void this.#abort(start, 'executor-died', message);
  }

  async #end(start: StartEntry, outcome: CellRunOutcome & { type: 'end' }): Promise<void> {
    const { result, prepareMs, cards } = outcome;
    const { group, table, changes, outputs, limits, now } = this.#deps;
    const { reply, helperError, runMs, captureMs } = result;
    const own = result.delta ?? table.unchanged(helperError);
    const from = now();
    const mayPostpone = (): boolean =>
      result.delta !== null && !result.exits && table.isInForce(start);
    const lagging = mayPostpone() ? changes.postpone(own, start.count, runMs) : undefined;
    let whole = { n: 0, delta: lagging ?? own };
    if (lagging === undefined)
      await this.#untilDecided(start, async () => {
        const { n } = changes;
        try {
          whole = { n, delta: await table.keep(changes.complete(own), group.voterHosts) };
          this.#hasToldFull = false;
        } catch (error) {
          const isFull = error instanceof NbosError && error.code === 'disk-full';
          const delta = isFull && mayPostpone() && changes.postponeRefused(own, start.count);
          if (!delta) throw error;
          whole = { n: 0, delta };
          this.#notifyDiskFull(error);
        }
      });
    const { cell, attempt, epoch } = start;
    const entry: EndEntry = {
      v: 1,
      type: 'end',
      cell,
      attempt,
      epoch,
      reply: this.#forGuest(
        this.#interrupted?.attempt === attempt
          ? interruptedCellReply(start.count)
          : replyOf(reply, limits.replyBytes, start.count),
      ),
      lastOutput: outputs.lastOfCell,
      ...whole,
      history: table.historyLimits,
      timings: { prepareMs, runMs, captureMs, saveMs: now() - from, ...(cards && { cards }) },
    };
    // After `exit()`, clear the kernel's state with a RESET entry. The log ignores that entry once
    // a later cell has started, so it never clears newer state.
    const reset: LogEntry[] = result.exits ? [{ v: 1, type: 'reset', epoch: epoch + 1 }] : [];
    await this.#propose(start, entry, ...reset);
  }

  /**
   * Adds the restart count and any undo target to a reply for a guest such as `nbos exec`, and to
   * anybody's undo. A guest needs them to know which of its earlier cells are still in effect.
   */
  #forGuest(reply: EndEntry['reply'], undone?: UndoCommandResult['forGuest']): EndEntry['reply'] {
    const { running, resets } = this.#deps.table.log;
    if (running === undefined || !(undone || isFromGuestClient(running.submit))) return reply;
    const nbos: GuestReplyMetadata = { restarts: resets, ...undone };
    const metadata = JSON.stringify({ ...parseObject(encodeUtf8(reply.metadata)), nbos });
    return { ...reply, metadata };
  }

  /** Says once, under the running cell, that a full disk keeps its changes from being saved. */
  #notifyDiskFull({ message }: NbosError): void {
    if (this.#hasToldFull) return;
    this.#hasToldFull = true;
    const { kernel, table, outputs } = this.#deps;
    const text = `your latest cells are not saved: ${message}. Cells go on, but a crash or a shutdown can lose their changes. Saving resumes when there is room.`;
    outputs.add(
      buildStreamNote('variables', text, encodeUtf8(table.log.running!.submit.header), kernel),
    );
  }

  /**
   * Finishes `%undo`, `%keep` or `%states`. These never reach the kernel's process, so their
   * outputs and reply are made here.
   */
  async #endCommand(start: StartEntry, result: UndoCommandResult): Promise<void> {
    const { kernel, group, table, changes, outputs } = this.#deps;
    const { cell, attempt, epoch, count } = start;
    let delta: Delta = { units: [], dropped: [], ...table.log.condition };
    if (result.delta !== undefined) delta = await table.keep(result.delta, group.voterHosts);
    if (!table.isInForce(start)) return;
    const { messages, reply } = textOnlyCellMessages(
      table.log.running!.submit,
      count,
      kernel,
      result,
    );
    for (const message of messages) outputs.add(message);
    await this.#propose(start, {
      v: 1,
      type: 'end',
      cell,
      attempt,
      epoch,
      reply: this.#forGuest({ content: JSON.stringify(reply), metadata: '{}' }, result.forGuest),
      lastOutput: outputs.lastOfCell,
      // Supersede uncommitted changes to variables, which could commit late and reverse the undo.
      ...(result.delta && { n: changes.n }),
      delta,
      history: table.historyLimits,
      command: result.change,
      timings: { prepareMs: 0, runMs: 0, captureMs: 0, saveMs: 0 },
    });
  }

  async #abort(start: StartEntry, reason: AbortReason, message: string): Promise<void> {
    const { cell, attempt, epoch } = start;
    const entry: AbortEntry = { v: 1, type: 'abort', cell, attempt, epoch, reason, message };
    try {
      await this.#propose(start, entry);
    } catch (error) {
      this.#warn(error, 'a cell could not be aborted here');
      await this.#askOthers(entry);
    }
  }

  #propose(start: StartEntry, ...entries: LogEntry[]): Promise<void> {
    return this.#untilDecided(start, () => this.#deps.group.propose(entries));
  }

  /** Retries `work` until it succeeds, or the log no longer has the cell running under `start`. */
  async #untilDecided(start: StartEntry, work: () => Promise<void>): Promise<void> {
    const { table, group, ticks } = this.#deps;
    while (!this.#stopped && table.isInForce(start)) {
      try {
        group.checkRunning();
        return await work();
      } catch (error) {
        if (this.#stopped) return;
        if (error instanceof NbosError && FINAL.has(error.code)) throw error;
        this.#warn(error, 'tried again');
        await ticks.wait(RETRY_MS);
      }
    }
  }

  /**
   * When the local Raft log has failed, asks the other replicas to abort the cell until one does.
   */
  async #askOthers(entry: AbortEntry): Promise<void> {
    const { kernel, group, peers, ticks } = this.#deps;
    for (let round = 0; round < MAX_ROUNDS; round++) {
      for (const { host } of group.members) {
        if (host === peers.host || this.#stopped) continue;
        const answer = await peers.forward(host, kernel, [entry]).catch(() => undefined);
        if (answer?.ok) return;
      }
      await ticks.wait(0);
    }
  }

  #warn(error: unknown, message: string): void {
    this.#deps.log.warn({ kernel: this.#deps.kernel, err: error }, message);
  }
}

/** Replies are stored in the log, so an oversized one is cut down to its status and error. */
function replyOf(
  { content, metadata }: JupyterMessage,
  maxBytes: number,
  execution_count: number,
): EndEntry['reply'] {
  if (content.length + metadata.length <= maxBytes)
    return { content: decodeUtf8(content), metadata: decodeUtf8(metadata) };
  const head = content.subarray(0, maxBytes);
  const short = (name: string): string | undefined => readField(head, name)?.slice(0, 1_000);
  const [status = 'ok', ename, evalue] = ['status', 'ename', 'evalue'].map(short);
  const error = ename === undefined ? {} : { ename, evalue: evalue ?? '', traceback: [] };
  // Notebooks show a `page` payload under the cell, as they do for `name??`.
  const note = withSenderPrefix(
    `the reply was longer than replyBytes (${maxBytes}); its details were left out.`,
  );
  const page = { source: 'page', data: { 'text/plain': note }, start: 0 };
  const rest = { payload: [page], user_expressions: {} };
  return {
    content: JSON.stringify({ status, execution_count, ...error, ...rest }),
    metadata: ownErrorMetadata(ownErrorIn(decodeUtf8(metadata))),
  };
}
