import type { Config } from '../core/config/options.ts';
import type {
  ExecuteCell,
  JoinReplica,
  ParkExecution,
  ProvisionHost,
  ResumeExecution,
  SchedulerEffect,
  StartContainer,
} from '../core/effects.ts';
import { TIMER_KINDS } from '../core/events.ts';
import { hostMbForSuspension } from '../core/gpus/parking-budget.ts';
import { processInContainer } from '../core/state/gpu.ts';
import type { SchedulerState } from '../core/state/state.ts';
import type { Trace } from '../traces/native/trace.ts';
import { advanceCellRun, newCellRun, type SimulatedCellRun } from './cell-run.ts';
import type { FaultPlan } from './chance/faults.ts';
import { GpuUsageModel } from './chance/gpu-usage-model.ts';
import { type LatencyModel, POOL_SESSION_NUMBER } from './chance/latency.ts';
import { SessionDataSizes } from './chance/session-data-sizes.ts';
import type { EventHeap } from './event-heap.ts';
import { SIM_EVENT_KIND, SIM_EVENT_PRIORITY } from './event-kinds.ts';
import { GpuHandoverTimeModel, handoverWorkOf } from './gpu-handover-times.ts';
import { SharedGpuRunSimulator } from './shared-gpu-runs.ts';
import { SharedGpuModel } from './shared-gpus.ts';

/**
 * The simulated hosts, containers and stores. Answers each effect with its outcome event after a
 * random delay, and makes no scheduling decisions.
 */
export class SimCluster {
  /**
   * the simulated progress of each running cell, at the cell's index in the scheduler's execution
   * table
   */
  readonly runs: SimulatedCellRun[] = [];
  /**
   * for each container that is joining a kernel: the time for its Raft commits and for reading
   * state
   */
  readonly joins = new Map<number, { migrationMs: number; stateReadMs: number }>();
  /** by session: how many more times an injected fault makes the chosen replica decline a cell */
  readonly yieldNext = new Map<number, number>();
  private readonly state: SchedulerState;
  private readonly config: Config;
  private readonly trace: Trace;
  private readonly heap: EventHeap;
  private readonly latencies: LatencyModel;
  private readonly faults: FaultPlan;
  private readonly traits: SessionDataSizes;
  private readonly cards: GpuHandoverTimeModel;
  readonly habits: GpuUsageModel;
  /** undefined unless cells share GPUs */
  readonly shared: SharedGpuRunSimulator | undefined;
  /**
   * by session: the work that its current cell did before being suspended, in ms at normal speed
   */
  private readonly workDone: Float64Array;
  /** for each session: number of its latest cell that finished running; -1 before the first */
  private readonly lastCell: Int32Array;
  /** by session: id of the container that ran its latest cell; -1 before the first cell */
  private readonly lastExecutor: Int32Array;
  /** for each session: id of the container that was started for its next cell; -1 for none */
  private readonly startedFor: Int32Array;
  /** by container id: when the latest cell in that container released its GPUs */
  private readonly leftAt = new Map<number, number>();
  /** when a data set's download to a host ends; the key is host * number of data sets + data set */
  private readonly datasetReady = new Map<number, number>();
  /** by host: when its network link finishes the state transfers in progress */
  private readonly linkFreeAt = new Map<number, number>();
  /** each joining container's part of its host's link to the store */
  readonly reads = new Map<number, { host: number; readMs: number; endsAt: number }>();
  /** for each session: 1 if its kernel's variables were not saved after its latest cell, else 0 */
  private readonly isUnsaved: Uint8Array;
  /**
   * for each session: when the checkpoint triggered by its latest idle timeout will be fully
   * written; 0 for none
   */
  readonly checkpointedAt: Float64Array;
  private readonly hasFaults: boolean;
  private readonly renews: boolean;

  constructor(
    state: SchedulerState,
    trace: Trace,
    heap: EventHeap,
    latencies: LatencyModel,
    faults: FaultPlan,
  ) {
    const { config } = state;
    this.state = state;
    this.config = config;
    this.trace = trace;
    this.heap = heap;
    this.latencies = latencies;
    this.faults = faults;
    this.traits = new SessionDataSizes(trace, latencies, config);
    this.habits = new GpuUsageModel(trace, config, this.traits);
    // Only kernels have state to save, and a job log may have millions of sessions.
    const kernels = state.keepsKernels ? trace.sessions.count : 0;
    this.cards = new GpuHandoverTimeModel(config, kernels, latencies, this.traits, this.habits);
    this.shared = state.sharesGpus
      ? new SharedGpuRunSimulator({
          state,
          heap,
          gpus: new SharedGpuModel(state, trace.sessions.count, this.traits, this.habits),
          habits: this.habits,
          costs: this.cards,
          scheduleEnd: (run) => this.scheduleEnd(run.execution, run),
        })
      : undefined;
    this.workDone = new Float64Array(trace.sessions.count);
    this.lastCell = new Int32Array(trace.sessions.count).fill(-1);
    this.lastExecutor = new Int32Array(trace.sessions.count).fill(-1);
    this.startedFor = new Int32Array(trace.sessions.count).fill(-1);
    this.isUnsaved = new Uint8Array(trace.sessions.count);
    this.checkpointedAt = new Float64Array(trace.sessions.count);
    this.renews = config.renewalMs.length > 0;
    this.hasFaults = config.containerFailureShare > 0 || config.yieldShare > 0;
  }

  /** Simulates one of the scheduler's effects, and schedules the event that reports its outcome. */
  perform(effect: SchedulerEffect, now: number): void {
    switch (effect.kind) {
      case 'execute':
        this.execute(effect, now);
        break;
      case 'set-timer':
        this.heap.push(
          effect.timer === 'reclaim' ? this.reclaimAt(effect.key, effect.at) : effect.at,
          effect.timer === 'scaling' ? SIM_EVENT_PRIORITY.scaling : SIM_EVENT_PRIORITY.timer,
          SIM_EVENT_KIND.timer,
          TIMER_KINDS.indexOf(effect.timer),
          effect.key,
        );
        break;
      case 'start-container':
        this.startContainer(effect, now);
        break;
      case 'join-replica':
        this.joinReplica(effect, now);
        break;
      case 'provision-host':
        this.provision(effect, now);
        break;
      case 'release-host':
        this.push(
          now + this.latencies.hostStopMs(effect.host),
          SIM_EVENT_KIND.hostReleased,
          effect.host,
        );
        break;
      case 'set-rate':
        this.setRate(effect.execution, effect.ticket, effect.rate, now);
        break;
      case 'suspend':
        this.suspend(effect.execution, effect.ticket, now);
        break;
      case 'park-execution':
        this.park(effect, now);
        break;
      case 'resume-execution':
        this.resume(effect, now);
        break;
      case 'hibernate': {
        const savedAt = now + this.cards.untilSavedMs(effect.session, now);
        this.push(savedAt, SIM_EVENT_KIND.hibernated, effect.session);
        break;
      }
      case 'vacate-gpu':
        this.shared!.vacate(effect, now);
        break;
      case 'abort':
        this.shared?.stop(this.runs[effect.execution]!, now);
        this.runs[effect.execution]!.ticket = 0;
        this.workDone[this.runs[effect.execution]!.session] = 0;
        break;
      case 'reply':
        this.workDone[effect.session] = 0;
        break;
      default: // Other effects take no simulated time. `reclaimAt` accounts for checkpoints.
    }
  }

  private push(at: number, kind: number, a: number, b = 0): void {
    this.heap.push(at, SIM_EVENT_PRIORITY.outcome, kind, a, b);
  }

  /**
   * Delays an idle timeout by the time to write the kernel's checkpoint, since core frees the GPUs
   * as soon as the timer fires. A cell that arrives during the write finds its kernel running.
   */
  private reclaimAt(session: number, idleAt: number): number {
    if (!this.config.reclaimKeepsState || this.isUnsaved[session] === 0) return idleAt;
    const cell = this.lastCell[session]!;
    const copiedAt = idleAt + this.latencies.deviceUnloadMs(this.traits.modelMb(session, cell));
    const writtenAt = copiedAt + this.writeMs({ session, cell, attempt: 0 }, copiedAt);
    this.checkpointedAt[session] = writtenAt;
    return writtenAt;
  }

  private provision({ host }: ProvisionHost, now: number): void {
    const fails = this.faults.scaleOutFails(host, now);
    // A fixed cluster is up when the trace begins. If its hosts booted one after another, the first
    // would get every notebook that is open by then.
    const isUp = this.config.fixed && now === 0;
    const at = isUp ? now : now + this.latencies.hostStartMs(host);
    this.push(at, fails ? SIM_EVENT_KIND.hostFailed : SIM_EVENT_KIND.hostUp, host);
  }

  private startContainer(effect: StartContainer, now: number): void {
    const { session, container, host, cell, attempt, start } = effect;
    // Choose the three numbers that seed the container's random start time. A pool container has no
    // session or cell, so its id is used instead.
    const [a, b, c] =
      session === -1 ? [POOL_SESSION_NUMBER, container, 0] : [session, cell, attempt];
    if (session !== -1) this.fetchDataset(session, Math.max(0, cell), host, now);
    if (session !== -1) this.startedFor[session] = container;
    let ms = 0;
    if (start !== 'same' && session !== -1 && cell === -1)
      ms = this.latencies.openingStartMs(start, a, b, c);
    else if (start === 'cold') ms = this.latencies.coldStartMs(a, b, c);
    else if (start === 'prewarmed') {
      const idleMs = now - (this.leftAt.get(container) ?? Number.NEGATIVE_INFINITY);
      const isReady = this.latencies.renewalMs(a, b, c) <= idleMs;
      ms = isReady ? this.latencies.prewarmedStartMs(a, b, c) : this.latencies.coldStartMs(a, b, c);
    }
    ms = Math.round(ms * this.faults.slowStartFactorAt(now));
    const fails = this.hasFaults && this.faults.containerStartFails(a, b, c);
    this.push(
      now + ms,
      fails ? SIM_EVENT_KIND.containerFailed : SIM_EVENT_KIND.containerStarted,
      container,
    );
  }

  /** Starts the download of the session's data set to the host, unless it is there or coming. */
  private fetchDataset(session: number, cell: number, host: number, now: number): number {
    const { firstCell } = this.trace.sessions;
    if (firstCell[session + 1]! === firstCell[session]!) return now;
    const dataset = this.traits.dataset(session, cell);
    if (dataset === -1) return now;
    const key = host * this.latencies.datasets.length + dataset;
    const known = this.datasetReady.get(key);
    if (known !== undefined) return known;
    const starts = this.faults.storeServesAtMs(now);
    const ready = starts + this.latencies.datasetDownloadMs(dataset, session, host);
    this.datasetReady.set(key, ready);
    return ready;
  }

  private joinReplica(effect: JoinReplica, now: number): void {
    const { session, cell, attempt, container } = effect;
    const migrationMs = effect.commits
      ? this.latencies.migrationCommitsMs(this.config.replicas, session, cell, attempt)
      : 0;
    let stateReadMs = 0;
    if (effect.readState) {
      const bytes = this.traits.stateBytes(session, this.lastCell[session]!);
      const savedAt = now + Math.max(migrationMs, this.cards.untilSavedMs(session, now));
      const starts = this.faults.storeServesAtMs(savedAt) - now - migrationMs;
      const readMs = this.latencies.stateReadMs(bytes, session, cell, attempt);
      const linkMs = (this.linkFreeAt.get(effect.host) ?? 0) - now - migrationMs;
      stateReadMs = Math.max(starts, linkMs) + readMs;
      const endsAt = now + migrationMs + Math.max(0, linkMs) + readMs;
      this.linkFreeAt.set(effect.host, endsAt);
      this.reads.set(container, { host: effect.host, readMs, endsAt });
    }
    this.joins.set(container, { migrationMs, stateReadMs });
    this.push(now + migrationMs + stateReadMs, SIM_EVENT_KIND.replicaJoined, container);
  }

  /** Frees the link's time that a crashed container has not used for reading its state. */
  cancelRead(container: number, now: number): void {
    const read = this.reads.get(container);
    const freeAt = read && this.linkFreeAt.get(read.host);
    if (read === undefined || freeAt === undefined) return;
    this.linkFreeAt.set(read.host, freeAt - Math.max(0, Math.min(read.readMs, read.endsAt - now)));
  }

  /** Simulates waking a hibernated replica: its process starts and loads the kernel's variables. */
  wake(session: number, container: number, now: number): void {
    const { rebuildMs, stateLoadMbPerS } = this.config;
    const bytes = this.traits.stateBytes(session, this.lastCell[session]!);
    const ms = Math.round(rebuildMs + bytes / 1000 / stateLoadMbPerS);
    this.push(now + ms, SIM_EVENT_KIND.containerStarted, container);
  }

  private execute(effect: ExecuteCell, now: number): void {
    const { session, cell, attempt, execution, ticket, host } = effect;
    let run = this.runs[execution];
    if (run === undefined) {
      run = newCellRun(execution);
      this.runs[execution] = run;
    }
    run.ticket = ticket;
    run.session = session;
    run.cell = cell;
    run.attempt = attempt;
    run.container = effect.container;
    run.host = host;
    run.executedAt = now;
    run.voters = effect.voters;
    run.writeState = effect.writeState;
    const { voters, container } = effect;
    const returns = effect.readState && this.startedFor[session] !== container;
    const changes = this.lastExecutor[session] !== container && (voters > 1 || returns);
    this.startedFor[session] = -1;
    run.electionMs = this.latencies.electionMs(voters, session, cell, attempt, changes);
    if (this.yields(effect)) {
      run.releaseAt = -1;
      this.push(now + run.electionMs, SIM_EVENT_KIND.yielded, execution, ticket);
      return;
    }
    this.lastExecutor[session] = effect.container;
    run.stateReadMs = this.stateReadMs(effect, now);
    run.workMs = this.durationMs(session, cell) - this.workDone[session]!;
    this.chargeDevices(effect, run, now + run.stateReadMs + run.electionMs);
    run.startAt = now + run.stateReadMs + run.electionMs + run.deviceLoadMs;
    run.doneMs = 0;
    run.rate = effect.rate;
    run.ownRate = effect.rate;
    run.slowedMs = 0;
    run.rateSince = run.startAt;
    run.sharedGpu = -1;
    if (effect.gpuMillis > 0) this.shared?.begin(run);
    if (effect.cards?.claim === undefined) this.scheduleEnd(execution, run);
    else this.shared!.awaitCode(run, effect.cards);
  }

  private chargeDevices(effect: ExecuteCell, run: SimulatedCellRun, at: number): void {
    const plan = effect.gpuMillis > 0 ? effect.cards : undefined;
    const isScript = plan?.claim !== undefined && this.habits.runsScripts(run.session);
    run.staysOnGpus = plan !== undefined && !isScript;
    run.cards = plan && handoverWorkOf(plan);
    if (plan !== undefined) {
      // A script loads its own model, within the cell's run time.
      run.deviceLoadMs = isScript
        ? Math.round(this.cards.clearMs(run.session, plan, at))
        : this.cards.loadMs(effect, plan, at);
      run.deviceUnloadMs = isScript ? 0 : this.cards.unloadMs(run);
      return;
    }
    const modelMb = this.traits.modelMb(effect.session, effect.cell);
    run.deviceLoadMs =
      effect.loadDevice && effect.gpuMillis > 0 ? this.latencies.deviceLoadMs(modelMb) : 0;
    run.deviceUnloadMs =
      effect.unloadDevice && effect.gpuMillis > 0 ? this.latencies.deviceUnloadMs(modelMb) : 0;
  }

  private yields(effect: ExecuteCell): boolean {
    const { session, cell, attempt, voters } = effect;
    if (voters === 0) return false;
    const left = this.yieldNext.get(session);
    if (left !== undefined) {
      if (left > 1) this.yieldNext.set(session, left - 1);
      else this.yieldNext.delete(session);
      return true;
    }
    return this.hasFaults && this.faults.yields(session, cell, attempt * 8 + effect.replica);
  }

  /**
   * Time before the cell has its inputs: the longer of the state read and the data set download.
   */
  private stateReadMs(effect: ExecuteCell, now: number): number {
    const { session, cell, attempt, host } = effect;
    const datasetMs = Math.max(0, this.fetchDataset(session, cell, host, now) - now);
    if (!effect.readState) return datasetMs;
    const bytes = this.traits.stateBytes(session, this.lastCell[session]!);
    const waits = this.faults.storeServesAtMs(now) - now;
    const readMs = waits + this.latencies.stateReadMs(bytes, session, cell, attempt);
    return Math.max(datasetMs, readMs);
  }

  private durationMs(session: number, cell: number): number {
    return this.trace.cells.durationMs[this.trace.sessions.firstCell[session]! + cell]!;
  }

  private scheduleEnd(execution: number, run: SimulatedCellRun): void {
    run.endAt = Math.round(run.rateSince + (run.workMs - run.doneMs) / run.rate);
    run.writeMs = 0;
    if (run.writeState === 'critical')
      run.writeMs = this.writeMs(run, run.endAt + run.deviceUnloadMs);
    else if (this.config.releaseAfter === 'commit') run.writeMs = this.smallCommitMs(run);
    run.releaseAt = run.endAt + run.deviceUnloadMs + run.writeMs;
    this.push(run.releaseAt, SIM_EVENT_KIND.released, execution, run.ticket);
  }

  private writeMs(run: Pick<SimulatedCellRun, 'session' | 'cell' | 'attempt'>, at: number): number {
    const bytes = this.traits.stateBytes(run.session, run.cell);
    const waits = this.faults.storeServesAtMs(at) - at;
    return waits + this.latencies.stateWriteMs(bytes, run.session, run.cell, run.attempt);
  }

  /**
   * Time to commit a cell's small variables to the kernel's Raft log; 0 if the cell's reply does
   * not wait for that commit. A kernel with a single replica also commits, to its own log.
   */
  private smallCommitMs({ session, cell, attempt, voters, writeState }: SimulatedCellRun): number {
    const isCommitted = writeState === 'background' || (writeState === 'none' && voters <= 1);
    if (!isCommitted || this.config.replyAfter === 'run') return 0;
    return this.latencies.raftCommitMs(voters, session, cell, attempt);
  }

  /** Records that a run has released its GPUs, and schedules the cell's reply. */
  released(execution: number, run: SimulatedCellRun, now: number): void {
    const { session, cell, attempt } = run;
    this.lastCell[session] = cell;
    this.isUnsaved[session] = Number(run.writeState === 'none');
    run.keeps = run.staysOnGpus ? this.cards.released(run, now) : undefined;
    this.shared?.released(run, now);
    if (this.renews) this.leftAt.set(run.container, now);
    run.commitMs = this.config.releaseAfter === 'commit' ? 0 : this.smallCommitMs(run);
    if (run.writeState === 'background' && this.config.replyAfter === 'write') {
      run.commitMs += this.writeMs(run, now + run.commitMs);
    }
    run.replyMs = this.latencies.replyHopMs(session, cell, attempt);
    run.releaseAt = -1;
    this.push(now + run.commitMs + run.replyMs, SIM_EVENT_KIND.replied, execution, run.ticket);
  }

  private setRate(execution: number, ticket: number, rate: number, now: number): void {
    const run = this.runs[execution]!;
    // Ignore a stale run, or one whose code has ended: the rate affects only the speed of user
    // code.
    if (run.ticket !== ticket || now >= run.endAt) return;
    advanceCellRun(run, now);
    run.rate = rate * (run.rate / run.ownRate);
    run.ownRate = rate;
    if (run.sharedGpu === -1 || run.releaseAt !== -1) this.scheduleEnd(execution, run);
  }

  private suspend(execution: number, ticket: number, now: number): void {
    const run = this.runs[execution]!;
    if (run.ticket !== ticket || now >= run.endAt) return; // the run is stale or ending
    this.shared?.stop(run, now);
    if (now < run.startAt) {
      // The cell's code has not begun, so cut the times for reading state, choosing a replica and
      // loading the model to what has elapsed.
      run.stateReadMs = Math.min(run.stateReadMs, now - run.executedAt);
      const read = run.stateReadMs;
      run.electionMs = Math.min(run.electionMs, now - run.executedAt - read);
      run.deviceLoadMs = now - run.executedAt - read - run.electionMs;
      run.startAt = now;
      run.endAt = now;
    } else {
      run.doneMs += (now - run.rateSince) * run.rate;
      run.endAt = now;
    }
    this.workDone[run.session]! += run.doneMs;
    run.releaseAt = -1;
    const writeMs = this.writeMs(run, now + run.deviceUnloadMs);
    this.push(now + run.deviceUnloadMs + writeMs, SIM_EVENT_KIND.suspended, execution, ticket);
  }

  /**
   * Simulates a request to pause a running cell. Unless the request is refused, the cell's code
   * stops at once, and its GPUs are free once its GPU state has moved to host memory.
   */
  private park({ execution, ticket, mostMb }: ParkExecution, now: number): void {
    const run = this.runs[execution]!;
    const usedMb = run.sharedGpu === -1 ? this.cards.runningMb(run) : this.shared!.usedMb(run);
    const kind = 'suspension-refused';
    let ms = 0;
    if (now < run.startAt || now >= run.endAt || run.releaseAt === -1)
      run.suspension = { kind, why: 'busy' };
    else if (!this.cards.canPark(run.session)) run.suspension = { kind, why: 'unparkable' };
    else if (usedMb > mostMb || this.overfillsRam(run, usedMb))
      run.suspension = { kind, why: 'large', usedMb };
    else {
      advanceCellRun(run, now);
      this.shared?.stop(run, now);
      run.endAt = Number.POSITIVE_INFINITY;
      run.releaseAt = -1;
      run.suspension = { kind: 'execution-parked', usedMb };
      ms = this.cards.suspendMs(run);
    }
    this.push(now + ms, SIM_EVENT_KIND.suspension, execution, ticket);
  }

  /** Whether the run's memory would not fit beside that of the runs which its host is parking. */
  private overfillsRam(run: SimulatedCellRun, usedMb: number): boolean {
    const host = this.state.hosts[run.host]!;
    let parkingMb = 0;
    let returningMb = 0;
    for (const { slot, state, nomination, container } of this.state.runs!.on(host.id)) {
      // `runs` has no entry yet for a cell that the scheduler started in this same step.
      const suspension = this.runs[slot]?.suspension;
      if (nomination?.isDue) returningMb += processInContainer(host, container)?.keptMb ?? 0;
      const isParking = state === 'suspending' && suspension?.kind === 'execution-parked';
      if (isParking && slot !== run.execution) parkingMb += suspension.usedMb!;
    }
    return (
      parkingMb > 0 && parkingMb + usedMb > hostMbForSuspension(this.state, host) + returningMb
    );
  }

  private resume({ execution, ticket, rate, cards }: ResumeExecution, now: number): void {
    const run = this.runs[execution]!;
    run.rate = rate;
    run.ownRate = rate;
    run.rateSince = now + this.cards.resumeMs(run, cards, now);
    run.suspension = { kind: 'execution-resumed', cards: cards && handoverWorkOf(cards) };
    this.push(run.rateSince, SIM_EVENT_KIND.suspension, execution, ticket);
    if (cards?.claim === undefined) this.scheduleEnd(execution, run);
    else this.shared!.awaitCode(run, cards);
  }

  /** Forgets the downloaded data sets and network transfers of a host that is gone. */
  forgetHost(host: number): void {
    this.linkFreeAt.delete(host);
    const count = this.latencies.datasets.length;
    for (let dataset = 0; dataset < count; dataset++) {
      this.datasetReady.delete(host * count + dataset);
    }
  }
}
