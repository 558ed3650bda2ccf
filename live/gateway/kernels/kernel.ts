import type { JupyterMessage } from '../../jupyter/message.ts';
import { heldBy } from '../../log/delta.ts';
import type { KernelMeta, Unreplicated } from '../../log/entries.ts';
import type { KernelReport } from '../../wire/messages.ts';
import { type Cell, isUnstarted, type Line } from './cell.ts';
import { Life, type Member } from './life.ts';
import { OutputStreams } from './output-streams.ts';
import { ReplayBuffer } from './replay-buffer.ts';
import type { ClientLink } from './service.ts';

/** What the gateway keeps of one kernel. Plain data; the parts beside this file change it. */

/** How many decided cells are remembered by kernel. */
export const DECIDED_KEPT = 64;
/** … unless their requests are longer than this together. */
export const DECIDED_BYTES = 4 * 2 ** 20;

export class LiveKernel implements Line {
  readonly life: Life;
  meta: KernelMeta;
  readonly id: string;
  readonly session: number;
  readonly members = new Map<number, Member>();
  nextMember = 1;
  /** its group exists */
  created = false;
  /** nothing of it is to be kept, on hosts or in the store */
  isDeleted = false;
  /** this gateway exits, and leaves the kernel as it is to the next one */
  isHandedOver = false;
  /** up to this index its log is in the store for sure */
  savedIndex = 0;
  /** index of its last RESET, 0 for none */
  resetAt = 0;
  /** A replica has been ready at least once, or there is none to start before the first cell. */
  everReady: boolean;
  failedStarts = 0;
  lastFailure = '';
  /** why the site lets no process of it start now, '' when it does */
  refusal = '';
  /** told under its first cell; '' for nothing */
  notice = '';

  /** open cells, oldest first */
  readonly cells = new Map<number, Cell>();
  /** open and decided cells by session and msg_id */
  readonly known = new Map<string, Cell>();
  /** answered cells, oldest first */
  readonly decided = new Map<number, Cell>();
  running: Cell | undefined;
  /** core has chosen its executor; its START waits for the decision on the running cell */
  deferred: Cell | undefined;
  nextCell = 0;
  nextAttempt = 1;
  count = 0;
  epoch = 0;
  /** member of the last START, 0 before the first */
  executor = 0;
  /** member that got the last message of a client, 0 before the first */
  addressed = 0;
  appliedIndex = 0;
  /** highest index that any member told of */
  heardIndex = 0;
  /** its log holds something that is not known here */
  needsReport = false;
  /** cells in the log that are asked for, since a gateway before this one proposed them */
  readonly unknown = new Set<number>();
  /** requests that the log had before, until it is known what became of them */
  readonly dropped: Cell[] = [];
  /** what agents were told of replies that have left, by index */
  toldReplied = 0;
  executed = 0;

  /** by member: outputs up to this one were with the clients of a gateway before this one */
  readonly seenBefore = new Map<number, number>();

  readonly links = new Set<ClientLink>();
  /** where clients that left were, by session */
  readonly positions = new Map<string, number>();
  readonly replay = new ReplayBuffer();
  readonly streams = new OutputStreams();
  /** who asked what on shell and control, by msg_id */
  readonly asked = new Map<string, { link: ClientLink; channel: 'shell' | 'control' }>();
  /** messages for its process from before there is one */
  readonly held: { channel: 'shell' | 'control' | 'stdin'; message: JupyterMessage }[] = [];
  pendingInput: JupyterMessage | undefined;
  /** content of the last kernel_info_reply */
  info: JupyterMessage | undefined;

  /** performance.now() until which the client that asked for the kernel is expected */
  claimedUntil = 0;
  lastActivityMs: number;
  /** when a client was last seen connected, ms since the epoch */
  lastOpenMs = 0;
  unreplicated: readonly Unreplicated[] = [];
  pinned: readonly string[] = [];
  stateBytes = 0;
  savedMs = 0;
  /** A replica said that nothing commits after `index`. `hasLeader`: a leader was heard since. */
  stall: { readonly index: number; hasLeader: boolean } | undefined;
  /** its next cell says so to whoever watches */
  hasSlept = false;
  /** by host: what it was taken over from while fewer than a majority had told of it */
  minority: Map<string, KernelReport> | undefined;

  constructor(meta: KernelMeta, session: number, life = new Life()) {
    this.life = life;
    this.meta = meta;
    this.id = meta.kernel;
    this.session = session;
    this.lastActivityMs = meta.createdAt;
    this.everReady = this.visits;
  }

  /** It has a process for its cells only. */
  get visits(): boolean {
    return this.meta.visits === true;
  }

  /** Its log is being begun on another host: nothing goes into the old one meanwhile. */
  get moving(): boolean {
    return this.life.log.is === 'restoring';
  }

  /** Members whose logs take entries: now, or once their silent host is heard again. */
  reachable(isUp: (host: string) => boolean): Member[] {
    return [...this.members.values()].filter(
      ({ joined, givenUp, host }) => joined && !givenUp && isUp(host),
    );
  }

  /** It is in the store only. */
  get isForgotten(): boolean {
    return this.life.log.is === 'archived';
  }

  /** No host has its log, so it goes on with what the store has. */
  get restoring(): boolean {
    return this.life.log.is !== 'on-hosts' && this.life.log.is !== 'archiving';
  }

  get restarting(): boolean {
    return this.life.restart !== undefined;
  }

  /** This gateway does nothing more for it. */
  get isOver(): boolean {
    return this.isDeleted || this.isHandedOver;
  }

  /** Its replicas cannot commit, by their own word, or too few of them have reported. */
  get lostQuorum(): boolean {
    if (this.minority !== undefined) return true;
    if (this.stall?.index !== this.appliedIndex) return false;
    return !this.stall.hasLeader || this.cells.size > 0;
  }

  /** Agents notice a lost majority only when they are asked, and nobody asks an idle kernel. */
  lacksMajority(isUp: (host: string) => boolean): boolean {
    const voters = [...this.members.values()].filter(({ joined }) => joined);
    const away = voters.filter(({ host }) => !isUp(host)).length;
    const needsThem = !this.visits && !this.restoring && !this.isKept;
    return this.lostQuorum || (needsThem && away > 0 && away * 2 >= voters.length);
  }

  /** A majority of the log's first members exists. Before that, a lost gateway would strand it. */
  get isFounded(): boolean {
    const voters = [...this.members.values()].filter(({ joined }) => joined);
    return voters.filter(({ founders }) => founders !== undefined).length * 2 < voters.length;
  }

  hasLog(isUp: (host: string) => boolean): boolean {
    return !this.moving && this.reachable(isUp).length > 0;
  }

  memberOfContainer(container: number): Member | undefined {
    for (const member of this.members.values()) if (member.container === container) return member;
    return undefined;
  }

  /**
   * The replica that clients' messages go to: the executor, else the one that got the last message,
   * else the first that is ready. A replica that has not joined the log has no variables yet.
   */
  front(): Member | undefined {
    const executor = this.members.get(this.executor);
    if (executor?.ready === true) return executor;
    const addressed = this.members.get(this.addressed);
    if (addressed?.ready === true) return addressed;
    for (const member of this.members.values()) if (member.ready && member.joined) return member;
    return undefined;
  }

  /** It was shut down, and waits for its notebook to be opened again: clients do not see it. */
  get isKept(): boolean {
    return (this.meta.removedAt ?? 0) > 0;
  }

  /** Somebody waits for its process. */
  get isNeeded(): boolean {
    return this.cells.size > 0 || this.held.length > 0 || this.restarting;
  }

  /** It has no process anywhere until it is needed. */
  get isAsleep(): boolean {
    // A replica on a lost host was never told to rest.
    const members = [...this.members.values()].filter(
      (each) => each.rest.isCold || each.container !== -1,
    );
    const isCold = members.length > 0 && members.every((each) => each.rest.isCold);
    return (this.isForgotten || isCold) && !this.isNeeded;
  }

  /** The last changes of the executor's process may still be on their way into the log. */
  get isFallingAsleep(): boolean {
    return this.members.get(this.executor)?.rest.endingSince !== undefined;
  }

  /** What would be lost with its processes, as far as they have told; '' for nothing. */
  get holds(): string {
    return heldBy(this);
  }

  /** Clients have all replies that have left: moves `toldReplied` on. */
  noteReplied(): void {
    // Cells of a gateway before this one, which it is about to answer.
    if (this.unknown.size + this.dropped.length > 0) return;
    let until = this.appliedIndex;
    for (const { decidedAt } of this.cells.values())
      if (decidedAt > 0) until = Math.min(until, decidedAt - 1);
    this.toldReplied = Math.max(this.toldReplied, until);
  }

  /** A cell has ended whose outputs are yet to come from this replica. */
  waitsFor(member: number): boolean {
    for (const { state, executor } of this.cells.values())
      if (state === 'deciding' && executor === member) return true;
    return false;
  }

  addCell(cell: Cell): void {
    this.cells.set(cell.cell, cell);
    this.known.set(cellKey(cell.submit.session, cell.submit.msgId), cell);
  }

  /** Cells that have not started, oldest first. */
  waiting(): Cell[] {
    return [...this.cells.values()].filter(isUnstarted);
  }

  get lastOutput(): number {
    return this.streams.last;
  }

  get state(): 'starting' | 'idle' | 'busy' | 'restarting' | 'dead' {
    if (this.isDeleted || this.isKept) return 'dead';
    if (this.restarting) return 'restarting';
    if (!this.everReady) return 'starting';
    return this.cells.size > 0 ? 'busy' : 'idle';
  }
}

export function cellKey(session: string, msgId: string): string {
  return `${session}\0${msgId}`;
}
