import type { Logger } from 'pino';
import type { NbosError } from '../../../../core/errors.ts';
import { readField } from '../../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { buildStreamNote, noteKindOf } from '../../../protocol/jupyter/user-notes.ts';
import type { KernelReport } from '../../../protocol/wire/messages.ts';
import type { AgentConnections } from '../agent-connections.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplayEntry } from '../kernels/replay-buffer.ts';
import type { AttachedClient, ClientTransport } from '../kernels/service-interface.ts';
import { withFixedSessionId } from './fixed-session-id.ts';
import { type JupyterExecutionState, statusMessage } from './jupyter-replies.ts';
import { ReplayBudget, type ReplayLimits } from './message-buffer-budget.ts';
import { droppedMessagesNote, messagesMissedBy } from './missed-messages.ts';
import { replayEarlierOutputs } from './redisplay-outputs.ts';

export interface DeliveryOptions extends ReplayLimits {
  links: AgentConnections;
  isUp: (host: string) => boolean;
  log: Logger;
  /** how long to wait for missing outputs after their host has answered a resend request */
  outputWaitMs: number;
  /** Called when code in the kernel calls `nbos.status()`, which the gateway must answer. */
  onStatusAsked: (kernel: LiveKernel, message: JupyterMessage) => void;
}

/**
 * Identifies a kernel output: the replica (`member`) and cell that produced it, its sequence number
 * (`seq`), and that of the replica's previous output (`after`).
 */
export interface OutputPosition {
  member: number;
  seq: number;
  after: number;
  cell: number;
  attempt: number;
}

interface Waiter {
  cell: GatewayCell;
  member: number;
  lastOutput: number;
  done: () => void;
  timer: NodeJS.Timeout | undefined;
}

/** Consecutive outputs of a kernel that have not reached the gateway, although a later one has. */
interface Gap {
  /** number of the first missing output */
  readonly seq: number;
  /** performance.now() of the last resend request */
  asked: number;
  /** performance.now() of the host's first answer to a resend request; Infinity until then */
  answered: number;
}

const SEEN_GAP_MS = 20;
const POSITIONS_KEPT = 1000;
const RESEND_AFTER_MS = 100;
const UNHEARD: ReadonlySet<string> = new Set(['link-lost', 'link-timeout']);

/**
 * Delivers kernels' messages to clients: outputs to all clients, in order and exactly once, replies
 * to the requester, and missed messages to a client that reconnects.
 */
export class MessageDelivery {
  readonly #options: DeliveryOptions;
  readonly #waiters = new Map<LiveKernel, Waiter[]>();
  /** delivered outputs that are not yet acknowledged to their agents */
  readonly #unseen = new Map<LiveKernel, { member: number; upTo: number }>();
  readonly #gaps = new WeakMap<LiveKernel, Gap>();
  /**
   * by kernel: the Raft log index up to which replies were delivered to clients, as last sent to
   * all of the kernel's hosts
   */
  readonly #shared = new WeakMap<LiveKernel, number>();
  readonly #budget: ReplayBudget;
  #flushAt = 0;
  #flushing: NodeJS.Timeout | undefined;

  constructor(options: DeliveryOptions) {
    this.#options = options;
    this.#budget = new ReplayBudget(options);
  }

  /** Releases a deleted kernel's replay buffer. */
  forget({ clients: { replay } }: LiveKernel): void {
    this.#budget.forget(replay);
  }

  close(): void {
    clearTimeout(this.#flushing);
    this.#flush();
    for (const waiters of this.#waiters.values())
      for (const { timer } of waiters) clearTimeout(timer);
    this.#waiters.clear();
  }

  output(kernel: LiveKernel, output: OutputPosition, message: JupyterMessage): void {
    const { member, seq, after, cell } = output;
    // Drop the output of a replica that neither ran the latest cell nor serves the clients, unless
    // a finished cell still waits for this replica's outputs.
    if (member !== kernel.executor && member !== kernel.servingReplica()?.member) {
      const waited = this.#waiters.get(kernel)?.some((waiter) => waiter.member === member);
      if (waited !== true) return;
    }
    const arrival = kernel.clients.streams.arrive(member, seq, after);
    if (arrival === 'known') return;
    if (arrival === 'gap') {
      this.#gap(kernel, output);
      return;
    }
    // An aborted run may continue for a moment. Its output is not shown.
    const isGivenUp = kernel.cellQueue.decided.get(cell)?.decision?.type === 'abort';
    if (!isGivenUp) this.#show(kernel, message, output);
    if (isWatched(kernel)) this.#saw(kernel, member);
    this.#wake(kernel, member);
  }

  #show(
    kernel: LiveKernel,
    message: JupyterMessage,
    { member, seq, cell, attempt }: OutputPosition,
  ): void {
    const started = kernel.cells.get(cell);
    // The agent sends notes while it prepares a cell. Any other message comes from the cell's code.
    if (started?.isPreparing && started.attempt === attempt && noteKindOf(message) === undefined)
      started.isPreparing = false;
    const isKnown = seq <= (kernel.clients.seenBefore.get(member) ?? -1);
    const type = readField(message.header, 'msg_type');
    if (type === 'execute_input') {
      if (started?.inputShown === true) return;
      if (started !== undefined) started.inputShown = true;
    }
    if (type === 'nbos_notebook') {
      if (!isKnown) this.#options.onStatusAsked(kernel, message);
      return;
    }
    const isOfOthers = type === 'status' && cell === -1;
    // Hide the status messages caused by the gateway's own kernel_info_request to a new process.
    // They may arrive while the first cell is running.
    if (isOfOthers && kernel.running && readField(message.parent, 'session') === kernel.id) return;
    const isAsked = type === 'nbos_output';
    for (const each of isAsked ? replayEarlierOutputs(kernel, message, cell) : [message])
      this.broadcast(kernel, each, cell, isKnown);
    // Clients take the `idle` status of any request for the kernel's state. If a cell is running or
    // has shown its wait notice, send `busy` again after it.
    const isBusy = kernel.running !== undefined || kernel.cells.values().next().value?.noticed;
    if (isOfOthers && isBusy && readField(message.content, 'execution_state') === 'idle')
      for (const link of kernel.clients.links) sayState(kernel, link);
  }

  /** Asks the agent to resend the outputs missing before this one, and skips them on timeout. */
  #gap(kernel: LiveKernel, { member, seq, cell }: OutputPosition): void {
    const from = kernel.clients.streams.expected(member)!;
    const now = performance.now();
    let gap = this.#gaps.get(kernel);
    if (gap === undefined || gap.seq !== from) {
      gap = { seq: from, asked: Number.NEGATIVE_INFINITY, answered: Number.POSITIVE_INFINITY };
      this.#gaps.set(kernel, gap);
    }
    if (now - gap.answered > this.#options.outputWaitMs) {
      this.#options.log.warn({ kernel: kernel.id, from, seq }, 'outputs are lost');
      const known = kernel.cells.get(cell);
      if (known !== undefined) this.#sayLost(kernel, known, seq - from);
      kernel.clients.streams.expect(member, seq);
      this.#gaps.delete(kernel);
    }
    if (now - gap.asked < RESEND_AFTER_MS) return;
    gap.asked = now;
    const asked = gap;
    this.resend(kernel, member, kernel.clients.streams.expected(member)!, () => {
      asked.answered = Math.min(asked.answered, performance.now());
    });
  }

  /**
   * Asks the host of a replica to send its outputs again. Calls `answered` after its answer, and
   * `failed` when the host could not be reached.
   */
  resend(
    kernel: LiveKernel,
    member: number,
    from: number,
    answered: () => void = () => undefined,
    failed: () => void = () => undefined,
  ): void {
    const host = kernel.members.get(member)?.host;
    if (host === undefined) {
      failed();
      return;
    }
    const { links, log } = this.#options;
    const asked = links.request(host, { t: 'resend-outputs', kernel: kernel.id, from });
    asked.then(answered, (error: NbosError) => {
      log.debug({ err: error, kernel: kernel.id }, 'a host did not send outputs again');
      // Any other error is an answer: the host does not have the outputs.
      if (UNHEARD.has(error.code)) failed();
      else answered();
    });
  }

  /**
   * Tells the host of a new replica, or a restarted agent, up to which Raft log index clients have
   * their replies, so that the next gateway does not send those replies again.
   */
  sendReplied({ id, clients: { toldReplied: replied } }: LiveKernel, host: string): void {
    if (replied > 0)
      this.#options.links.notify(host, { t: 'outputs-seen', kernel: id, upTo: -1, replied });
  }

  /** Requests the outputs that the previous gateway's clients may have missed. */
  takeOver(kernel: LiveKernel, reports: readonly KernelReport[], replied?: number): void {
    if (replied !== undefined) kernel.mutable.clients.toldReplied = replied;
    for (const report of reports) {
      const { first, seen } = report.outputs;
      kernel.mutable.clients.seenBefore.set(report.member, seen);
      kernel.clients.streams.expect(report.member, Math.max(first, seen + 1));
    }
    const executor = kernel.members.get(kernel.executor);
    const own = reports.find(({ member }) => member === kernel.executor);
    if (own === undefined || executor === undefined) return;
    const { first, next, seen } = own.outputs;
    kernel.clients.streams.last = next - 1;
    // A reloaded page needs all output of the running cell, not only the undelivered part.
    const runs = own.open.some(({ attempt }) => attempt > 0);
    const from = runs ? first : Math.max(first, seen + 1);
    kernel.clients.streams.expect(executor.member, from);
    if (next > from) this.resend(kernel, executor.member, from);
  }

  /** Asks a reconnected agent for the outputs and the prompt that it could not send meanwhile. */
  catchUp(kernel: LiveKernel, host: string, { member, outputs }: KernelReport): void {
    if (kernel.clients.toldReplied > (outputs.replied ?? 0)) this.sendReplied(kernel, host);
    if (member !== kernel.executor) return;
    const { streams } = kernel.clients;
    const missed = Math.max(outputs.first, outputs.seen + 1, streams.first(member));
    const from = streams.expected(member) ?? missed;
    streams.expect(member, from);
    if (outputs.next > from || kernel.running !== undefined) this.resend(kernel, member, from);
  }

  /** Sends a message to all clients on iopub, and buffers it for replay. */
  broadcast(kernel: LiveKernel, message: JupyterMessage, cell = -1, known = false): void {
    const entry = this.#budget.add(kernel.clients.replay, {
      channel: 'iopub',
      message,
      cell,
      known,
      to: '',
    });
    for (const link of kernel.clients.links) this.#give(kernel, link, entry);
  }

  status(kernel: LiveKernel, state: JupyterExecutionState, parent?: Uint8Array, cell = -1): void {
    this.broadcast(kernel, statusMessage(kernel.id, state, parent), cell);
  }

  /** Sends the `idle` that clients expect after a request that the gateway answered itself. */
  idle(kernel: LiveKernel, link: AttachedClient, parent: Uint8Array): void {
    link.client.send('iopub', statusMessage(kernel.id, 'idle', parent));
    sayState(kernel, link);
  }

  /**
   * Sends a reply to the connection that asked, or else to its session's new connection. Failing
   * that, a cell's reply goes to all clients, since one may be the reloaded page. The reply is also
   * buffered for replay to the asker.
   */
  answer(
    kernel: LiveKernel,
    asker: { link: AttachedClient | undefined; session: string },
    channel: Channel,
    message: JupyterMessage,
    cell = -1,
  ): void {
    const { link, session } = asker;
    const entry = this.#budget.add(kernel.clients.replay, {
      channel,
      message,
      cell,
      known: false,
      to: session,
    });
    if (link?.open === true) {
      this.#give(kernel, link, entry);
      return;
    }
    const same = [...kernel.clients.links].find(
      (each) => session !== '' && each.session === session,
    );
    if (same !== undefined) this.#give(kernel, same, entry);
    else if (cell !== -1) for (const each of kernel.clients.links) this.#give(kernel, each, entry);
  }

  #give(kernel: LiveKernel, link: AttachedClient, entry: ReplayEntry): void {
    if (!link.open || (entry.known && link.isTakenOver)) return;
    if (link.client.send(entry.channel, entry.message)) link.position = entry.index;
    else this.detach(kernel, link);
  }

  attach(kernel: LiveKernel, connection: ClientTransport): AttachedClient {
    const client = withFixedSessionId(kernel, connection);
    const { session } = client;
    for (const other of [...kernel.clients.links]) {
      if (session === '' || other.session !== session) continue;
      other.client.close(1001, 'replaced by another connection of the same client');
      this.detach(kernel, other);
    }
    const { positions, replay } = kernel.mutable.clients;
    const returns = connection.reconnects || kernel.meta.followers?.includes(session);
    if (returns && session !== '' && !positions.has(session)) positions.set(session, -1);
    const isTakenOver = positions.get(session) === -1;
    const link: AttachedClient = {
      client,
      session,
      isTakenOver,
      open: true,
      position: replay.next - 1,
    };
    const missed = messagesMissedBy(kernel, connection).filter(
      ({ channel }) => channel !== 'stdin',
    );
    kernel.mutable.clients.links.add(link);
    for (const cell of kernel.cells.values())
      if (cell.submit.session === session && cell.link?.open !== true) cell.link = link;
    const { state } = kernel;
    if (state !== 'idle') {
      const parent = kernel.running && requestHeaderOf(kernel.running);
      client.send('iopub', statusMessage(kernel.id, state, parent));
    }
    const dropped = droppedMessagesNote(kernel, session);
    if (dropped !== undefined) client.send('iopub', dropped);
    for (const entry of missed) if (!this.#replayed(kernel, link, entry)) return link;
    if (kernel.routing.pendingInput !== undefined)
      client.send('stdin', kernel.routing.pendingInput);
    this.replied(kernel, kernel.executor);
    return link;
  }

  #replayed(kernel: LiveKernel, link: AttachedClient, entry: ReplayEntry): boolean {
    if (link.client.send(entry.channel, entry.message)) return true;
    this.detach(kernel, link);
    return false;
  }

  /** Disconnects a client. If it reconnects, it gets the replay entries after `received`. */
  detach(kernel: LiveKernel, link: AttachedClient, received = link.position): void {
    if (!link.open) return;
    link.open = false;
    kernel.mutable.clients.links.delete(link);
    if (link.session === '') return;
    kernel.mutable.clients.positions.delete(link.session);
    kernel.mutable.clients.positions.set(link.session, received);
    if (kernel.clients.positions.size <= POSITIONS_KEPT) return;
    kernel.mutable.clients.positions.delete(kernel.clients.positions.keys().next().value!);
  }

  /** Tells the clients that the kernel was shut down, and forgets them. */
  dismiss(kernel: LiveKernel): void {
    this.status(kernel, 'dead');
    for (const link of [...kernel.clients.links]) this.detach(kernel, link);
    kernel.mutable.clients.positions.clear();
  }

  /** Calls back once all outputs of the cell are delivered, or cannot come any more. */
  afterOutputs(kernel: LiveKernel, cell: GatewayCell, lastOutput: number, done: () => void): void {
    const { executor: member } = cell;
    kernel.clients.streams.last = Math.max(kernel.clients.streams.last, lastOutput);
    const waiter: Waiter = { cell, member, lastOutput, done, timer: undefined };
    if (this.#has(kernel, waiter) || !this.#mayCome(kernel, waiter)) {
      this.#end(kernel, waiter);
      return;
    }
    const waiters = this.#waiters.getOrInsert(kernel, []);
    waiters.push(waiter);
    // Missing outputs usually arrive just after the cell's end, so delay the resend request.
    waiter.timer = setTimeout(() => this.#ask(kernel, waiter), RESEND_AFTER_MS);
  }

  /**
   * Requests a resend. Retries while the host is unreachable, and times out once it has answered.
   */
  #ask(kernel: LiveKernel, waiter: Waiter): void {
    if (!this.#mayCome(kernel, waiter)) {
      this.#release(kernel, waiter);
      return;
    }
    const later = (ms: number, act: () => void) => () => {
      if (this.#waiters.get(kernel)?.includes(waiter) === true) waiter.timer = setTimeout(act, ms);
    };
    const { member, cell } = waiter;
    this.resend(
      kernel,
      member,
      kernel.clients.streams.expected(member) ?? cell.firstOutput,
      later(this.#options.outputWaitMs, () => this.#release(kernel, waiter)),
      later(RESEND_AFTER_MS, () => this.#ask(kernel, waiter)),
    );
  }

  #has(kernel: LiveKernel, { member, lastOutput }: Waiter): boolean {
    return lastOutput < (kernel.clients.streams.expected(member) ?? 0);
  }

  #mayCome(kernel: LiveKernel, { member }: Waiter): boolean {
    return kernel.reachable(this.#options.isUp).some((each) => each.member === member);
  }

  #wake(kernel: LiveKernel, member: number): void {
    const waiters = this.#waiters.get(kernel);
    if (waiters === undefined) return;
    for (const waiter of [...waiters])
      if (waiter.member === member && this.#has(kernel, waiter)) this.#release(kernel, waiter);
  }

  /** Stops waiting for outputs from a lost host. */
  hostLost(kernel: LiveKernel, member: number): void {
    for (const waiter of [...(this.#waiters.get(kernel) ?? [])])
      if (waiter.member === member) this.#release(kernel, waiter);
  }

  #release(kernel: LiveKernel, waiter: Waiter): void {
    clearTimeout(waiter.timer);
    const waiters = this.#waiters.get(kernel);
    const at = waiters?.indexOf(waiter) ?? -1;
    if (waiters === undefined || at === -1) return;
    waiters.splice(at, 1);
    if (waiters.length === 0) this.#waiters.delete(kernel);
    this.#end(kernel, waiter);
  }

  /** Ends the wait, with a note under the cell if outputs are missing. */
  #end(kernel: LiveKernel, waiter: Waiter): void {
    const { cell, member, lastOutput, done } = waiter;
    if (!this.#has(kernel, waiter)) {
      const count = lastOutput + 1 - (kernel.clients.streams.expected(member) ?? cell.firstOutput);
      this.#options.log.warn({ kernel: kernel.id, cell: cell.cell, count }, 'outputs are missing');
      this.#sayLost(kernel, cell, count);
      if (kernel.clients.streams.expected(member) !== undefined)
        kernel.clients.streams.expect(member, lastOutput + 1);
    }
    done();
  }

  #sayLost(kernel: LiveKernel, cell: GatewayCell, count: number): void {
    const text = `${count} messages of output were lost here.`;
    this.broadcast(
      kernel,
      buildStreamNote('output-lost', text, requestHeaderOf(cell), kernel.id),
      cell.cell,
    );
  }

  /** Schedules a batched acknowledgement to the agent that clients have this replica's outputs. */
  #saw(kernel: LiveKernel, member: number): void {
    const next = kernel.clients.streams.expected(member);
    if (next === undefined) return;
    // Record the last delivered output now. By the time the acknowledgement is sent, clients may
    // have left, and outputs that nobody has received may have arrived.
    this.#unseen.set(kernel, { member, upTo: next - 1 });
    if (this.#flushing !== undefined) return;
    const wait = Math.max(0, this.#flushAt + SEEN_GAP_MS - performance.now());
    this.#flushing = setTimeout(() => this.#flush(), wait);
  }

  /** Acknowledges that a cell's reply was delivered, even if the cell had no outputs. */
  replied(kernel: LiveKernel, member: number): void {
    if (!isWatched(kernel)) return;
    kernel.mutable.clients.toldReplied = Math.max(kernel.clients.toldReplied, repliedUpTo(kernel));
    this.#saw(kernel, member);
  }

  #flush(): void {
    this.#flushing = undefined;
    this.#flushAt = performance.now();
    for (const [kernel, { member, upTo }] of this.#unseen) {
      const { id } = kernel;
      const { toldReplied: replied } = kernel.clients;
      const isNew = replied > (this.#shared.get(kernel) ?? 0);
      this.#shared.set(kernel, replied);
      const seen = { t: 'outputs-seen' as const, kernel: id, replied };
      // Tell the other replicas' hosts too which replies were delivered. Otherwise the next gateway
      // would repeat those replies if the host that ran the cells is lost.
      for (const each of kernel.members.values())
        if (each.member === member) this.#options.links.notify(each.host, { ...seen, upTo });
        else if (isNew) this.#options.links.notify(each.host, { ...seen, upTo: -1 });
    }
    this.#unseen.clear();
  }
}

/** The Raft log index up to which all replies were sent; 0 if that is not known. */
function repliedUpTo({ cellQueue: line }: LiveKernel): number {
  // Cells that an earlier gateway submitted may still await their replies.
  if (line.unknown.size + line.dropped.length > 0) return 0;
  let until = line.appliedIndex;
  for (const { decidedAt } of line.cells.values())
    if (decidedAt > 0) until = Math.min(until, decidedAt - 1);
  return until;
}

/** Repeats the kernel's state, because clients treat the `idle` of any request as that state. */
function sayState({ id, state, cells }: LiveKernel, { client }: AttachedClient): void {
  const [first] = cells.values();
  if (state !== 'idle')
    client.send('iopub', statusMessage(id, state, first && requestHeaderOf(first)));
}

/** Whether the kernel has a connected client that is responsive. */
function isWatched({ clients: { links } }: LiveKernel): boolean {
  for (const { client } of links) if (!client.isAway) return true;
  return false;
}
