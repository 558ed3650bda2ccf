import type { KernelMeta, Unreplicated } from '../../log/entries.ts';
import type { KernelPosition } from '../../wire/messages.ts';

/** Where the kernel's log is. */
export type LogPlace =
  | { readonly is: 'on-hosts' }
  /** Still on its hosts, while save number `op` is written and read back. */
  | { readonly is: 'archiving'; readonly op: number }
  /** In the store only, and on the list of archived kernels. */
  | { readonly is: 'archived' }
  /** No host that is up has it. The kernel goes on with what the store has. */
  | { readonly is: 'lost' }
  /** A host is restoring the log from the store. If it fails, the state returns to `before`. */
  | { readonly is: 'restoring'; readonly before: 'archived' | 'lost' };

/** A restart lasts from the user's request until a process without variables is ready. */
export interface Restart {
  /** of its RESET entry */
  readonly epoch: number;
  isApplied: boolean;
  /** When the gateway stops waiting for a process. No limit runs before the entry is committed. */
  until: number;
}

/** The state of a kernel's life. Only this folder writes it. Times are on the monotone clock. */
export interface Life {
  log: LogPlace;
  /** The user restarted this kernel while it had no log. Restore it without variables. */
  beginsEmpty: boolean;
  restart: Restart | undefined;
  /** Whether the log has the kernel's names and its mark of retention. */
  annotation: 'logged' | 'due' | 'proposed' | 'proposed-and-due';
  /** Whether the user has asked for hibernation; `forced`: even if that loses values. */
  sleep: 'when-idle' | 'asked' | 'forced';
  /** after a failure, when hibernation and archiving are tried again */
  sleepAgainAt: number;
  archiveAgainAt: number;
  /** number of the last save for archiving */
  lastOp: number;
}

export function newLife(log: 'on-hosts' | 'archived' | 'lost', beginsEmpty = false): Life {
  return {
    log: { is: log },
    beginsEmpty,
    restart: undefined,
    annotation: 'logged',
    sleep: 'when-idle',
    sleepAgainAt: 0,
    archiveAgainAt: 0,
    lastOp: 0,
  };
}

/** Whether a replica is to have a process. Only this folder writes it. */
export interface Rest {
  /** Its process was ended because nobody needed it. Its log goes on. */
  isCold: boolean;
  /** Since when its host has been asked to end the process. The host may still call it ready. */
  endingSince: number | undefined;
  /** when its process was last asked for again */
  wokenAt: number;
}

export function newRest(isCold = false): Rest {
  return { isCold, endingSince: undefined, wokenAt: Number.NEGATIVE_INFINITY };
}

/** What the state machine sees of a replica. */
export interface Replica {
  readonly member: number;
  readonly host: string;
  readonly joined: boolean;
  readonly leaving: boolean;
  readonly position: KernelPosition | undefined;
  readonly rest: Rest;
  ready: boolean;
}

/** What the state machine sees of a kernel. LiveKernel explains the members. */
export interface Kernel {
  readonly life: Life;
  readonly members: ReadonlyMap<number, Replica>;
  readonly cells: { readonly size: number };
  readonly links: { readonly size: number };
  readonly running: object | undefined;
  readonly minority: object | undefined;
  readonly executor: number;
  readonly created: boolean;
  readonly everReady: boolean;
  readonly visits: boolean;
  readonly restoring: boolean;
  readonly moving: boolean;
  readonly isOver: boolean;
  readonly isKept: boolean;
  readonly isNeeded: boolean;
  readonly isAsleep: boolean;
  readonly isFallingAsleep: boolean;
  readonly holds: string;
  readonly pinned: readonly string[];
  readonly unreplicated: readonly Unreplicated[];
  meta: KernelMeta;
  epoch: number;
  count: number;
  stateBytes: number;
  lastFailure: string;
  lastActivityMs: number;
  lastOpenMs: number;
  hasSlept: boolean;
  front(): Replica | undefined;
  waiting(): readonly object[];
  reachable(isUp: (host: string) => boolean): Replica[];
}

/** The gateway's options that concern a kernel's life. */
export interface LifeLimits {
  readonly hibernateAfterMin: number;
  readonly hibernatePinnedAfterMin: number;
  readonly hibernateGraphAfterMin: number;
  readonly standbyWarmMin: number;
  readonly forgetAfterDays: number;
  readonly keepDeletedDays: number;
  readonly sleepAgainMs: number;
  readonly archiveAgainMs: number;
  readonly sleepsAtOnce: number;
  readonly startMs: number;
}

/** The world around a kernel at the moment of a step. No question changes anything. */
export interface View {
  /** ms since the epoch, for times that outlive the gateway */
  readonly dateMs: number;
  /** ms on the monotone clock */
  readonly now: number;
  /** when this gateway started, ms since the epoch */
  readonly startedMs: number;
  readonly limits: LifeLimits;
  isUp(host: string): boolean;
  isHeard(host: string): boolean;
  /** thousandths of a GPU that are free on the host */
  idleGpuMillis(host: string): number;
  /** how many processes the host was asked to end after `since`, and has not ended yet */
  endingOn(host: string, since: number): number;
  /** whether core is moving a replica of this kernel */
  isMigrating(): boolean;
}
