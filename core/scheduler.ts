import { shouldRerunOnFreeGpu } from './allocation/free-gpu-advice.ts';
import { MEASURED_MEMORY_RULES } from './allocation/measured-memory-rules.ts';
import { PLAIN_SHARING_MEMORY_RULES } from './allocation/plain-sharing-rules.ts';
import { handleReviewTimer } from './allocation/review-shared-gpus.ts';
import {
  handleGpusMeasured,
  handleGpuVacated,
  handleSessionReset,
  learnMemoryNeedFromReport,
} from './allocation/shared-gpu-reports.ts';
import { buildWaitReport } from './allocation/wait-report.ts';
import { adoptExecution, adoptReturnedReplica, adoptSession } from './cells/adopt-after-restart.ts';
import { setAwaitingRoom } from './cells/awaiting-room.ts';
import {
  handleExecutionFailed,
  handleExecutionReleased,
  handleExecutionReplied,
  handleExecutionSuspended,
  handleExecutionYielded,
  handleMemoryExhausted,
} from './cells/execution-end-events.ts';
import {
  handleContainerLost,
  handleDeviceExcluded,
  handleDeviceRestored,
  handleLossOfHost,
} from './cells/host-and-device-loss.ts';
import { setQuota } from './cells/quota.ts';
import { cancelWaitingCell, submitCell } from './cells/submit.ts';
import {
  handleExecutionParked,
  handleExecutionResumed,
  handleResumptionRefused,
  handleSuspensionRefused,
  prioritizeInterruptedCell,
  queueCellForMemory,
} from './cells/suspension.ts';
import type { Config } from './config/options.ts';
import type { SchedulerEffect } from './effects.ts';
import { NbosError } from './errors.ts';
import type {
  ContainerStarted,
  SchedulerEvent,
  SchedulerEventKind,
  SessionOpened,
} from './events.ts';
import { setAwaitingInput } from './fair-share/awaiting-input.ts';
import { handleRankingTimer } from './fair-share/ranking-timer.ts';
import { setUserShare } from './fair-share/ranks.ts';
import { applyIdleGpuReport } from './gpus/process-tracking.ts';
import { initLiveSite } from './hosts/hosts-of-a-real-site.ts';
import {
  clearStartBackoff,
  handleHostFailed,
  handleHostReleased,
  handleHostUp,
  retryWaitingWorkOnHost,
  setHostPartitioned,
  setHostSuspected,
} from './hosts/lifecycle.ts';
import { handlePoolContainerStarted } from './hosts/prewarm-pool.ts';
import { addUnrequestedHost, provision } from './hosts/provisioning.ts';
import { couldEverFit } from './hosts/replica-admission.ts';
import { countFailedStart } from './hosts/start-failures.ts';
import { checkInvariants } from './invariants.ts';
import { beginScalingRound, handleEmptyHostTimer } from './kernels/cluster-scaling.ts';
import { requestDrain } from './kernels/drains.ts';
import { armIdleTimeout, reclaimIdleKernel } from './kernels/idle-timeout.ts';
import {
  closeSession,
  markActiveCellDirty,
  requestKernelReplicas,
  stopKernel,
} from './kernels/kernel-and-replica-updates.ts';
import {
  handleMigrationJoined,
  handleMigrationStarted,
  migrationOf,
  requestMove,
} from './kernels/migrations.ts';
import { setKernelReplicaCount } from './kernels/replica-count.ts';
import {
  handleReplicaContainerUp,
  handleReplicaReady,
  handleReplicaRecovering,
  handleStartSucceeded,
  retryStart,
} from './kernels/replica-events.ts';
import { setKernelUnreachable } from './kernels/unreachable.ts';
import { PLACEMENTS } from './placements/index.ts';
import type { Policy } from './policies/policy.ts';
import { armPolicyTimer, runPolicyTimer } from './policy-timer.ts';
import { runSchedulingPass } from './scheduling-pass.ts';
import type { WaitReport } from './state/cell-plan-types.ts';
import { advanceTotals } from './state/cluster-totals.ts';
import { markHostDirty } from './state/dirty-marks.ts';
import type { Execution } from './state/execution.ts';
import { ANY_HOST } from './state/partitions.ts';
import { mustStayOnReplica } from './state/replica-pinning.ts';
import { ZERO_RESOURCES } from './state/resources.ts';
import { gpuUseOf, newSession, type Session } from './state/session.ts';
import { restoreState, type SchedulerSnapshot, takeSnapshot } from './state/snapshot.ts';
import { addSession, newState, type SchedulerOptions, type SchedulerState } from './state/state.ts';

type EventOf<K extends SchedulerEventKind> = Extract<SchedulerEvent, { kind: K }>;
type Handlers = {
  readonly [K in SchedulerEventKind]: (state: SchedulerState, event: EventOf<K>) => void;
};

/**
 * One handler per event kind. A handler updates the state, and lists the kernels, cells and hosts
 * about which `runSchedulingPass` must then decide.
 */
const HANDLERS: Handlers = {
  'cluster-started': (state, { site }) => {
    if (site !== undefined) initLiveSite(state, site);
    for (let count = 0; count < state.bounds.initial; count++) addUnrequestedHost(state);
  },
  'host-up': (state, event) => {
    handleHostUp(state, event);
    if (event.isSuspect) setHostSuspected(state, event.host, true);
  },
  'host-failed': (state, { host }) => handleHostFailed(state, host),
  'host-released': (state, { host }) => handleHostReleased(state, host),
  'host-lost': (state, { host }) => handleLossOfHost(state, host),
  'host-suspected': (state, { host, on }) => setHostSuspected(state, host, on),
  'host-apart': (state, { host, on }) => setHostPartitioned(state, host, on),
  'host-offered': (state, { isRunning }) => {
    if (isRunning) addUnrequestedHost(state);
    else provision(state, ZERO_RESOURCES, ANY_HOST);
  },
  'drain-requested': (state, event) => requestDrain(state, event),
  'device-excluded': (state, event) => handleDeviceExcluded(state, event),
  'device-restored': (state, { host, device }) => handleDeviceRestored(state, host, device),
  'session-opened': (state, event) => openSession(state, event),
  'session-closed': (state, { session: id }) => {
    const session = state.sessions[id];
    if (session === undefined || session.state !== 'open') return;
    session.state = 'closing';
    if (session.active === -1) closeSession(state, session);
  },
  'cell-submitted': (state, event) => submitCell(state, event),
  'container-started': (state, event) => containerStarted(state, event),
  'container-failed': (state, { container: id }) => {
    const container = state.containers.get(id);
    if (container?.state !== 'starting') return;
    if (container.role !== 'pool') countFailedStart(state, state.hosts[container.host]!);
    handleContainerLost(state, container, true);
  },
  'container-lost': (state, { container: id, isFailedStart }) => {
    const container = state.containers.get(id);
    if (container === undefined) return;
    if (isFailedStart) countFailedStart(state, state.hosts[container.host]!);
    handleContainerLost(state, container, isFailedStart ?? container.state === 'starting');
  },
  'prewarmed-taken': (state, { container: id }) => {
    const container = state.containers.get(id);
    if (container?.role === 'pool') handleContainerLost(state, container, false);
  },
  'replica-joined': (state, { container: id, stateReadMs }) => {
    const container = state.containers.get(id);
    if (container === undefined) return;
    const session = state.sessions[container.session]!;
    const migration = migrationOf(session, id);
    const replica = session.replicas[container.replica];
    if (migration !== undefined) handleMigrationJoined(state, session, migration, stateReadMs);
    else if (replica?.container === id) handleReplicaReady(state, session, replica);
  },
  'replica-recovering': (state, { container: id }) => {
    const container = state.containers.get(id);
    const session = container && state.sessions[container.session];
    if (session !== undefined) handleReplicaRecovering(state, session, container!);
  },
  'session-adopted': (state, event) => adoptSession(state, event),
  'replica-adopted': (state, event) => adoptReturnedReplica(state, event),
  'kernel-away': (state, event) => setKernelUnreachable(state, event),
  'kernel-resized': (state, event) => setKernelReplicaCount(state, event),
  'execution-adopted': (state, event) => adoptExecution(state, event),
  'execution-failed': (state, event) => handleExecutionFailed(state, event),
  'cell-cancelled': (state, { session, cell }) => cancelWaitingCell(state, session, cell),
  'move-requested': (state, event) => requestMove(state, event),
  'session-pinned': (state, { session, pinned, stays }) => {
    const known = state.sessions[session];
    if (known === undefined) return;
    if (mustStayOnReplica(state, known) && stays !== known.stays) markActiveCellDirty(state, known);
    known.pinned = pinned;
    if (known.stays !== stays) known.stays = stays;
  },
  'session-limited': (state, event) => setQuota(state, event),
  'cards-kept': (state, event) => {
    applyIdleGpuReport(state, event.container, event.kept);
    if (state.sharesGpus) learnMemoryNeedFromReport(state, event);
  },
  'gpus-measured': (state, event) => handleGpusMeasured(state, event),
  'gpu-vacated': (state, event) => handleGpuVacated(state, event),
  'memory-exhausted': (state, event) => handleMemoryExhausted(state, event),
  'session-reset': (state, { session }) => handleSessionReset(state, session),
  'kernel-stored': (state, { session, on }) => {
    const known = state.sessions[session];
    if (known?.state !== 'open' || known.active !== -1 || !state.keepsKernels) return;
    if (on) stopKernel(state, known);
    else if (known.kernel === 'idle') requestKernelReplicas(state, known);
  },
  'execution-yielded': (state, event) => handleExecutionYielded(state, event),
  'execution-released': (state, event) => handleExecutionReleased(state, event),
  'execution-replied': (state, event) => handleExecutionReplied(state, event),
  'execution-suspended': (state, event) => handleExecutionSuspended(state, event),
  'execution-parked': (state, event) => handleExecutionParked(state, event),
  'suspension-refused': (state, event) => handleSuspensionRefused(state, event),
  'execution-resumed': (state, event) => handleExecutionResumed(state, event),
  'resumption-refused': (state, event) => handleResumptionRefused(state, event),
  'cell-interrupted': (state, { session }) => prioritizeInterruptedCell(state, session),
  'memory-awaited': (state, event) => queueCellForMemory(state, event),
  'room-awaited': (state, event) => setAwaitingRoom(state, event),
  'cell-prompted': (state, event) => setAwaitingInput(state, event),
  'user-shared': (state, event) => setUserShare(state, event),
  'batch-ended': () => undefined,
  timer: (state, { timer, key }) => {
    if (timer === 'scaling') beginScalingRound(state);
    else if (timer === 'empty-host') handleEmptyHostTimer(state, key);
    else if (timer === 'reclaim') reclaimIdleKernel(state, key);
    else if (timer === 'pin') markActiveCellDirty(state, state.sessions[key]!);
    else if (timer === 'retry') retryStart(state, key);
    else if (timer === 'turns') handleRankingTimer(state);
    else if (timer === 'resume') markHostDirty(state, key);
    else if (timer === 'sharing') handleReviewTimer(state, state.hosts[key]!);
    else if (timer === 'host-retry') retryWaitingWorkOnHost(state, state.hosts[key]!);
    else runPolicyTimer(state);
  },
};

function openSession(state: SchedulerState, event: SessionOpened): void {
  const { session: id, need, gpuType, at, replicas, isStored } = event;
  if (state.sessions[id] !== undefined) {
    throw new NbosError('event-invalid', `session ${id} was opened twice`);
  }
  const session = newSession(id, need, gpuType, at, replicas ?? state.config.replicas);
  session.user = event.user ?? -1;
  session.partition = event.partition;
  if (event.onlyHost !== undefined) session.onlyHost = event.onlyHost;
  if (event.outlastsDrain) session.outlastsDrain = true;
  const neededMb = state.sessions[event.forkOf ?? -1]?.gpuUse?.neededMb;
  if (neededMb) gpuUseOf(session).neededMb = neededMb;
  addSession(state, session);
  if (isStored || !state.keepsKernels || !couldEverFit(state, need, session)) return;
  requestKernelReplicas(state, session);
  armIdleTimeout(state, session);
}

function containerStarted(state: SchedulerState, event: ContainerStarted): void {
  const { container: id, isLogOnly, isExecutor } = event;
  const container = state.containers.get(id);
  // A prewarmed process has no log, so it starts on a full disk too.
  if (container !== undefined && container.role !== 'pool' && !isLogOnly)
    clearStartBackoff(state, state.hosts[container.host]!);
  if (container?.state !== 'starting') return;
  container.state = 'ready';
  if (container.role === 'pool') {
    handlePoolContainerStarted(state, container);
    return;
  }
  const session = state.sessions[container.session]!;
  const migration = migrationOf(session, id);
  handleStartSucceeded(session, container.host);
  // After an outage, the replica that ran the last cell may return at another index. Record that
  // index, so that the next cell runs in the same process.
  if (isExecutor && migration === undefined) {
    session.lastReplica = container.replica;
    session.lastContainer = id;
  }
  if (container.role === 'execution') markActiveCellDirty(state, session);
  else if (migration === undefined) handleReplicaContainerUp(state, session, container);
  else handleMigrationStarted(state, session, migration);
}

/**
 * The scheduler: events in, effects out. The same configuration and events give byte-equal effects,
 * in every process and on every machine.
 */
export class SchedulerCore {
  readonly state: SchedulerState;
  /** stands in for every session that `forget` has dropped */
  readonly #closedSession: Session = {
    ...newSession(-1, ZERO_RESOURCES, '', 0, 0),
    state: 'closed',
  };

  private constructor(state: SchedulerState) {
    this.state = state;
  }

  /** Creates a scheduler with empty state. The first event must be `cluster-started`. */
  static create(config: Config, policy: Policy, options: SchedulerOptions = {}): SchedulerCore {
    return new SchedulerCore(emptyState(config, policy, options));
  }

  /** Restores a scheduler from a snapshot taken under the same policy and configuration. */
  static restore(
    snapshot: SchedulerSnapshot,
    config: Config,
    policy: Policy,
    options: SchedulerOptions = {},
  ): SchedulerCore {
    const state = emptyState(config, policy, options);
    restoreState(state, snapshot);
    return new SchedulerCore(state);
  }

  /**
   * Handles one event and returns the effects to perform, in order. The list is valid until the
   * next step. `more` means that another event of the same batch follows; decisions wait for the
   * last one. A driver batches the events of one ms, so that their order does not matter. Throws
   * `event-invalid` for an event that contradicts the scheduler's state, and `policy-failed` for a
   * policy that breaks its contract.
   */
  step(event: SchedulerEvent, more = false): readonly SchedulerEffect[] {
    const { state } = this;
    if (event.at < state.now) {
      throw new NbosError(
        'event-invalid',
        `event ${event.kind} at ${event.at}, before ${state.now}`,
      );
    }
    state.effects = [];
    state.now = event.at;
    advanceTotals(state.totals, event.at, state.config.replicas);
    (HANDLERS[event.kind] as (state: SchedulerState, event: SchedulerEvent) => void)(state, event);
    state.inBatch = more;
    if (more) return state.effects;
    runSchedulingPass(state);
    armPolicyTimer(state);
    return state.effects;
  }

  /**
   * Frees the record of a session if it has closed. No decision changes, but afterwards the state
   * only says that the session is closed. A log of a million jobs would keep half a GB of records.
   */
  forget(session: number): void {
    const { sessions } = this.state;
    if (sessions[session]?.state === 'closed') sessions[session] = this.#closedSession;
  }

  /** Why a queued cell is waiting. Does not change the scheduler's state. */
  whyWaits(cell: Execution): WaitReport {
    return buildWaitReport(this.state, cell);
  }

  /** Whether the cell's user should interrupt it, and run it again on a GPU that is free. */
  shouldStartAgain(cell: Execution, canMove: (session: number) => boolean): boolean {
    return shouldRerunOnFreeGpu(this.state, cell, canMove);
  }

  /** Returns the state as plain JSON data, for `restore`. */
  snapshot(): SchedulerSnapshot {
    return takeSnapshot(this.state);
  }

  /** Throws `invariant-violated` if the state is inconsistent. Skipped in the middle of a batch. */
  check(): void {
    if (!this.state.inBatch) checkInvariants(this.state);
  }
}

function emptyState(config: Config, policy: Policy, options: SchedulerOptions): SchedulerState {
  const memory = config.gpuSharing === 'plain' ? PLAIN_SHARING_MEMORY_RULES : MEASURED_MEMORY_RULES;
  return newState(config, policy, placementOf(config), memory, options);
}

function placementOf(config: Config) {
  const placement = PLACEMENTS[config.placement];
  if (placement === undefined) {
    throw new NbosError(
      'policy-unknown',
      `no placement is called '${config.placement}'`,
      `Choose one of ${Object.keys(PLACEMENTS).join(', ')}.`,
    );
  }
  return placement;
}
