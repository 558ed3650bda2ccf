import type { Execute } from '../../../core/effects.ts';
import type { NbosError } from '../../../core/errors.ts';
import type { KernelPosition, MemberAddress } from '../../wire/messages.ts';

/** The state of a kernel's life. Only `lifecycle/` writes it. Times are on the monotone clock. */

/** A replica: its Raft member, on a host, in a container of core's books. */
export interface Member {
  /** never used again in this kernel */
  readonly member: number;
  readonly host: string;
  /** core's number; -1 when core does not count on it any more and it still belongs to the group */
  container: number;
  /** its process is usable, as far as we know */
  ready: boolean;
  /** the group knows it as a voter */
  joined: boolean;
  /** a change of members that takes it out may be under way: it is not to be relied on again */
  leaving: boolean;
  /** its host is silent and is not waited for any more, until it reports this replica again */
  givenUp: boolean;
  /** `ready` said by positions counts only from this index of the log on */
  readyFrom: number;
  readonly rest: Rest;
  position: KernelPosition | undefined;
  /** the first members of the log, while this is one of them and its host has not confirmed it */
  founders?: readonly MemberAddress[] | undefined;
  /** Core waits, since `at` on its own clock, for the replica in this container to catch up. */
  catchUp?: { readonly container: number; readonly at: number } | undefined;
  /** minus infinity when a gateway before this one had it started */
  startedAt: number;
}

/** Whether a replica is to have a process. */
export interface Rest {
  /** Its process was ended because nobody needed it. Its log goes on. */
  isCold: boolean;
  /** Since when its host has been asked to end the process. The host may still call it ready. */
  endingSince?: number | undefined;
  /** why its host did not end the process the last time */
  refusal?: NbosError | undefined;
  /** when its process was last asked for again */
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

/** A change of the Raft group. A replica that is added takes the place of one that is left over. */
export interface Change {
  readonly add?: Member;
  remove: Member | undefined;
  attempts: number;
  /** A host is being asked, or the pause before the next attempt runs. */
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
  /** The store must have the kernel: an empty store must not replace it. */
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
  /** of its RESET entry */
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
  /** Whether the log has the kernel's names and its mark of retention. */
  annotation: 'logged' | 'due' | 'proposed' | 'proposed-and-due' = 'logged';
  /** This gateway has changed them. */
  isAnnotatedHere = false;
  /** Whether the user has asked for hibernation; `forced`: even if that loses values. */
  sleep: 'when-idle' | 'asked' | 'forced' = 'when-idle';
  /** after a failure, when hibernation and archiving are tried again */
  sleepAgainAt = 0;
  archiveAgainAt = 0;
  /** number of the last save for archiving */
  lastOp = 0;

  /** what core has asked for and no host was asked for yet, oldest first */
  starts: Start[] = [];
  /** oldest first; only the first is under way */
  readonly changes: Change[] = [];
  /** While the gateway takes the kernel over, or an operator recovers it, its replicas stay. */
  isFrozen = false;
  /** This cell runs on a host that has not reported. A replica in its place would end the cell. */
  absent: { readonly cell: number; readonly until: number } | undefined;

  /** A host is being asked for a process for a visit. */
  isWaking = false;
  /** by container: runs that core has begun, which wait until the kernel has a process there */
  readonly runs = new Map<number, Execute>();
  /** by host: the last unknown member that was told to go */
  readonly strangers = new Map<string, number>();

  constructor(log: 'on-hosts' | 'archived' | 'lost' = 'on-hosts', beginsEmpty = false) {
    this.log = { is: log };
    this.beginsEmpty = beginsEmpty;
  }
}
