import type { Config } from '../core/config/options.ts';
import type { SchedulerEffect } from '../core/effects.ts';
import {
  type CellSubmitted,
  type SchedulerEvent,
  type SessionOpened,
  TIMER_KINDS,
} from '../core/events.ts';
import type { JobMetadata } from '../core/job-metadata.ts';
import type { Policy } from '../core/policies/policy.ts';
import { SchedulerCore } from '../core/scheduler.ts';
import { type SchedulerOptions, schedulingDependsOnUsers } from '../core/state/state.ts';
import { partitionOf, type Trace, UNKNOWN_MB } from '../traces/native/trace.ts';
import { DEVICE_EXCLUDED_MS, FaultPlan } from './chance/faults.ts';
import { hasUnmeasuredBatchJobs } from './chance/gpu-usage-model.ts';
import { LatencyModel } from './chance/latency.ts';
import { SimCluster } from './cluster.ts';
import { EventHeap } from './event-heap.ts';
import { SIM_EVENT_KIND, SIM_EVENT_PRIORITY } from './event-kinds.ts';
import { SimulatedJobs } from './simulated-jobs.ts';
import { SimulatedUsers } from './simulated-users.ts';
import { userShareEvents } from './user-share-events.ts';

/** Callbacks that see every event of a simulation and the scheduler's response, in order. */
export interface SimulationObserver {
  /**
   * Called before each event with its time `at`, while the scheduler has not yet seen the event.
   */
  before(at: number): void;
  /** Called after the scheduler has handled an event, with the effects that it returned. */
  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void;
}

/**
 * Settings of the simulator's event loop, together with those that it passes on to the scheduler.
 */
export interface EngineOptions extends SchedulerOptions {
  /** whether to check the scheduler's state for consistency as events are handled */
  readonly check?: boolean;
  /** end the simulation once all sessions have closed, without waiting for hosts to be released */
  readonly endsWithUsers?: boolean;
  /** free the scheduler's record of a closed session once the observer has seen it close */
  readonly forgetsSessions?: boolean;
}

/**
 * The event loop of one simulation: pops the next event, passes it to the scheduler, and simulates
 * the resulting effects. The events' timestamps are the only clock.
 */
export class SimulationEngine {
  readonly core: SchedulerCore;
  readonly cluster: SimCluster;
  readonly workload: SimulatedUsers;
  events = 0;
  effects = 0;
  replies = 0;
  private readonly jobs: SimulatedJobs | undefined;
  private readonly trace: Trace;
  readonly heap = new EventHeap();
  private readonly faults: FaultPlan;
  private readonly check: boolean;
  private readonly endsWithUsers: boolean;
  private readonly forgetsSessions: boolean;
  private readonly observer: SimulationObserver;
  private readonly gpuTypes: readonly string[];
  private readonly randomFaults: boolean;
  /** whether the policy has a function that could read a job's facts, such as its user or its peak */
  private readonly readsJobs: boolean;
  /** true while the events of one report are dispatched, which the scheduler must see together */
  private isBatching = false;
  /** set for a trace of batch jobs, which get whole GPUs */
  private readonly wholeGpus: true | undefined;
  /**
   * for each session: ids of its containers whose processes the policy ended while the kernel was
   * idle
   */
  private readonly hibernated = new Map<number, number[]>();
  /** number of random faults and device recoveries in the heap */
  private pendingFaults = 0;

  constructor(
    trace: Trace,
    policy: Policy,
    config: Config,
    observer: SimulationObserver,
    options: EngineOptions = {},
  ) {
    this.trace = trace;
    this.check = options.check ?? false;
    this.endsWithUsers = options.endsWithUsers ?? false;
    this.forgetsSessions = options.forgetsSessions ?? false;
    this.observer = observer;
    this.gpuTypes = trace.gpuTypes;
    this.core = SchedulerCore.create(config, policy, { ...options, spreads: true });
    this.readsJobs =
      schedulingDependsOnUsers(this.core.state) ||
      Boolean(policy.order ?? policy.rate ?? policy.place) ||
      trace.sessions.gpuMemoryMb !== undefined;
    if (hasUnmeasuredBatchJobs(trace, config)) this.wholeGpus = true;
    const latencies = new LatencyModel(config);
    this.faults = new FaultPlan(config);
    this.cluster = new SimCluster(this.core.state, trace, this.heap, latencies, this.faults);
    this.randomFaults =
      config.hostLossPerDay > 0 ||
      config.hostTypes.some(({ lossPerDay = 0 }) => lossPerDay > 0) ||
      config.deviceExcludedPerDay > 0 ||
      config.containerCrashPerDay > 0;
    this.faults.scheduled.forEach((fault, index) => {
      this.heap.push(fault.atMs, SIM_EVENT_PRIORITY.fault, SIM_EVENT_KIND.fault, index, 0);
    });
    if (trace.sessions.recordedJobs !== undefined)
      this.jobs = new SimulatedJobs(this.core.state, trace, {
        open: (session, onlyHost) =>
          this.openSession(session, this.heap.atMs, { replicas: 1, onlyHost }),
        submit: (session) => this.workload.submitJob(session, this.heap.atMs),
      });
    this.dispatch({ kind: 'cluster-started', at: 0 });
    for (const event of userShareEvents(trace, this.core.state)) this.dispatch(event);
    this.workload = new SimulatedUsers(trace, config, this.heap, latencies);
  }

  /**
   * Handles up to `most` events, none later than `until`. False once nothing is left to do.
   */
  advance(max: number, until: number): boolean {
    for (let left = max; left > 0; left--) {
      if (this.endsWithUsers && this.everybodyLeft()) return false;
      if (this.heap.peekAtMs() > until || !this.heap.pop()) return false;
      const at = this.heap.atMs;
      this.handle(this.heap.kind, this.heap.a, this.heap.b, at);
      this.jobs?.runDuePasses(at);
      if (this.core.state.inBatch && !this.hasMore(at)) this.dispatch({ kind: 'batch-ended', at });
    }
    return true;
  }

  /** Whether every cell of the trace is answered and every session closed. */
  private everybodyLeft(): boolean {
    const { sessions, totals } = this.core.state;
    const hasJobs = this.jobs?.isEmpty === false;
    return totals.sessionsOpen === 0 && sessions.length === this.trace.sessions.count && !hasJobs;
  }

  /**
   * Whether another event that may free or request GPUs is due at `at`. The scheduler defers its
   * decisions until the last such event.
   */
  private hasMore(at: number): boolean {
    return this.heap.peekAtMs() === at && this.heap.peekPriority() <= SIM_EVENT_PRIORITY.cell;
  }

  /**
   * Passes an event to the scheduler and simulates the resulting effects. Callers outside this
   * class must set `event.at` to the current simulated time.
   */
  dispatch(event: SchedulerEvent): void {
    const { at } = event;
    this.observer.before(at);
    const effects = this.core.step(event, this.isBatching || this.hasMore(at));
    this.events++;
    this.effects += effects.length;
    // An index loop, for speed: it runs for every event. Performing an effect never extends
    // `effects`.
    for (let i = 0; i < effects.length; i++) {
      const effect = effects[i]!;
      this.cluster.perform(effect, at);
      if (effect.kind === 'reply') {
        this.replies++;
        this.workload.replied(effect.session, effect.cell, at);
      }
    }
    if (this.check) this.core.check();
    this.observer.after(event, effects);
    this.jobs?.observe(event, effects);
    if (!this.forgetsSessions) return;
    // A session that still has a cell closes with that cell's reply.
    if (event.kind === 'session-closed') this.core.forget(event.session);
    for (const effect of effects) if (effect.kind === 'reply') this.core.forget(effect.session);
  }

  private handle(kind: number, a: number, b: number, at: number): void {
    switch (kind) {
      case SIM_EVENT_KIND.cell:
        this.cellArrives(a, b, at);
        break;
      case SIM_EVENT_KIND.released:
        this.release(a, b, at);
        break;
      case SIM_EVENT_KIND.replied: {
        const run = this.cluster.runs[a]!;
        if (run.ticket !== b) return;
        this.dispatch({
          kind: 'execution-replied',
          at,
          execution: a,
          ticket: b,
          stateCommitMs: run.commitMs,
          replyMs: run.replyMs,
        });
        break;
      }
      case SIM_EVENT_KIND.containerStarted:
        this.dispatch({ kind: 'container-started', at, container: a });
        break;
      case SIM_EVENT_KIND.timer:
        // Drop an outdated idle timeout, which would stop the kernel before its checkpoint is
        // written.
        if (TIMER_KINDS[a] === 'reclaim' && at < this.cluster.checkpointedAt[b]!) return;
        this.dispatch({ kind: 'timer', at, timer: TIMER_KINDS[a]!, key: b });
        break;
      case SIM_EVENT_KIND.replicaJoined: {
        const parts = this.cluster.joins.get(a)!;
        this.cluster.joins.delete(a);
        this.cluster.reads.delete(a);
        this.dispatch({ kind: 'replica-joined', at, container: a, ...parts });
        break;
      }
      case SIM_EVENT_KIND.sessionOpen:
        this.sessionArrives(a, at);
        break;
      case SIM_EVENT_KIND.sessionClose:
        this.dispatch({ kind: 'session-closed', at, session: a });
        break;
      case SIM_EVENT_KIND.suspended:
        this.suspended(a, b, at);
        break;
      case SIM_EVENT_KIND.suspension: {
        const { ticket, suspension } = this.cluster.runs[a]!;
        // A literal that begins with a spread would get a new hidden class from V8 each time.
        if (ticket === b) this.dispatch({ at, execution: a, ticket, ...suspension! });
        break;
      }
      case SIM_EVENT_KIND.hibernated:
        this.hibernate(a, at);
        break;
      case SIM_EVENT_KIND.codeStarted:
      case SIM_EVENT_KIND.observed:
      case SIM_EVENT_KIND.exhausted:
      case SIM_EVENT_KIND.vacated: {
        const event = this.onSharedGpu(kind, a, b, at);
        if (event !== undefined) this.dispatch(event);
        break;
      }
      default:
        this.handleRare(kind, a, b, at);
    }
  }

  private onSharedGpu(kind: number, a: number, b: number, at: number): SchedulerEvent | undefined {
    const shared = this.cluster.shared!;
    if (kind === SIM_EVENT_KIND.vacated) return shared.vacated(a, b, at);
    const run = this.cluster.runs[a]!;
    if (run.ticket !== b) return undefined;
    if (kind === SIM_EVENT_KIND.observed) return shared.observed(run, at);
    const events =
      kind === SIM_EVENT_KIND.exhausted ? shared.exhausted(run, at) : shared.codeStarted(run, at);
    for (const event of events) this.dispatchInBatch(event);
    return undefined;
  }

  private dispatchInBatch(event: SchedulerEvent): void {
    this.isBatching = true;
    this.dispatch(event);
    this.isBatching = false;
  }

  private cellArrives(session: number, cell: number, at: number): void {
    const { sessions, cells, shapes } = this.trace;
    const index = sessions.firstCell[session]! + cell;
    if (this.hibernated.size > 0) {
      for (const id of this.hibernated.get(session) ?? []) this.cluster.wake(session, id, at);
      this.hibernated.delete(session);
    }
    const estimateMs = cells.estimateMs?.[index] ?? -1;
    const event: CellSubmitted = {
      kind: 'cell-submitted',
      at,
      session,
      cell,
      submittedAt: this.workload.submittedAt[session]!,
      need: shapes[cells.shape[index]!]!,
      expectedMs: estimateMs === -1 ? cells.durationMs[index]! : estimateMs,
      hostCount: cells.hostCount?.[index],
      job: this.readsJobs ? this.jobFacts(session, index) : undefined,
      wholeGpus: this.wholeGpus,
    };
    const job = sessions.recordedJobs?.[session];
    if (job) {
      const { background, timeMs: expectedMs = -1, sharesGpu } = job;
      const queuedMs = event.submittedAt - sessions.startMs[session]!;
      Object.assign(event, {
        isJob: true,
        background,
        expectedMs,
        wholeGpus: !sharesGpu,
        queuedMs,
      });
    }
    this.dispatch(event);
    this.workload.cellArrived(session, cell, at);
  }

  private hibernate(session: number, at: number): void {
    const { active, replicas } = this.core.state.sessions[session]!;
    const ended = replicas.filter(({ state }) => state === 'ready').map((each) => each.container);
    if (active !== -1 || ended.length === 0) return;
    this.hibernated.set(session, [...(this.hibernated.get(session) ?? []), ...ended]);
    for (const container of ended) this.dispatch({ kind: 'replica-recovering', at, container });
  }

  private jobFacts(session: number, index: number): JobMetadata {
    const { sessions, cells, models, users } = this.trace;
    const dueInMs = cells.dueInMs?.[index] ?? -1;
    const peakMb = sessions.gpuMemoryMb?.[session] ?? UNKNOWN_MB;
    return {
      job: cells.jobs?.[index] || sessions.ids[session]!,
      model: models[cells.model[index]!]!,
      user: users[sessions.user[session]!]!,
      priority: cells.priority?.[index] ?? 0,
      deadlineMs: dueInMs === -1 ? -1 : this.workload.submittedAt[session]! + dueInMs,
      expectedPeakMb: peakMb === UNKNOWN_MB ? undefined : peakMb,
    };
  }

  private release(execution: number, ticket: number, at: number): void {
    const run = this.cluster.runs[execution]!;
    if (run.ticket !== ticket || run.releaseAt !== at) return; // the event is outdated
    this.cluster.released(execution, run, at);
    // A cell that runs a script, as with `!python train.py`, keeps no GPU memory afterwards.
    if (run.sharedGpu !== -1 && !run.staysOnGpus)
      this.dispatchInBatch({ kind: 'cards-kept', at, container: run.container, kept: undefined });
    this.dispatch({
      kind: 'execution-released',
      at,
      execution,
      ticket,
      stateReadMs: run.stateReadMs,
      electionMs: run.electionMs,
      deviceLoadMs: run.deviceLoadMs,
      runMs: run.endAt - run.startAt,
      deviceUnloadMs: run.deviceUnloadMs,
      stateCommitMs: run.writeMs,
      cards: run.cards,
      keeps: run.keeps,
      slowedMs: Math.round(run.slowedMs),
    });
  }

  private suspended(execution: number, ticket: number, at: number): void {
    const run = this.cluster.runs[execution]!;
    if (run.ticket !== ticket) return;
    this.dispatch({
      kind: 'execution-suspended',
      at,
      execution,
      ticket,
      stateReadMs: run.stateReadMs,
      electionMs: run.electionMs,
      deviceLoadMs: run.deviceLoadMs,
      runMs: run.endAt - run.startAt,
      suspendMs: at - run.endAt,
    });
  }

  private sessionArrives(session: number, at: number): void {
    const job = this.trace.sessions.recordedJobs?.[session];
    if (job) {
      this.jobs!.add(session, job);
      this.workload.openNext();
    } else if (this.core.state.keepsKernels) {
      this.openSession(session, at);
      this.workload.sessionOpened(session);
    } else {
      // The job is scheduled first, so that it competes for GPUs that are freed at this moment.
      this.workload.sessionOpened(session);
      this.openSession(session, at);
    }
    if (this.randomFaults) this.armCrash(session, 0, at);
  }

  private openSession(
    session: number,
    at: number,
    asJob?: Pick<SessionOpened, 'replicas' | 'onlyHost'>,
  ): void {
    const { sessions, shapes } = this.trace;
    this.dispatch({
      kind: 'session-opened',
      at,
      session,
      need: shapes[sessions.shape[session]!]!,
      gpuType: this.gpuTypes[sessions.gpuType[session]!]!,
      partition: partitionOf(this.trace, session),
      // In a trace, user 0 means unknown. Subtract 1, because the scheduler uses -1 for that.
      user: this.readsJobs ? sessions.user[session]! - 1 : undefined,
      ...asJob,
    });
    if (this.core.state.sharesGpus && this.cluster.habits.stays(session))
      this.dispatch({ kind: 'session-pinned', at, session, pinned: true, stays: 'tied' });
  }

  private handleRare(kind: number, a: number, b: number, at: number): void {
    if (kind > SIM_EVENT_KIND.fault) this.randomFault(kind, a, b, at);
    else this.handleHost(kind, a, b, at);
  }

  private randomFault(kind: number, a: number, b: number, at: number): void {
    this.pendingFaults--;
    if (kind === SIM_EVENT_KIND.deviceBack) {
      this.dispatch({ kind: 'device-restored', at, host: a, device: b });
    } else if (!this.strikesNobody()) {
      if (kind === SIM_EVENT_KIND.hostLoss) this.loseHost(a, at);
      else if (kind === SIM_EVENT_KIND.deviceFault) this.excludeDevice(a, b, at);
      else this.crash(a, b, at);
    }
  }

  private handleHost(kind: number, a: number, b: number, at: number): void {
    switch (kind) {
      case SIM_EVENT_KIND.hostUp:
        this.dispatch({ kind: 'host-up', at, host: a });
        if (this.randomFaults) this.armHostFaults(a, at);
        break;
      case SIM_EVENT_KIND.hostFailed:
        this.dispatch({ kind: 'host-failed', at, host: a });
        break;
      case SIM_EVENT_KIND.hostReleased:
        this.dispatch({ kind: 'host-released', at, host: a });
        this.cluster.forgetHost(a);
        break;
      case SIM_EVENT_KIND.containerFailed:
        this.dispatch({ kind: 'container-failed', at, container: a });
        break;
      case SIM_EVENT_KIND.yielded: {
        const run = this.cluster.runs[a]!;
        if (run.ticket === b) {
          this.dispatch({ kind: 'execution-yielded', at, execution: a, ticket: b });
        }
        break;
      }
      default:
        this.scheduledFault(a, at);
    }
  }

  private armHostFaults(host: number, at: number): void {
    const { hosts, hostTypes } = this.core.state;
    const { lossPerDay } = hostTypes[hosts[host]!.type]!;
    this.later(this.faults.nextHostLossMs(host, at, lossPerDay), SIM_EVENT_KIND.hostLoss, host, 0);
    this.later(this.faults.nextDeviceExclusionMs(host, 0, at), SIM_EVENT_KIND.deviceFault, host, 0);
  }

  private armCrash(session: number, k: number, at: number): void {
    this.later(this.faults.nextContainerCrashMs(session, k, at), SIM_EVENT_KIND.crash, session, k);
  }

  private later(at: number, kind: number, a: number, b: number): void {
    if (!Number.isFinite(at)) return;
    this.pendingFaults++;
    this.heap.push(at, SIM_EVENT_PRIORITY.fault, kind, a, b);
  }

  /**
   * Whether to drop a random fault, because all users have left or only faults remain in the heap.
   * Each fault schedules the next, so the run would otherwise never end.
   */
  private strikesNobody(): boolean {
    return this.heap.size === this.pendingFaults || this.everybodyLeft();
  }

  private loseHost(host: number, at: number): void {
    this.dispatch({ kind: 'host-lost', at, host });
    this.cluster.forgetHost(host);
  }

  private excludeDevice(host: number, k: number, at: number): void {
    const { state } = this.core;
    const known = state.hosts[host]!;
    if (known.state === 'gone') return;
    const device = this.faults.excludedDevice(host, k, known.spec.gpuMillis / 1000);
    this.dispatch({ kind: 'device-excluded', at, host, device, reason: 'fault' });
    this.later(at + DEVICE_EXCLUDED_MS, SIM_EVENT_KIND.deviceBack, host, device);
    this.later(
      this.faults.nextDeviceExclusionMs(host, k + 1, at),
      SIM_EVENT_KIND.deviceFault,
      host,
      k + 1,
    );
  }

  private crash(session: number, k: number, at: number): void {
    const known = this.core.state.sessions[session];
    if (known === undefined || known.state === 'closed') return;
    this.crashContainer(session, this.faults.crashedReplica(session, k, 1 << 16), at);
    this.armCrash(session, k + 1, at);
  }

  /** Kills one of the session's containers: the one at index `choice`, modulo their number. */
  private crashContainer(session: number, choice: number, at: number): void {
    const known = this.core.state.sessions[session];
    if (known === undefined) return;
    const own = known.replicas
      .filter((replica) => replica.state !== 'missing')
      .map((replica) => replica.container);
    const active = this.core.state.executions.slots[known.active];
    if (own.length === 0 && active !== undefined && active.container !== -1) {
      own.push(active.container);
    }
    if (own.length === 0) return;
    const container = own[choice % own.length]!;
    this.cluster.cancelRead(container, at);
    this.dispatch({ kind: 'container-lost', at, container });
  }

  private scheduledFault(index: number, at: number): void {
    const fault = this.faults.scheduled[index]!;
    const { target, detail } = fault;
    switch (fault.kind) {
      case 'host-loss':
        if (this.core.state.hosts[target] !== undefined) this.loseHost(target, at);
        break;
      case 'device-excluded':
        if (this.core.state.hosts[target] !== undefined) {
          const device = detail ?? 0;
          this.dispatch({ kind: 'device-excluded', at, host: target, device, reason: 'fault' });
        }
        break;
      case 'device-restored':
        if (this.core.state.hosts[target] !== undefined) {
          this.dispatch({ kind: 'device-restored', at, host: target, device: detail ?? 0 });
        }
        break;
      case 'container-crash':
        this.crashContainer(target, detail ?? 0, at);
        break;
      default: // Fault `yield-next`: the session's replicas decline the next `detail` runs.
        this.cluster.yieldNext.set(target, detail ?? 1);
    }
  }
}
