import type { Execution } from './books/execution-book.ts';
import type { TimerKind } from './events.ts';
import type { Reason } from './record/reasons.ts';

/**
 * What must be done. `step` returns effects in the order in which they must be performed; the list
 * and everything in it is valid until the next step, so a driver that keeps one copies it. A
 * driver answers each effect that names an outcome with exactly one of its outcome events, unless
 * a later effect (`stop-container`, `abort`, `release-host`) made it pointless.
 */
export type Effect =
  | ProvisionHost
  | ReleaseHost
  | StartContainer
  | StopContainer
  | JoinReplica
  | Execute
  | SetRate
  | Suspend
  | ParkExecution
  | ResumeExecution
  | Abort
  | SetTimer
  | WriteCheckpoint
  | Hibernate
  | Reply
  | Fact;

/** Outcome: `host-up` or `host-failed`. */
export interface ProvisionHost {
  kind: 'provision-host';
  host: number;
  /** index into the configured host types */
  type: number;
}
/** Outcome: `host-released`. Nothing of ours runs on it any more. */
export interface ReleaseHost {
  kind: 'release-host';
  host: number;
}
/** Outcome: `container-started` or `container-failed`. */
export interface StartContainer {
  kind: 'start-container';
  container: number;
  host: number;
  /** session it is for; -1 for the prewarm pool */
  session: number;
  /**
   * 'cold': from nothing; 'prewarmed': a started container is taken; 'same': it last ran this
   * session
   */
  start: 'cold' | 'prewarmed' | 'same';
  /** execution and attempt it is for (the key of its draw), or -1 */
  cell: number;
  attempt: number;
}
export interface StopContainer {
  kind: 'stop-container';
  container: number;
  host: number;
}
/** A started container becomes a replica of a running kernel. Outcome: `replica-joined`. */
export interface JoinReplica {
  kind: 'join-replica';
  container: number;
  host: number;
  session: number;
  /** whether it goes through Raft (three commits) or only reads the kernel's checkpoint */
  commits: boolean;
  readState: boolean;
  /** cell for which it is done, or -1; with `attempt` the key of its draws */
  cell: number;
  attempt: number;
}
/** Outcome: `execution-released` then `execution-replied`; or `execution-yielded`. */
export interface Execute {
  kind: 'execute';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  attempt: number;
  /** index of the replica, 0 for policies without replicas */
  replica: number;
  container: number;
  host: number;
  gpuMillis: number;
  /** leased device ids as a bit set; 0 with `deviceIds` off */
  devices: number;
  /** members that must agree; 0 where there is no election */
  voters: number;
  readState: boolean;
  loadDevice: boolean;
  unloadDevice: boolean;
  /** 'critical' holds the GPUs until it is done */
  writeState: 'none' | 'background' | 'critical';
  /** run time received before, when it goes on after a suspension; else 0 */
  servedMs: number;
  /** work per wall time */
  rate: number;
  /** what the books expect of the host; undefined where they do not follow kept GPU memory */
  cards: CardPlan | undefined;
}
export interface CardPlan {
  /**
   * The cell's process is `new` to GPUs, has `kept` its cards, is `restored` from host memory, is
   * `rebuilt` on other cards, or was ended for a neighbour and gets its state `reloaded`.
   */
  readonly start: 'new' | 'kept' | 'restored' | 'rebuilt' | 'reloaded';
  /** sessions whose idle processes give way */
  readonly parked: readonly number[];
  readonly restarted: readonly number[];
}
/** The rate of a running execution has changed. */
export interface SetRate {
  kind: 'set-rate';
  execution: number;
  ticket: number;
  rate: number;
}
/** Outcome: `execution-suspended`, unless it is released first. */
export interface Suspend {
  kind: 'suspend';
  execution: number;
  ticket: number;
}
/**
 * The cell's process is parked and paused where it is. Outcome: `execution-parked` or
 * `suspension-refused`, unless the cell ends first.
 */
export interface ParkExecution {
  kind: 'park-execution';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  /** the host refuses if the process has more GPU memory than this, without contexts */
  mostMb: number;
}
/** The cell has its cards again. Outcome: `execution-resumed`, unless the cell ends first. */
export interface ResumeExecution {
  kind: 'resume-execution';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  gpuMillis: number;
  rate: number;
  cards: CardPlan | undefined;
}
/** The execution under this ticket is void: its executor is lost. No outcome. */
export interface Abort {
  kind: 'abort';
  execution: number;
  ticket: number;
}
/** Outcome: `timer` at that moment. */
export interface SetTimer {
  kind: 'set-timer';
  timer: TimerKind;
  key: number;
  at: number;
}
/** The state of an idle kernel goes to the store before its containers stop. */
export interface WriteCheckpoint {
  kind: 'write-checkpoint';
  session: number;
}
/**
 * The processes of an idle kernel are to end. If they can, `replica-recovering` follows for each,
 * and `container-started` once a cell has brought it back.
 */
export interface Hibernate {
  kind: 'hibernate';
  session: number;
}
/** An execution has ended, in whatever way. `execution` is the book's own record. */
export interface Reply {
  kind: 'reply';
  session: number;
  cell: number;
  status: 'completed' | 'aborted' | 'rejected';
  execution: Readonly<Execution>;
}
/** Something for the record; only when facts are asked for. */
export interface Fact {
  kind: 'fact';
  fact: FactKind;
  host: number;
  session: number;
  cell: number;
  gpuMillis: number;
  detail: Reason | string;
}

export type FactKind =
  | 'host-up'
  | 'host-down'
  | 'allocate'
  | 'release'
  | 'bind'
  | 'unbind'
  | 'keep'
  | 'refuse'
  | 'wait'
  | 'migrate'
  | 'replica-lost'
  | 'suspend'
  | 'resume'
  | 'reject';
