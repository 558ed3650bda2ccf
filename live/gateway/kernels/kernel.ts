import { type SavingStatus, savingStatus } from '../../api/saving-status.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import type { KernelMeta, Unreplicated } from '../../log/entries.ts';
import { heldBy } from '../../log/pins.ts';
import type { HistoryReport } from '../../log/summaries.ts';
import type { KernelReport, Verification } from '../../wire/messages.ts';
import { type Cell, isUnstarted, type Line } from './cell.ts';
import { Life, type Member } from './life.ts';
import { OutputStreams } from './output-streams.ts';
import { ReplayBuffer } from './replay-buffer.ts';
import type { ClientLink } from './service.ts';

/** The gateway's state for one kernel. It is plain data, which other components change. */

/** Most finished cells remembered per kernel. */
export const DECIDED_KEPT = 64;
/** Limit on the total size of the requests of a kernel's remembered finished cells. */
export const DECIDED_BYTES = 4 * 2 ** 20;

/** One kernel in the gateway's memory: its metadata, replicas, cells and connected clients. */
export class LiveKernel implements Line {
  readonly life: Life;
  meta: KernelMeta;
  readonly id: string;
  readonly session: number;
  readonly members = new Map<number, Member>();
  nextMember = 1;
  /** the kernel's Raft group has been created */
  created = false;
  /** all of the kernel's data is to be removed, on hosts and in the store */
  isDeleted = false;
  /** this gateway is exiting, and leaves the kernel untouched for the next one */
  isHandedOver = false;
  /** the kernel's Raft log is known to be saved in the store up to this index */
  savedIndex = 0;
  /** Raft log index of the kernel's last restart (RESET entry); 0 for none */
  resetAt = 0;
  /**
   * True once a replica of the kernel has had a usable process. True from the start if the kernel
   * gets no process before its first cell.
   */
  everReady: boolean;
  failedStarts = 0;
  lastFailure = '';
  /** why the site's settings forbid starting the kernel's process; '' if they allow it */
  refusal = '';
  /** notice to show under the kernel's next cell; '' for none */
  notice = '';

  /** cells that are not answered yet, by cell number, oldest first */
  readonly cells = new Map<number, Cell>();
  /** unanswered and recently answered cells, by client session and msg_id */
  readonly known = new Map<string, Cell>();
  /** answered cells, oldest first */
  readonly decided = new Map<number, Cell>();
  running: Cell | undefined;
  /** the cell that the scheduler has placed, and that starts once the running cell has ended */
  deferred: Cell | undefined;
  nextCell = 0;
  nextAttempt = 1;
  count = 0;
  epoch = 0;
  /** Raft member id of the replica that started the latest cell; 0 before the first cell */
  executor = 0;
  /** Raft member id of the replica that got the latest client message; 0 before the first */
  addressed = 0;
  appliedIndex = 0;
  /** highest index of the kernel's Raft log that any replica has reported as applied */
  heardIndex = 0;
  /** the kernel's Raft log has entries that the gateway must fetch with a host's report */
  needsReport = false;
  /**
   * Numbers of cells that an earlier gateway submitted, and whose details this gateway has yet to
   * fetch from a host.
   */
  readonly unknown = new Set<number>();
  /** duplicate requests that wait for the outcome of the original */
  readonly dropped: Cell[] = [];
  /** Raft log index up to which clients have their cells' replies; agents are told this value */
  toldReplied = 0;
  executed = 0;

  /** by Raft member id: sequence number of the last output that an earlier gateway delivered */
  readonly seenBefore = new Map<number, number>();

  readonly links = new Set<ClientLink>();
  /**
   * By session of a disconnected client: index of the last replay buffer entry that it received, or
   * -1 for a client of an earlier gateway.
   */
  readonly positions = new Map<string, number>();
  /**
   * Session id of the client that last fetched missed outputs itself, as JupyterLab's extension
   * does after a reload. That client needs no note about missed outputs.
   */
  reattached: string | undefined;
  readonly replay = new ReplayBuffer();
  readonly streams = new OutputStreams();
  /** senders of unanswered shell and control requests, by msg_id */
  readonly asked = new Map<string, { link: ClientLink; channel: 'shell' | 'control' }>();
  /** client messages held until the kernel has a process */
  readonly held: { channel: 'shell' | 'control' | 'stdin'; message: JupyterMessage }[] = [];
  pendingInput: JupyterMessage | undefined;
  /** the last kernel_info_reply message of the kernel's process */
  info: JupyterMessage | undefined;

  /** performance.now() until which the kernel is reserved for the client that requested it */
  claimedUntil = 0;
  lastActivityMs: number;
  /** when a client was last seen connected, ms since the epoch */
  lastOpenMs = 0;
  unreplicated: readonly Unreplicated[] = [];
  pinned: readonly string[] = [];
  pinKinds: readonly string[] | undefined;
  verification: Verification | undefined;
  hasUntested: boolean | undefined;
  unloaded: string | undefined;
  stateBytes = 0;
  /** size of the undo history, and whether `%keep` has named a state in it */
  history: HistoryReport = {};
  /** number of forks that wait for this kernel to be restored from the store */
  waitingForks = 0;
  savedMs = 0;
  /**
   * Set when a replica reports a lost Raft quorum. `index` is the last log index applied by then,
   * and `hasLeader` is whether a replica has reported itself as leader since.
   */
  stall: { readonly index: number; hasLeader: boolean } | undefined;
  /** the kernel has hibernated; the user is told so under the next interactive cell */
  hasSlept = false;
  /**
   * The hosts' reports on this kernel, by host. Set only while this gateway has taken the kernel
   * over without reports from a majority of its replicas.
   */
  minority: Map<string, KernelReport> | undefined;

  constructor(meta: KernelMeta, session: number, life = new Life()) {
    this.life = life;
    this.meta = meta;
    this.id = meta.kernel;
    this.session = session;
    this.lastActivityMs = meta.createdAt;
    this.everReady = this.isPerCell;
  }

  /** Whether this is a per-cell kernel: one that has a process only while a cell runs. */
  get isPerCell(): boolean {
    return this.meta.visits === true;
  }

  /** Whether the kernel has a single, lasting replica, as on a site with fewer than three hosts. */
  get hasOneLog(): boolean {
    return this.meta.replicas === 1 && !this.isPerCell;
  }

  /** Whether the member's log is not known to be the kernel's, or is being replaced. */
  isStale(member: number): boolean {
    if (this.life.isUnreported) return true;
    const replica = this.members.get(member);
    return this.hasOneLog && (replica === undefined || (this.moving && replica.joined));
  }

  /** Whether a new log is being restored from the store. The old one gets no entries meanwhile. */
  get moving(): boolean {
    return this.life.log.is === 'restoring';
  }

  /** The voting replicas on hosts that are up, including hosts that have missed heartbeats. */
  reachable(isUp: (host: string) => boolean): Member[] {
    return [...this.members.values()].filter(
      ({ joined, givenUp, host }) => joined && !givenUp && isUp(host),
    );
  }

  /** Whether the kernel is archived: it exists only in the store. */
  get isForgotten(): boolean {
    return this.life.log.is === 'archived';
  }

  /** Whether no host has the kernel's log, so that it must be restored from the store. */
  get restoring(): boolean {
    return this.life.log.is !== 'on-hosts' && this.life.log.is !== 'archiving';
  }

  get restarting(): boolean {
    return this.life.restart !== undefined;
  }

  /** Whether the kernel was deleted, or this gateway is exiting and leaves it to the next one. */
  get isOver(): boolean {
    return this.isDeleted || this.isHandedOver;
  }

  /** Whether the replicas report that they cannot commit, or too few of them have reported. */
  get lostQuorum(): boolean {
    if (this.minority !== undefined) return true;
    if (this.stall?.index !== this.appliedIndex) return false;
    return !this.stall.hasLeader || this.cells.size > 0;
  }

  /**
   * Whether the kernel has lost its Raft majority. Also checks how many of its hosts are down,
   * because agents notice a lost majority only when an entry is proposed.
   */
  lacksMajority(isUp: (host: string) => boolean): boolean {
    if (this.life.awaited !== undefined && !this.isKept) return true;
    const voters = [...this.members.values()].filter(({ joined }) => joined);
    const away = voters.filter(({ host }) => !isUp(host)).length;
    const needsThem = !this.isPerCell && !this.restoring && !this.isKept;
    return this.lostQuorum || (needsThem && away > 0 && away * 2 >= voters.length);
  }

  /**
   * Whether hosts have started a majority of the Raft group's initial members. Until then, a
   * gateway crash would leave the kernel without a quorum.
   */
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
   * The replica that clients' messages go to: the one that ran the latest cell, else the one that
   * got the last message, else the first that is ready. A replica that has not joined the Raft
   * group has no variables yet.
   */
  front(): Member | undefined {
    const executor = this.members.get(this.executor);
    if (executor?.ready === true) return executor;
    const addressed = this.members.get(this.addressed);
    if (addressed?.ready === true) return addressed;
    for (const member of this.members.values()) if (member.ready && member.joined) return member;
    return undefined;
  }

  /** Why the kernel has no process although its hosts try to start one; '' otherwise. */
  get startFailure(): string {
    if (this.front() !== undefined || this.restoring) return '';
    for (const { host, position } of this.members.values()) {
      // Agents of 0.2.0 give a reason only when they stop trying.
      const why = position?.startFailure ?? (position?.process === 'dead' && this.lastFailure);
      if (why) return `the kernel's process does not start on ${host}: ${why}`;
    }
    return '';
  }

  /** Whether the kernel is shut down but retained for its notebook. Clients do not see it. */
  get isKept(): boolean {
    return (this.meta.removedAt ?? 0) > 0;
  }

  /** Whether the kernel's client left with cells unfinished, and has not reopened the notebook. */
  get isDetached(): boolean {
    return (this.meta.detachedAt ?? 0) > 0;
  }

  /** Whether a cell, a client's message, a restart or a fork is waiting for the kernel. */
  get isNeeded(): boolean {
    return this.cells.size > 0 || this.held.length > 0 || this.restarting || this.waitingForks > 0;
  }

  /** Whether the kernel is hibernated or archived, and nothing needs it. */
  get isAsleep(): boolean {
    // Ignore replicas on lost hosts, which were never told to hibernate.
    const members = [...this.members.values()].filter(
      (each) => each.rest.isCold || each.container !== -1,
    );
    const isCold = members.length > 0 && members.every((each) => each.rest.isCold);
    return (this.isForgotten || isCold) && !this.isNeeded;
  }

  /**
   * Whether the process that ran the latest cell is stopping. Its last changes to variables may not
   * be in the Raft log yet.
   */
  get isFallingAsleep(): boolean {
    return this.members.get(this.executor)?.rest.endingSince !== undefined;
  }

  /** Describes what would be lost if the kernel's processes ended, as last reported; or ''. */
  get holds(): string {
    return heldBy(this);
  }

  get saving(): SavingStatus {
    return savingStatus(this.meta.language, this);
  }

  /**
   * The replica that ran the latest cell, if its process still has the original variables and its
   * agent verifies that their saved copies load. Otherwise undefined.
   */
  get original(): Member | undefined {
    const executor = this.members.get(this.executor);
    return this.verification !== undefined && executor?.ready ? executor : undefined;
  }

  /**
   * Whether the process that ran the latest cell may have the only working copy of a variable,
   * because the test load of the saved variables is pending or has failed.
   */
  get isUnverified(): boolean {
    const { original, verification } = this;
    return original !== undefined && (verification === 'pending' || verification === 'failed');
  }

  /**
   * Advances `toldReplied`, the Raft log index up to which replies count as delivered. Call this
   * when clients have all replies sent so far.
   */
  noteReplied(): void {
    // Do not advance while cells that an earlier gateway submitted still await their replies.
    if (this.unknown.size + this.dropped.length > 0) return;
    let until = this.appliedIndex;
    for (const { decidedAt } of this.cells.values())
      if (decidedAt > 0) until = Math.min(until, decidedAt - 1);
    this.toldReplied = Math.max(this.toldReplied, until);
  }

  /** Whether a cell that has ended on this replica is still waiting for its last outputs. */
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
