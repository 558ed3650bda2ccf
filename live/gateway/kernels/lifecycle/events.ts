import type { Execute } from '../../../../core/effects.ts';
import type { NbosError } from '../../../../core/errors.ts';
import type { Annotation, LogEntry } from '../../../log/entries.ts';
import type {
  AgentNotice,
  GatewayRequest,
  KernelPosition,
  KernelReport,
  RestoreAnswer,
} from '../../../wire/messages.ts';
import type { Occurrence } from '../../core-loop.ts';
import type { Cell } from '../cell.ts';
import type { Change, Member, Start } from '../life.ts';

export type ReplicaNotice = Extract<
  AgentNotice,
  { t: 'replica-ready' | 'replica-failed' | 'process-died' | 'lost-quorum' | 'kernel-state' }
>;

/** The result of an effect. The runner adds the error, or the host's answer. */
export type Outcome = { error?: NbosError; answer?: unknown } & (
  | { kind: 'founded' | 'started' | 'rest-ended'; replica: Member }
  | { kind: 'woken'; replica: Member; container: number }
  | { kind: 'changed' | 'change-due'; change: Change }
  | { kind: 'read-back' | 'listed'; op: number }
  | { kind: 'old-log-saved' | 'store-read' | 'restore-ended'; replica: Member }
  | { kind: 'verified'; member: number; joining?: Member | undefined }
  | { kind: 'annotation-ended' }
  | { kind: 'reset-committed'; epoch: number }
  | { kind: 'tick' }
);

export type LifeEvent =
  | Outcome
  // From clients and operators.
  /** A cell or a message waits for a process. */
  | { kind: 'needed' }
  | { kind: 'sleep-asked'; force: boolean }
  | { kind: 'shut-down'; isFinal: boolean; loss?: string }
  /** The kernel's metadata changed. With `removedAt: 0`, its notebook has reclaimed it. */
  | { kind: 'annotated'; fields: Annotation }
  | { kind: 'restart-asked' }
  /** The operator abandons the logs on hosts. With `host`, only after a restore there succeeds. */
  | { kind: 'restore-asked'; host: string | undefined }
  /** Recovery from `replica` alone. `report` is set if its host has succeeded. */
  | { kind: 'recovery-began'; replica: Member }
  | { kind: 'recovery-ended'; replica: Member; report: KernelReport | undefined }
  // From core. `run` is a run that core has already begun in the container.
  | { kind: 'start'; starts: readonly Start[]; run?: Execute }
  | { kind: 'stop' | 'join'; container: number }
  /** The process of another kernel has left the container. */
  | { kind: 'vacated'; start: Start }
  // From agents.
  | { kind: 'notice'; notice: ReplicaNotice }
  | { kind: 'applied'; notice: Extract<AgentNotice, { t: 'applied' }> }
  | { kind: 'position'; host: string; position: KernelPosition }
  | { kind: 'reported'; host: string; report: KernelReport }
  /** The host's report does not name the replica. */
  | { kind: 'missing'; replica: Member }
  /** `given-up`: a silent host is abandoned for this kernel only, which core does not know yet. */
  | { kind: 'host-lost' | 'given-up'; replica: Member }
  // From adoption. The kernel's cells are added between these two events.
  | { kind: 'adoption-began' | 'adoption-ended'; reports: ReadonlyMap<string, KernelReport> }
  | { kind: 'run-adopted'; cell: Cell; submittedAt: number }
  // From the kernel's cells.
  | { kind: 'cell-answered' }
  /** The only replica was lost while it ran a cell. */
  | { kind: 'executor-gone'; member: number }
  /** The effect `delete` has ended all cells. */
  | { kind: 'deleted' };

export type Of<Kind extends LifeEvent['kind']> = LifeEvent & { kind: Kind };

/** An effect for the runner. Its `outcome`, if any, comes back as an event when it finishes. */
export type LifeEffect = { outcome?: Outcome } & (
  | { kind: 'ask'; host: string; request: GatewayRequest; withinMs: number }
  | { kind: 'wait'; ms: number }
  | { kind: 'propose'; entry: LogEntry }
  | { kind: 'tell-core'; event: Occurrence }
  /** Saves the replica's log to the store, and reads it back. */
  | { kind: 'save'; replica: Member }
  /** Removes a replica from its host; for a deleted kernel, also the copy in the store. */
  | { kind: 'discard'; host: string; member: number }
  /** Change the list of archived kernels. */
  | { kind: 'list' | 'update-list' | 'unlist' }
  /** Sends the replica the messages and entries that have waited for a process. */
  | { kind: 'use'; replica: Member }
  /** Lets a run begin. */
  | { kind: 'place'; run: Execute }
  /** Gives a run back to core. */
  | { kind: 'yield'; cell: number; attempt: number }
  /** Ends the cell that the replica runs, unless core does that. */
  | { kind: 'executor-lost'; member: number }
  /** Tell the waiting cells that no log is left, or that an empty one begins. */
  | { kind: 'log-gone' | 'log-begun' }
  /** Reconciles the cells with the log restored from the store. */
  | { kind: 'restored'; answer: RestoreAnswer }
  /** Withdraws the waiting cells, because the kernel was restarted. */
  | { kind: 'withdraw-cells' }
  /** Ends all cells and disconnects all clients. */
  | { kind: 'dismiss' }
  /** Tells clients the kernel's state: the given one, or else the one it has now. */
  | { kind: 'tell-state'; state?: 'restarting' | 'died' }
  | { kind: 'log'; level: 'info' | 'warn'; text: string }
  /** Removes the kernel from hosts, store and gateway. */
  | { kind: 'delete' }
);
