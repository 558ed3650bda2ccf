import { shouldStartAgain } from './allocation/free-gpu.ts';
import { MEASURED_RULES } from './allocation/need.ts';
import { PLAIN_RULES } from './allocation/plain-rules.ts';
import { reportWait } from './allocation/wait-report.ts';
import { adoptExecution, adoptReturned, adoptSession } from './cells/adoption.ts';
import { containerLost, deviceExcluded, deviceRestored, hostLost } from './cells/losses.ts';
import { exhausted, failed, released, replied, suspended, yielded } from './cells/outcomes.ts';
import { setQuota } from './cells/quota.ts';
import { cancel, submit } from './cells/submit.ts';
import {
  awaitMemory,
  hurry,
  parked,
  resumed,
  resumptionRefused,
  suspensionRefused,
} from './cells/suspension.ts';
import type { Config } from './config/options.ts';
import type { Effect } from './effects.ts';
import { NbosError } from './errors.ts';
import type { ContainerStarted, Event, EventKind, SessionOpened } from './events.ts';
import { setPrompt } from './fair-share/prompts.ts';
import { armTurnTimer, setShare, turnTimerFired } from './fair-share/ranks.ts';
import { noteKept } from './gpus/processes.ts';
import { couldEverFit } from './hosts/admission.ts';
import { expectHost, provision } from './hosts/demand.ts';
import { countFailedStart } from './hosts/failing.ts';
import {
  hostFailed,
  hostReleased,
  hostUp,
  hostWorks,
  retryHost,
  setApart,
  suspectHost,
} from './hosts/lifecycle.ts';
import { poolContainerStarted } from './hosts/pool.ts';
import { openSite } from './hosts/site.ts';
import { checkInvariants } from './invariants.ts';
import { setAway } from './kernels/away.ts';
import { requestDrain } from './kernels/drains.ts';
import { closeSession, markActive, openKernel, stopKernel } from './kernels/kernel.ts';
import { migrationOf, moveJoined, moveStarted, requestMove } from './kernels/moves.ts';
import { armReclamation, reclaim } from './kernels/reclamation.ts';
import {
  replicaReady,
  replicaRecovering,
  replicaStarted,
  retryStart,
  startSucceeded,
} from './kernels/replicas.ts';
import { resizeKernel } from './kernels/resizing.ts';
import { beginRound, emptyForLong } from './kernels/scaling.ts';
import { PLACEMENTS } from './placements/index.ts';
import type { Policy } from './policies/policy.ts';
import { armPolicyTimer, runPolicyTimer } from './policy-timer.ts';
import { settle } from './settle.ts';
import { gpusMeasured, gpuVacated, observeKept, sessionReset } from './sharing/reports.ts';
import type { Execution } from './state/execution.ts';
import { markHost } from './state/marks.ts';
import { mustStay } from './state/must-stay.ts';
import type { WaitReport } from './state/plan.ts';
import { ZERO } from './state/resources.ts';
import { gpuUseOf, newSession, type Session } from './state/session.ts';
import { restoreState, type Snapshot, takeSnapshot } from './state/snapshot.ts';
import { addSession, type CoreOptions, newState, type State } from './state/state.ts';
import { advanceTotals } from './state/totals.ts';

type EventOf<K extends EventKind> = Extract<Event, { kind: K }>;
type Handlers = { readonly [K in EventKind]: (state: State, event: EventOf<K>) => void };

/**
 * One handler per event kind. A handler updates the state, and lists the kernels, cells and hosts
 * about which `settle` must then decide.
 */
const HANDLERS: Handlers = {
  'cluster-started': (state, { site }) => {
    if (site !== undefined) openSite(state, site);
    for (let count = 0; count < state.bounds.initial; count++) expectHost(state);
  },
  'host-up': (state, event) => {
    hostUp(state, event);
    if (event.isSuspect) suspectHost(state, event.host, true);
  },
  'host-failed': (state, { host }) => hostFailed(state, host),
  'host-released': (state, { host }) => hostReleased(state, host),
  'host-lost': (state, { host }) => hostLost(state, host),
  'host-suspected': (state, { host, on }) => suspectHost(state, host, on),
  'host-apart': (state, { host, on }) => setApart(state, host, on),
  'host-offered': (state, { isRunning }) => {
    if (isRunning) expectHost(state);
    else provision(state, ZERO, '');
  },
  'drain-requested': (state, event) => requestDrain(state, event),
  'device-excluded': (state, event) => deviceExcluded(state, event),
  'device-restored': (state, { host, device }) => deviceRestored(state, host, device),
  'session-opened': (state, event) => openSession(state, event),
  'session-closed': (state, { session: id }) => {
    const session = state.sessions[id];
    if (session === undefined || session.state !== 'open') return;
    session.state = 'closing';
    if (session.active === -1) closeSession(state, session);
  },
  'cell-submitted': (state, event) => submit(state, event),
  'container-started': (state, event) => containerStarted(state, event),
  'container-failed': (state, { container: id }) => {
    const container = state.containers.get(id);
    if (container?.state !== 'starting') return;
    if (container.role !== 'pool') countFailedStart(state, state.hosts[container.host]!);
    containerLost(state, container, true);
  },
  'container-lost': (state, { container: id, isFailedStart }) => {
    const container = state.containers.get(id);
    if (container === undefined) return;
    if (isFailedStart) countFailedStart(state, state.hosts[container.host]!);
    containerLost(state, container, isFailedStart ?? container.state === 'starting');
  },
  'prewarmed-taken': (state, { container: id }) => {
    const container = state.containers.get(id);
    if (container?.role === 'pool') containerLost(state, container, false);
  },
  'replica-joined': (state, { container: id, stateReadMs }) => {
    const container = state.containers.get(id);
    if (container === undefined) return;
    const session = state.sessions[container.session]!;
    const migration = migrationOf(session, id);
    const replica = session.replicas[container.replica];
    if (migration !== undefined) moveJoined(state, session, migration, stateReadMs);
    else if (replica?.container === id) replicaReady(state, session, replica);
  },
  'replica-recovering': (state, { container: id }) => {
    const container = state.containers.get(id);
    const session = container && state.sessions[container.session];
    if (session !== undefined) replicaRecovering(state, session, container!);
  },
  'session-adopted': (state, event) => adoptSession(state, event),
  'replica-adopted': (state, event) => adoptReturned(state, event),
  'kernel-away': (state, event) => setAway(state, event),
  'kernel-resized': (state, event) => resizeKernel(state, event),
  'execution-adopted': (state, event) => adoptExecution(state, event),
  'execution-failed': (state, event) => failed(state, event),
  'cell-cancelled': (state, { session, cell }) => cancel(state, session, cell),
  'move-requested': (state, event) => requestMove(state, event),
  'session-pinned': (state, { session, pinned, stays }) => {
    const known = state.sessions[session];
    if (known === undefined) return;
    if (mustStay(state, known) && stays !== known.stays) markActive(state, known);
    known.pinned = pinned;
    if (known.stays !== stays) known.stays = stays;
  },
  'session-limited': (state, event) => setQuota(state, event),
  'cards-kept': (state, event) => {
    noteKept(state, event.container, event.kept);
    if (state.sharesGpus) observeKept(state, event);
  },
  'gpus-measured': (state, event) => gpusMeasured(state, event),
  'gpu-vacated': (state, event) => gpuVacated(state, event),
  'memory-exhausted': (state, event) => exhausted(state, event),
  'session-reset': (state, { session }) => sessionReset(state, session),
  'kernel-stored': (state, { session, on }) => {
    const known = state.sessions[session];
    if (known?.state !== 'open' || known.active !== -1 || !state.keepsKernels) return;
    if (on) stopKernel(state, known);
    else if (known.kernel === 'idle') openKernel(state, known);
  },
  'execution-yielded': (state, event) => yielded(state, event),
  'execution-released': (state, event) => released(state, event),
  'execution-replied': (state, event) => replied(state, event),
  'execution-suspended': (state, event) => suspended(state, event),
  'execution-parked': (state, event) => parked(state, event),
  'suspension-refused': (state, event) => suspensionRefused(state, event),
  'execution-resumed': (state, event) => resumed(state, event),
  'resumption-refused': (state, event) => resumptionRefused(state, event),
  'cell-interrupted': (state, { session }) => hurry(state, session),
  'memory-awaited': (state, event) => awaitMemory(state, event),
  'cell-prompted': (state, event) => setPrompt(state, event),
  'user-shared': (state, event) => setShare(state, event),
  'batch-ended': () => undefined,
  timer: (state, { timer, key }) => {
    if (timer === 'scaling') beginRound(state);
    else if (timer === 'empty-host') emptyForLong(state, key);
    else if (timer === 'reclaim') reclaim(state, key);
    else if (timer === 'pin') markActive(state, state.sessions[key]!);
    else if (timer === 'retry') retryStart(state, key);
    else if (timer === 'turns') turnTimerFired(state);
    else if (timer === 'resume') markHost(state, key);
    else if (timer === 'sharing') markHost(state, key, 0);
    else if (timer === 'host-retry') retryHost(state, state.hosts[key]!);
    else runPolicyTimer(state);
  },
};

function openSession(state: State, event: SessionOpened): void {
  const { session: id, need, gpuType, at, replicas, isStored } = event;
  if (state.sessions[id] !== undefined) {
    throw new NbosError('event-invalid', `session ${id} was opened twice`);
  }
  const session = newSession(id, need, gpuType, at, replicas ?? state.config.replicas);
  session.user = event.user ?? -1;
  if (event.onlyHost !== undefined) session.onlyHost = event.onlyHost;
  const neededMb = state.sessions[event.forkOf ?? -1]?.gpuUse?.neededMb;
  if (neededMb) gpuUseOf(session).neededMb = neededMb;
  addSession(state, session);
  if (isStored || !state.keepsKernels || !couldEverFit(state, need, gpuType)) return;
  openKernel(state, session);
  armReclamation(state, session);
}

function containerStarted(state: State, event: ContainerStarted): void {
  const { container: id, isLogOnly, isExecutor } = event;
  const container = state.containers.get(id);
  // A prewarmed process has no log, so it starts on a full disk too.
  if (container !== undefined && container.role !== 'pool' && !isLogOnly)
    hostWorks(state, state.hosts[container.host]!);
  if (container?.state !== 'starting') return;
  container.state = 'ready';
  if (container.role === 'pool') {
    poolContainerStarted(state, container);
    return;
  }
  const session = state.sessions[container.session]!;
  const migration = migrationOf(session, id);
  startSucceeded(session, container.host);
  // After an outage, the replica that ran the last cell may return at another index. Record that
  // index, so that the next cell runs in the same process.
  if (isExecutor && migration === undefined) {
    session.lastReplica = container.replica;
    session.lastContainer = id;
  }
  if (container.role === 'execution') markActive(state, session);
  else if (migration === undefined) replicaStarted(state, session, container);
  else moveStarted(state, session, migration);
}

/**
 * The scheduler: events in, effects out. The same configuration and events give byte-equal effects,
 * in every process and on every machine.
 */
export class Core {
  readonly state: State;
  /** stands in for every session that `forget` has dropped */
  readonly #closedSession: Session = { ...newSession(-1, ZERO, '', 0, 0), state: 'closed' };

  private constructor(state: State) {
    this.state = state;
  }

  /** Creates a scheduler with empty state. The first event must be `cluster-started`. */
  static create(config: Config, policy: Policy, options: CoreOptions = {}): Core {
    return new Core(emptyState(config, policy, options));
  }

  /** Restores a scheduler from a snapshot taken under the same policy and configuration. */
  static restore(
    snapshot: Snapshot,
    config: Config,
    policy: Policy,
    options: CoreOptions = {},
  ): Core {
    const state = emptyState(config, policy, options);
    restoreState(state, snapshot);
    return new Core(state);
  }

  /**
   * Handles one event and returns the effects to perform, in order. The list is valid until the
   * next step. `more` means that another event of the same batch follows; decisions wait for the
   * last one. A driver batches the events of one ms, so that their order does not matter. Throws
   * `event-invalid` for an event that contradicts the scheduler's state, and `policy-failed` for a
   * policy that breaks its contract.
   */
  step(event: Event, more = false): readonly Effect[] {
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
    (HANDLERS[event.kind] as (state: State, event: Event) => void)(state, event);
    state.inBatch = more;
    if (more) return state.effects;
    settle(state);
    armPolicyTimer(state);
    if (state.takesTurns) armTurnTimer(state);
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
    return reportWait(this.state, cell);
  }

  /** Whether the cell's user should interrupt it, and run it again on a GPU that is free. */
  shouldStartAgain(cell: Execution, canMove: (session: number) => boolean): boolean {
    return shouldStartAgain(this.state, cell, canMove);
  }

  /** Returns the state as plain JSON data, for `restore`. */
  snapshot(): Snapshot {
    return takeSnapshot(this.state);
  }

  /** Throws `invariant-violated` if the state is inconsistent. Skipped in the middle of a batch. */
  check(): void {
    if (!this.state.inBatch) checkInvariants(this.state);
  }
}

function emptyState(config: Config, policy: Policy, options: CoreOptions): State {
  const memory = config.gpuSharing === 'plain' ? PLAIN_RULES : MEASURED_RULES;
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
