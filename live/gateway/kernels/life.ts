import type { Execute } from '../../../core/effects.ts';
import type { NbosError } from '../../../core/errors.ts';
import type { KernelPosition, MemberAddress } from '../../wire/messages.ts';

/** A kernel's lifecycle state. Only `lifecycle/` writes it. Times are on the monotonic clock. */

/** A replica: a Raft member on a host, in one of core's containers. */
export interface Member {
  /** Raft member number, never reused within a kernel */
  readonly member: number;
  readonly host: string;
  /** core's container number; -1 if core has dropped the replica but the group has not */
  container: number;
  /** its process is usable, as far as we know */
  ready: boolean;
  /** the group knows it as a voter */
  joined: boolean;
  /** a membership change that removes it may be under way, so it must not be reused */
  leaving: boolean;
  /** the grace period for its silent host is over; cleared when the host reports it again */
  givenUp: boolean;
  /** a heartbeat's `ready` counts only once the replica has applied this log index */
  readyFrom: number;
  readonly rest: Rest;
  position: KernelPosition | undefined;
  /** the group's founding members, while this is one and its host has not confirmed its start */
  founders?: readonly MemberAddress[] | undefined;
  /** Core waits, since `at` on its own clock, for the replica in this container to catch up. */
  catchUp?: CatchUp | undefined;
  /** -Infinity if an earlier gateway started it */
  startedAt: number;
}

/** A replica's hibernation state. */
export interface Rest {
  /** Its process was stopped because it was idle. Its log stays active. */
  isCold: boolean;
  /** When its host was asked to stop the process. Heartbeats may still report it as ready. */
  endingSince?: number | undefined;
  /** why its host did not end the process the last time */
  refusal?: NbosError | undefined;
  /** when it was last woken */
  wokenAt: number;
}

/** A container that core wants a replica in. */
export interface Start {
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
  /** verification of the executor's variables, if this replica is to replace the executor */
  verification?: 'asked' | 'answered';
}

/** A Raft membership change. An added replica replaces one that core has dropped. */
export interface Change {
  readonly add?: Member;
  remove: Member | undefined;
  attempts: number;
  /** A request is in flight, or the backoff before the next attempt is running. */
  isBusy: boolean;
}

/** The host of `replica` begins a new log from the store. */
export interface Restore {
  readonly is: 'restoring';
  readonly replica: Member;
  readonly pooled: string;
  readonly wasArchived: boolean;
  /** `saving`: the old log goes to the store first */
  phase: 'saving' | 'due' | 'asked' | 'asked-empty';
  /** The kernel is known to be in the store, so finding nothing there is an error. */
  isStored: boolean;
}

/** Where the kernel's log is. */
export type LogPlace =
  | { readonly is: 'on-hosts' }
  /** Still on its hosts, while save number `op` is written and read back. */
  | { readonly is: 'archiving'; readonly op: number }
  /** In the store only, and on the list of archived kernels. */
  | { readonly is: 'archived' }
  /** No host that is up has it. The kernel goes on with what the store has. */
  | { readonly is: 'lost' }
  | Restore;

/** A restart lasts from the user's request until a process without variables is ready. */
export interface Restart {
  /** epoch of its RESET entry */
  readonly epoch: number;
  isApplied: boolean;
  /** When the gateway stops waiting for a process. No limit runs before the entry is committed. */
  until: number;
}

export class Life {
  log: LogPlace;
  /** The user restarted this kernel while it had no log. Restore it without variables. */
  beginsEmpty: boolean;
  /** why the last restore failed */
  restoreError: NbosError | undefined;
  restart: Restart | undefined;
  /** Whether the kernel's metadata (names and retention mark) is in its log. */
  annotation: 'logged' | 'due' | 'proposed' | 'proposed-and-due' = 'logged';
  /** This gateway has changed the metadata. */
  isAnnotatedHere = false;
  /** Whether the user has asked for hibernation; `forced`: even if that loses values. */
  sleep: 'when-idle' | 'asked' | 'forced' = 'when-idle';
  /** after a failure, when hibernation and archiving are tried again */
  sleepAgainAt = 0;
  archiveAgainAt = 0;
  /** number of the last save for archiving */
  lastOp = 0;

  /** starts that core has requested and that are not sent to a host yet, oldest first */
  starts: Start[] = [];
  /** oldest first; only the first is under way */
  readonly changes: Change[] = [];
  /** Blocks replica changes during adoption and during an operator's recovery. */
  isFrozen = false;
  /** A running cell whose host has not reported. Replacing its replica would end the cell. */
  absent: { readonly cell: number; readonly until: number } | undefined;

  /** A request to start a per-cell run's process is in flight. */
  isWaking = false;
  /** by container: runs that core has begun, which wait until the kernel has a process there */
  readonly runs = new Map<number, Execute>();
  /** by host: the last unknown member that was discarded */
  readonly strangers = new Map<string, number>();

  constructor(log: 'on-hosts' | 'archived' | 'lost' = 'on-hosts', beginsEmpty = false) {
    this.log = { is: log };
    this.beginsEmpty = beginsEmpty;
  }
}
