import type { ExecuteCell } from '../../../../core/effects.ts';
import type { NbosError } from '../../../../core/errors.ts';
import type { HibernationReason } from '../../../protocol/api/admin-types.ts';
import type { KernelMeta } from '../../../protocol/log/entries.ts';
import type {
  KernelReport,
  MemberAddress,
  ReplicaHeartbeat,
  SavedStateReport,
} from '../../../protocol/wire/messages.ts';

/** A kernel's lifecycle state. Only `lifecycle/` writes it. Times are on the monotonic clock. */

/** A replica: a Raft member on a host, in one of the scheduler's containers. */
export interface ReplicaRecord {
  /** Raft member number, never reused within a kernel */
  readonly member: number;
  readonly host: string;
  /** the scheduler's container number; -1 if only the Raft group still has the replica */
  container: number;
  /** the replica's process is usable, as far as the gateway knows */
  ready: boolean;
  /** the replica is a voting member of the kernel's Raft group */
  joined: boolean;
  /** a host was asked to add the replica to the Raft group, and may have done so without a reply */
  mayVote?: true;
  /** a Raft membership change may be removing the replica, so it must not be reused */
  leaving: boolean;
  /** the replica's host was silent beyond its grace period; cleared when the host reports again */
  givenUp: boolean;
  /** the replica's host has reported without it, as when its data directory is not mounted */
  isMissing?: boolean;
  /** the replica's host has also said that it has no unreadable log of the kernel */
  hasNoLog?: boolean;
  /** the replica's host has announced that its time limit is near, so it will not return */
  isExpiring?: boolean;
  /** Raft log index that the replica must have applied before a heartbeat can mark it as ready */
  readyFrom: number;
  readonly rest: ReplicaHibernation;
  /** the latest request to move the memory of this replica's idle process to swap */
  pageOut?: PageOut;
  /** the latest process that the host has announced to this gateway as ready */
  announcedPid?: number;
  position: ReplicaHeartbeat | undefined;
  /**
   * The initial members of the Raft group. Set only if this replica is one of them, and until its
   * host confirms that it has started.
   */
  founders?: readonly MemberAddress[] | undefined;
  /** Set while the scheduler waits for this replica, a migration's target, to catch up. */
  catchUp?: CatchUp | undefined;
  /** when the replica was started, in monotonic ms; -Infinity if an earlier gateway started it */
  startedAt: number;
}

/** A replica's hibernation state. */
export interface ReplicaHibernation {
  /** The replica's process was stopped for being idle. Its Raft log stays active. */
  isCold: boolean;
  /**
   * When the replica's host was asked to stop the process; unset once the request has ended.
   * Meanwhile, heartbeats may still report the process as ready.
   */
  endingSince?: number | undefined;
  /** the memory that the process had when its host was asked to stop it */
  freesMb?: number | undefined;
  /** when the last request to stop the process ended */
  endedAt?: number;
  /** why the last request to stop the replica's process failed */
  refusal?: NbosError | undefined;
  /** when the replica was last woken from hibernation, in ms on the monotonic clock */
  wokenAt: number;
}

interface PageOut {
  /** the memory that is expected to leave RAM, and after `endedAt` the memory that has */
  mb: number;
  endedAt?: number;
  /** the kernel's `lastActivityMs` at the request; any later use may bring the memory back */
  readonly usedMs: number;
}

/** A container that the scheduler wants a replica in. */
export interface PendingReplicaStart {
  readonly container: number;
  readonly host: string;
  /** name of the prewarmed process to take; '' for none */
  readonly pooled: string;
  /** The process of another kernel is still ending in this container. */
  isOccupied: boolean;
}

interface CatchUp {
  readonly container: number;
  readonly at: number;
  /**
   * Progress of the check that the kernel's saved variables load. Set only if the migration
   * replaces the replica whose process has the original variables.
   */
  verification?: 'asked' | 'answered';
}

/** A pending change of a kernel's Raft group: a replica to add, one to remove, or both. */
export interface PendingMemberChange {
  readonly add?: ReplicaRecord;
  remove: ReplicaRecord | undefined;
  attempts: number;
  /** A request is in flight, or the backoff before the next attempt is running. */
  isBusy: boolean;
}

/** A restore in progress: the host of `replica` begins a new Raft log from the store's copy. */
export interface PendingRestore {
  readonly kind: 'restoring';
  readonly replica: ReplicaRecord;
  readonly pooled: string;
  readonly wasArchived: boolean;
  /**
   * `saving`: the old log is first being saved to the store. `due`: the restore request is yet to
   * be sent. `asked`: it was sent. `asked-empty`: it was sent, for a log without variables.
   */
  phase: 'saving' | 'due' | 'asked' | 'asked-empty';
  /** The kernel is known to be in the store, so finding nothing there is an error. */
  isStored: boolean;
  /** The new log's metadata has a loss, until the store's answer says what is really lost. */
  isLossAssumed?: boolean;
}

/** Where the kernel's Raft log is: on hosts, in the store, or on its way between them. */
export type RaftLogLocation =
  | { readonly kind: 'on-hosts' }
  /** The log is still on its hosts, while save number `op` is written to the store and checked. */
  | { readonly kind: 'archiving'; readonly op: number }
  /** The kernel's Raft log is only in the store, and the kernel is listed as archived. */
  | { readonly kind: 'archived' }
  /** No host that is up has the log. The kernel will continue from its copy in the store. */
  | { readonly kind: 'lost' }
  | PendingRestore;

/** A restart lasts from the user's request until a process without variables is ready. */
export interface PendingRestart {
  /** True for the fresh start after a shutdown, which keeps the variables as a named state. */
  readonly keepsVariables: boolean;
  /** epoch of the restart's RESET entry in the Raft log */
  readonly epoch: number;
  isApplied: boolean;
  /**
   * When the gateway stops waiting for the restarted process, in ms on the monotonic clock.
   * Infinity until the RESET entry is committed.
   */
  until: number;
}

/** A kernel's metadata and replicas, where its Raft log is, and which changes are pending. */
export class KernelLifecycleState {
  meta: KernelMeta;
  readonly members = new Map<number, ReplicaRecord>();
  nextMember = 1;
  /** the kernel's Raft group has been created */
  created: boolean;
  /** all of the kernel's data is to be removed, on hosts and in the store */
  isDeleted = false;
  /** this gateway is exiting, and leaves the kernel untouched for the next one */
  isHandedOver = false;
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
  /**
   * Set when a replica reports a lost Raft quorum. `index` is the last log index applied by then,
   * and `hasLeader` is whether a replica has reported itself as leader since.
   */
  stall: { readonly index: number; hasLeader: boolean } | undefined;
  /**
   * The hosts' reports on this kernel, by host. Set only while this gateway has taken the kernel
   * over without reports from a majority of its replicas.
   */
  minority: Map<string, KernelReport> | undefined;
  /** what the executor last reported on the kernel's variables */
  report: Readonly<SavedStateReport> = { unreplicated: [], pinned: [], stateBytes: 0 };
  savedMs = 0;
  /** The last executor whose process was lost with its host. It may have left `members`. */
  lostExecutor: number | undefined;

  log: RaftLogLocation;
  /** The user restarted this kernel while it had no log. Restore it without variables. */
  beginsEmpty: boolean;
  /** why the last restore failed */
  restoreError: NbosError | undefined;
  restart: PendingRestart | undefined;
  /**
   * Whether the kernel's latest metadata, such as its path and shutdown time, is in its Raft log.
   * `due`: yet to be proposed. `proposed-and-due`: changed again during a proposal.
   */
  annotation: 'logged' | 'due' | 'proposed' | 'proposed-and-due' = 'logged';
  /** This gateway, as opposed to an earlier one, has changed the kernel's metadata. */
  isAnnotatedHere = false;
  /** Whether the user has asked for hibernation; `forced`: even if that loses values. */
  sleep: 'when-idle' | 'asked' | 'forced' = 'when-idle';
  /** how often a host has confirmed that it has ended the process which ran the latest cell */
  hibernations = 0;
  /** `host` needs the kernel's memory, unless the kernel has a pin above `keepLevel`. */
  relief: { readonly host: string; readonly keepLevel: number } | undefined;
  /** why this gateway last hibernated the kernel */
  slept: HibernationReason | undefined;
  /** earliest time to retry a failed hibernation, in ms on the monotonic clock */
  sleepAgainAt = 0;
  /** earliest time to retry a failed archiving, in ms on the monotonic clock */
  archiveAgainAt = 0;
  /** earliest time to add replicas, after an attempt was given up */
  growAgainAt = 0;
  failedGrowths = 0;
  /** serial number of the latest attempt to archive the kernel, to recognize stale results */
  lastOp = 0;

  /** starts that the scheduler has requested and that are not sent to a host yet, oldest first */
  starts: PendingReplicaStart[] = [];
  /** pending Raft membership changes, oldest first; only the first is under way */
  readonly changes: PendingMemberChange[] = [];
  /**
   * Blocks changes to the kernel's replicas while this gateway takes the kernel over from an
   * earlier one, and while an operator recovers it.
   */
  isFrozen = false;
  /**
   * A running cell whose replica the scheduler does not have, and until when (monotonic ms) its
   * host is awaited. No replica is added meanwhile, because replacing that one would end the cell.
   */
  absent: { readonly cell: number; until: number; outageUntil?: number } | undefined;
  /** The replica with the kernel's only up-to-date copy, while the kernel waits for its host. */
  awaited: ReplicaRecord | undefined;
  /** This gateway knows only the kernel's host, which has not reported its cells and variables. */
  isUnreported: boolean;
  /** earliest time to ask whether the store is up to date after all, while the kernel waits */
  askStoreAt = 0;
  /** members whose logs are replaced for good once a restore has succeeded */
  readonly evicted: number[] = [];

  /** A request is in flight to start the process of a kernel that has a process per cell. */
  isWaking = false;
  /**
   * By container: cells that the scheduler has placed there, and that wait for the kernel's
   * process.
   */
  readonly runs = new Map<number, ExecuteCell>();
  /** by host: Raft member id of the last unknown replica that the host was told to discard */
  readonly strangers = new Map<string, number>();

  constructor(
    meta: KernelMeta,
    log: 'on-hosts' | 'archived' | 'lost' | 'unreported' = 'on-hosts',
    beginsEmpty = false,
  ) {
    this.meta = meta;
    this.created = log !== 'on-hosts';
    this.everReady = log === 'archived' || meta.visits === true;
    this.isUnreported = log === 'unreported';
    this.log = { kind: log === 'unreported' ? 'lost' : log };
    this.beginsEmpty = beginsEmpty;
  }
}
