import type { ExecuteCell } from '../../../../../core/effects.ts';
import type { NbosError } from '../../../../../core/errors.ts';
import type {
  LogEntry,
  MutableKernelMeta,
  ShutdownStateRef,
} from '../../../../protocol/log/entries.ts';
import type {
  AgentNotification,
  AnswerTo,
  GatewayRequest,
  KernelReport,
  ReplicaHeartbeat,
  RestoreAnswer,
  SavedStateReport,
} from '../../../../protocol/wire/messages.ts';
import type { UntimedEvent } from '../../scheduler-loop.ts';
import type { GatewayCell } from '../cell.ts';
import type {
  PendingMemberChange,
  PendingReplicaStart,
  ReplicaRecord,
} from '../lifecycle-state.ts';

/** The notices from agents that a kernel's lifecycle state machine handles. */
export type ReplicaNotice = Extract<
  AgentNotification,
  { t: 'replica-ready' | 'replica-failed' | 'process-died' | 'lost-quorum' | 'kernel-state' }
>;

/** The result of an effect. The runner adds the error, or the host's answer. */
export type LifecycleEffectResult = { error?: NbosError } & (
  | { kind: 'founded' | 'started'; replica: ReplicaRecord }
  | { kind: 'rest-ended'; replica: ReplicaRecord; answer?: AnswerTo<'rest-replica'> }
  | { kind: 'paged-out'; replica: ReplicaRecord; answer?: AnswerTo<'page-out'> }
  | { kind: 'store-checked'; replica: ReplicaRecord; answer?: AnswerTo<'stored-kernel'> }
  | { kind: 'woken'; replica: ReplicaRecord; container: number }
  | { kind: 'changed' | 'change-due'; change: PendingMemberChange }
  | { kind: 'read-back' | 'listed'; op: number; answer?: AnswerTo<'save-replica'> }
  | { kind: 'old-log-saved'; replica: ReplicaRecord; answer?: never }
  | {
      kind: 'store-read' | 'restore-ended';
      replica: ReplicaRecord;
      answer?: RestoreAnswer | undefined;
    }
  | {
      kind: 'verified';
      member: number;
      joining?: ReplicaRecord | undefined;
      answer?: AnswerTo<'flush-replica'>;
    }
  | { kind: 'annotation-ended' }
  | { kind: 'reset-committed'; epoch: number }
  | { kind: 'tick' }
);

/** Inputs of a kernel's lifecycle state machine. */
export type LifecycleEvent =
  | LifecycleEffectResult
  // Events from clients and operators.
  /** A cell or a message waits for a process. */
  | { kind: 'needed' }
  | { kind: 'sleep-asked'; force: boolean }
  /** The request to hibernate has been reported as failed, so it must not take effect later. */
  | { kind: 'sleep-withdrawn' }
  /** The host is short of memory, and asks this kernel to free its memory; see `Life.relief`. */
  | { kind: 'memory-needed'; host: string; keepLevel: number }
  /** The replica's host needs `mb` of the memory of a process that must stay. */
  | { kind: 'swap-needed'; replica: ReplicaRecord; mb: number }
  /** The host would need this kernel's memory, but a pin keeps the kernel awake. */
  | { kind: 'memory-withheld'; host: string }
  | { kind: 'shut-down'; isFinal: boolean; loss?: string }
  /** The kernel's metadata changed. With `removedAt: 0`, its notebook has reclaimed it. */
  | { kind: 'annotated'; fields: MutableKernelMeta }
  /** `keeps`: the variables become this named state. */
  | { kind: 'restart-asked'; keeps?: ShutdownStateRef | undefined }
  /** The log of this new kernel has got the variables of its original. */
  | { kind: 'forked'; count: number; report: Partial<SavedStateReport> }
  /**
   * The operator asks to restore the kernel from the store, and to discard its logs on hosts. If
   * `host` is set, the logs are discarded only after a restore on that host has succeeded.
   */
  | { kind: 'restore-asked'; host: string | undefined }
  /**
   * An operator's recovery of the kernel from `replica` alone begins or ends. At the end, `report`
   * is set if the recovery has succeeded.
   */
  | { kind: 'recovery-began'; replica: ReplicaRecord }
  | { kind: 'recovery-ended'; replica: ReplicaRecord; report: KernelReport | undefined }
  // Events from the scheduler. `run` is a cell's run that it has already begun in the container.
  | { kind: 'start'; starts: readonly PendingReplicaStart[]; run?: ExecuteCell }
  | { kind: 'stop' | 'join'; container: number }
  /** The process of another kernel has left the container. */
  | { kind: 'vacated'; start: PendingReplicaStart }
  /** This gateway is exiting. */
  | { kind: 'handed-over' }
  // Events from agents.
  /** A host has asked for the rights of a new process. `refusal` is '' if it got them. */
  | { kind: 'granted'; refusal: string }
  | { kind: 'notice'; notice: ReplicaNotice }
  | { kind: 'applied'; notice: Extract<AgentNotification, { t: 'applied' }> }
  | { kind: 'position'; host: string; position: ReplicaHeartbeat }
  | { kind: 'reported'; host: string; report: KernelReport }
  /** The kernel's cells agree with its log again, so the scheduler can be brought up to date. */
  | { kind: 'reconciled' }
  /** The host's time limit is near. */
  | { kind: 'host-expiring'; host: string }
  /** The host's report does not name the replica. */
  | { kind: 'missing'; replica: ReplicaRecord; hasNoLog?: boolean }
  /**
   * The replica's host is lost. With `given-up`, only this kernel has stopped waiting for the
   * silent host, and the scheduler has yet to be told.
   */
  | { kind: 'host-lost' | 'given-up'; replica: ReplicaRecord }
  // Events from taking over an earlier gateway's kernel. The kernel's cells are added between
  // `adoption-began` and `adoption-ended`.
  | {
      kind: 'adoption-began' | 'adoption-ended';
      reports: ReadonlyMap<string, KernelReport>;
      isUnreported?: boolean;
    }
  | { kind: 'run-adopted'; cell: GatewayCell; submittedAt: number }
  // Events from the kernel's cells.
  | { kind: 'cell-answered' }
  /** The only replica was lost while it ran a cell. */
  | { kind: 'executor-gone'; member: number }
  /** The kernel is being deleted and its cells have been ended, so its replicas can be removed. */
  | { kind: 'deleted' };

export type LifecycleEventOf<Kind extends LifecycleEvent['kind']> = LifecycleEvent & { kind: Kind };

/** An effect for the runner. Its `outcome`, if any, comes back as an event when it finishes. */
export type LifecycleEffect = { outcome?: LifecycleEffectResult } & (
  | { kind: 'ask'; host: string; request: GatewayRequest; withinMs: number }
  | { kind: 'wait'; ms: number }
  | { kind: 'propose'; entry: LogEntry }
  | { kind: 'tell-core'; event: UntimedEvent }
  /** Tells the scheduler whether the kernel awaits its host, which an earlier effect may change. */
  | { kind: 'tell-away' }
  /** Records why a host could not start a replica, for the host's status. */
  | { kind: 'note-failure'; host: string; why: string }
  /** Saves the replica's log to the store, and reads it back. */
  | { kind: 'save'; replica: ReplicaRecord }
  /** Removes a replica from its host; for a deleted kernel, also the copy in the store. */
  | { kind: 'discard'; host: string; member: number; isUnknown?: boolean }
  /** Records that these members' logs are not the kernel's, so that no later gateway uses them. */
  | { kind: 'disown'; members: readonly number[] }
  /** Adds the kernel to the list of archived kernels, updates its entry, or removes it. */
  | { kind: 'list' | 'update-list' | 'unlist' }
  /** Sends the client messages and Raft log entries that were waiting for a replica to be ready. */
  | { kind: 'use'; replica: ReplicaRecord }
  /** Starts a cell that was waiting for the kernel to have a process in its container. */
  | { kind: 'place'; run: ExecuteCell }
  /** Tells the scheduler of the running cell, for which it has no GPUs allocated. */
  | { kind: 'adopt-run' }
  /** Returns a cell that has not run to the scheduler, to be placed again. */
  | { kind: 'yield'; cell: number; attempt: number }
  /** Ends the cell that was running on a lost replica, unless the scheduler aborts it. */
  | { kind: 'executor-lost'; member: number }
  /** Tells the waiting cells that the kernel has no Raft log left, or has a new, empty one. */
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
