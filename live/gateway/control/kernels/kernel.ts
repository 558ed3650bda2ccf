import { JOB_SESSION_ID } from '../../../protocol/api/job-types.ts';
import { type SavingStatus, savingStatus } from '../../../protocol/api/saving-status.ts';
import type { KernelMeta } from '../../../protocol/log/entries.ts';
import {
  afterProcessEnd,
  lossesAndCaveats,
  withoutCaveats,
} from '../../../protocol/log/reasons-to-keep-process.ts';
import type { SavedStateReport } from '../../../protocol/wire/messages.ts';
import type { GatewayCell } from './cell.ts';
import { KernelCellQueue } from './cell-queue.ts';
import { KernelActivity, KernelClients, MessageRoutingState } from './clients.ts';
import type { KernelLifecycleState, ReplicaRecord } from './lifecycle-state.ts';
import { PendingNotices } from './pending-notices.ts';

/** Most finished cells remembered per kernel. */
export const MAX_FINISHED_CELLS = 64;
/** Limit on the total size of the requests of a kernel's remembered finished cells. */
export const MAX_FINISHED_CELL_BYTES = 4 * 2 ** 20;
const SHORT_ID = 8;

/** A replica's id in `nbos status --raft` and in commands: "KERNEL/MEMBER", such as "7b1f02c4/2". */
export function replicaId(kernel: LiveKernel, { member }: ReplicaRecord): string {
  return `${kernel.id.slice(0, SHORT_ID)}/${member}`;
}

/** A group of fields as its readers see it. They can change it only through its methods. */
type View<Group> = { readonly [Name in keyof Group]: Frozen<Group[Name]> };
type Frozen<T> =
  T extends Map<infer Key, infer Value>
    ? ReadonlyMap<Key, Value>
    : T extends Set<infer Item>
      ? ReadonlySet<Item>
      : T extends unknown[]
        ? Readonly<T>
        : T;

/** One kernel in the gateway's memory. Its fields are grouped by the part that writes them. */
export class LiveKernel {
  readonly id: string;
  readonly session: number;
  readonly life: View<KernelLifecycleState>;
  readonly cellQueue: View<KernelCellQueue>;
  readonly clients: View<KernelClients> = new KernelClients();
  readonly routing: View<MessageRoutingState> = new MessageRoutingState();
  readonly activity: View<KernelActivity> = new KernelActivity();
  readonly notices = new PendingNotices();

  constructor(life: KernelLifecycleState, session: number) {
    this.id = life.meta.kernel;
    this.session = session;
    this.life = life;
    this.cellQueue = new KernelCellQueue(session, this.isPerCell, this.clients.streams);
    this.activity.used(life.meta.createdAt);
    // The compiler does not check what Object.assign writes.
    Object.freeze(this);
  }

  /** The groups for writing. architecture.test.ts holds each part to its own group. */
  get mutable(): WritableKernel {
    return this as LiveKernel as WritableKernel;
  }

  get meta(): KernelMeta {
    return this.life.meta;
  }

  get members(): ReadonlyMap<number, ReplicaRecord> {
    return this.life.members;
  }

  get report(): Readonly<SavedStateReport> {
    return this.life.report;
  }

  get cells(): ReadonlyMap<number, GatewayCell> {
    return this.cellQueue.cells;
  }

  get running(): GatewayCell | undefined {
    return this.cellQueue.running;
  }

  get executor(): number {
    return this.cellQueue.executor;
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
    return (
      this.hasOneLog && (replica === undefined || (this.isRestoreInProgress && replica.joined))
    );
  }

  /** Whether a new log is being restored from the store. The old one gets no entries meanwhile. */
  get isRestoreInProgress(): boolean {
    return this.life.log.kind === 'restoring';
  }

  /** The voting replicas on hosts that are up, including hosts that have missed heartbeats. */
  reachable(isUp: (host: string) => boolean): ReplicaRecord[] {
    return [...this.members.values()].filter(
      ({ joined, givenUp, host }) => joined && !givenUp && isUp(host),
    );
  }

  /** Whether the kernel is archived: it exists only in the store. */
  get isArchived(): boolean {
    return this.life.log.kind === 'archived';
  }

  /** Whether no host has the kernel's log, so that it must be restored from the store. */
  get restoring(): boolean {
    return this.life.log.kind !== 'on-hosts' && this.life.log.kind !== 'archiving';
  }

  get restarting(): boolean {
    return this.life.restart !== undefined;
  }

  /** Whether the kernel was deleted, or this gateway is exiting and leaves it to the next one. */
  get isDeletedOrHandedOver(): boolean {
    return this.life.isDeleted || this.life.isHandedOver;
  }

  /** Whether the replicas report that they cannot commit, or too few of them have reported. */
  get lostQuorum(): boolean {
    if (this.life.minority !== undefined) return true;
    if (this.life.stall?.index !== this.cellQueue.appliedIndex) return false;
    return !this.life.stall.hasLeader || this.cells.size > 0;
  }

  /**
   * Whether the kernel has lost its Raft majority. Also checks how many of its hosts are down,
   * because agents notice a lost majority only when an entry is proposed.
   */
  lacksMajority(isUp: (host: string) => boolean): boolean {
    if (this.life.awaited !== undefined && !this.isRetained) return true;
    const voters = [...this.members.values()].filter(({ joined }) => joined);
    const away = voters.filter(({ host }) => !isUp(host)).length;
    const needsThem = !this.isPerCell && !this.restoring && !this.isRetained;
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
    return !this.isRestoreInProgress && this.reachable(isUp).length > 0;
  }

  memberOfContainer(container: number): ReplicaRecord | undefined {
    for (const member of this.members.values()) if (member.container === container) return member;
    return undefined;
  }

  /**
   * The replica that clients' messages go to: the one that ran the latest cell, else the one that
   * got the last message, else the first that is ready. A replica that has not joined the Raft
   * group has no variables yet.
   */
  servingReplica(): ReplicaRecord | undefined {
    const executor = this.members.get(this.executor);
    if (executor?.ready === true) return executor;
    const addressed = this.members.get(this.routing.addressed);
    if (addressed?.ready === true) return addressed;
    for (const member of this.members.values()) if (member.ready && member.joined) return member;
    return undefined;
  }

  /** Why the kernel has no process although its hosts try to start one; '' otherwise. */
  get startFailure(): string {
    if (this.servingReplica() !== undefined || this.restoring) return '';
    for (const { host, position } of this.members.values()) {
      // An agent gives a reason only from the second failure on.
      const why = position?.startFailure ?? (position?.process === 'dead' && this.life.lastFailure);
      if (why) return `the kernel's process does not start on ${host}: ${why}`;
    }
    return '';
  }

  /** Whether the kernel is shut down but retained for its notebook. Clients do not see it. */
  get isRetained(): boolean {
    return (this.meta.removedAt ?? 0) > 0;
  }

  /** Whether the kernel's client left with cells unfinished, and has not reopened the notebook. */
  get isDetached(): boolean {
    return (this.meta.detachedAt ?? 0) > 0;
  }

  /** Whether a cell, a client's message, a restart or a fork is waiting for the kernel. */
  get isNeeded(): boolean {
    return (
      this.cells.size > 0 ||
      this.routing.held.length > 0 ||
      this.restarting ||
      this.activity.waitingForks > 0
    );
  }

  /** The time since the kernel was last used. */
  idleMsAt(dateMs: number): number {
    return this.cells.size > 0 ? 0 : Math.max(0, dateMs - this.activity.lastActivityMs);
  }

  /** Whether the kernel is hibernated or archived, and nothing needs it. */
  get isHibernatedOrArchived(): boolean {
    // Ignore replicas on lost hosts, which were never told to hibernate.
    const members = [...this.members.values()].filter(
      (each) => each.rest.isCold || each.container !== -1,
    );
    const isCold = members.length > 0 && members.every((each) => each.rest.isCold);
    return (this.isArchived || isCold) && !this.isNeeded;
  }

  /**
   * Whether the process that ran the latest cell is stopping. Its last changes to variables may not
   * be in the Raft log yet.
   */
  get isFallingAsleep(): boolean {
    return this.members.get(this.executor)?.rest.endingSince !== undefined;
  }

  /**
   * The last report, without what has ended with the process: its caveats while the kernel
   * hibernates, and all its pins once its replica is removed, as after the loss of its host.
   */
  get currentReport(): LiveKernel['report'] {
    if (this.executor > 0 && !this.members.has(this.executor)) return afterProcessEnd(this.report);
    const rest = withoutCaveats(this.report);
    return rest !== this.report && this.isHibernatedOrArchived ? rest : this.report;
  }

  /** Describes what would be lost if the kernel's processes ended, as last reported; or ''. */
  get unsavedStateText(): string {
    return lossesAndCaveats(this.currentReport)[0] ?? '';
  }

  get saving(): SavingStatus {
    return savingStatus(this.meta.language, this.currentReport);
  }

  /**
   * The replica that ran the latest cell, if its process still has the original variables and its
   * agent verifies that their saved copies load. Otherwise undefined.
   */
  get replicaWithOriginals(): ReplicaRecord | undefined {
    const executor = this.members.get(this.executor);
    return this.report.verification !== undefined && executor?.ready ? executor : undefined;
  }

  /**
   * Whether the process that ran the latest cell may have the only working copy of a variable,
   * because the test load of the saved variables is pending or has failed.
   */
  get isUnverified(): boolean {
    const { replicaWithOriginals: original } = this;
    const { verification } = this.report;
    return original !== undefined && (verification === 'pending' || verification === 'failed');
  }

  /** Whether a cell that has ended on this replica is still waiting for its last outputs. */
  waitsFor(member: number): boolean {
    for (const { state, executor } of this.cells.values())
      if (state === 'deciding' && executor === member) return true;
    return false;
  }

  /** Cells that have not started, oldest first. */
  waiting(): GatewayCell[] {
    return this.cellQueue.waiting();
  }

  get state(): 'starting' | 'idle' | 'busy' | 'restarting' | 'dead' {
    if (this.life.isDeleted || this.isRetained) return 'dead';
    if (this.restarting) return 'restarting';
    if (!this.life.everReady) return 'starting';
    return this.cells.size > 0 ? 'busy' : 'idle';
  }

  /** Whether the kernel runs a job, whose user has no use for advice on magics and variables. */
  get isJob(): boolean {
    return this.meta.sessionType === JOB_SESSION_ID;
  }
}

/** A kernel as `lifecycle/` gets it. */
export interface KernelWithMutableLifecycle extends LiveKernel {
  readonly life: KernelLifecycleState;
  readonly members: Map<number, ReplicaRecord>;
}

interface WritableKernel extends KernelWithMutableLifecycle {
  readonly cellQueue: KernelCellQueue;
  readonly clients: KernelClients;
  readonly routing: MessageRoutingState;
  readonly activity: KernelActivity;
}
