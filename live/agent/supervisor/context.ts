import { assert } from '../../../core/errors.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import type { KernelGpuLedger } from '../gpu/kernel-gpu-handle.ts';
import type { CudaStatus } from '../kernel/kernel-gpu-operations.ts';
import type { SupervisorEffect } from './events.ts';
import type { SupervisorLimits } from './options.ts';
import type { SupervisorState, SupervisorTask } from './state.ts';

/** The facts about its replica that the supervisor reads. */
export interface SupervisorReplicaView {
  log(): KernelLogStateMachine;
  /**
   * Describes the unsaved state that would be lost if the kernel's process ended, or returns ''.
   */
  held(): string;
  /** How much ending the process would lose; see `PinRules.keepLevel`. */
  keepLevel(): number;
  /** Whether the log has all changes that the process has made. */
  isSaved(): boolean;
  /** Whether `%keep` has named the kernel's current state, and that state is not verified yet. */
  hasKeptToVerify(): boolean;
  /** A sentence on which variables survive the death of the process. */
  survivors(): string;
  /**
   * How long this host has had no contact with a majority of the replicas, or with the gateway if
   * there is only one replica; see `isolatedForMs`.
   */
  silentMs(): number;
  gatewaySilentMs(): number;
  /** For the only replica, a silence of the gateway that has only just ended; otherwise 0. */
  endedSilenceMs(): number;
  /** Whether the replica knows of everything that its log had committed `ms` ago. */
  isCurrent(ms: number): boolean;
  /** Whether the agent is stopping, and waits for the kernel's cell to end so that it is saved. */
  isStopping(): boolean;
}

/** The facts about the current process that the supervisor reads; see SupervisedProcess. */
export interface SupervisorProcessView {
  readonly isLoaded: boolean;
  readonly hasEditedModules: boolean;
  readonly lacksDisk: boolean;
  readonly hasWaiting: boolean;
  readonly cuda: CudaStatus;
  readonly hasBegun: boolean;
  readonly diedRecording: boolean;
}

/**
 * Everything that one step of the supervisor's state machine reads or writes, all synchronously.
 */
export interface SupervisorContext {
  readonly state: SupervisorState;
  readonly ledger: KernelGpuLedger;
  readonly replica: SupervisorReplicaView;
  readonly facts: SupervisorProcessView;
  readonly limits: SupervisorLimits;
  /**
   * False if the GPUs are only simulated, so that there is no device access or memory to manage.
   */
  readonly hasDevices: boolean;
  readonly now: number;
  readonly effects: SupervisorEffect[];
}

/** Delay before GPUs that could not be taken or opened are tried again. */
export const GPU_RETRY_MS = 100;
const MAX_NOTES = 5;

/**
 * Asks the Supervisor to start an asynchronous task. The result arrives as a `task-ended` event.
 */
export function startSupervisorTask(
  { state, effects }: SupervisorContext,
  task: SupervisorTask,
): void {
  assert(state.task === undefined, 'a kernel has one task at a time');
  state.task = task;
  effects.push({ kind: 'perform', task });
}

/** Adds a line for the user, which is shown under the next cell. */
export function addUserNote({ state }: SupervisorContext, text: string): void {
  if (!state.notes.includes(text)) state.notes = [...state.notes, text].slice(-MAX_NOTES);
}

/** Whether CUDA has started in the kernel's own process, as opposed to a child. */
export function hasProcessStartedCuda({ facts: { cuda } }: SupervisorContext): boolean {
  return cuda.state === 'on' || cuda.state === 'broken';
}
