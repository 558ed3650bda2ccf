import type {
  ExecuteCell,
  JoinReplica,
  SchedulerEffect,
  StartContainer,
} from '../../core/effects.ts';
import type {
  ExecutionReleased,
  ExecutionReplied,
  ReplicaJoined,
  SchedulerEvent,
} from '../../core/events.ts';
import type { GpuHandoverReport } from '../../core/state/idle-gpu-state.ts';
import { quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import { prewarmRenewalSamples } from './prewarm-renewal-samples.ts';
import { type JournalPart, replayJournalPart } from './read-journal.ts';

/** Durations in ms, one per occurrence in a live run, of each step that the simulator models. */
export interface StepDurationSamples {
  /** time for a cell's request to travel from the client to the scheduler */
  readonly requestHop: number[];
  readonly replyHop: number[];
  /**
   * Time to elect the kernel replica that runs a cell and bring its state up to date, for cells
   * that ran on the same replica as the previous cell.
   */
  readonly election: number[];
  /**
   * Time to elect the kernel replica that runs a cell and load the kernel's state there, for cells
   * that ran on a different replica than the previous cell.
   */
  readonly executorChange: number[];
  /** time for an already running kernel with only one replica (so no election) to begin a cell */
  readonly soloStart: number[];
  readonly stateCommit: number[];
  readonly soloCommit: number[];
  readonly deviceLoad: number[];
  /** time that a cell waited for other kernels' processes to be parked (moved off its GPUs) */
  readonly park: number[];
  readonly processEnd: number[];
  /**
   * Time that a cell waited for its kernel's GPU memory to be copied back from host memory, when no
   * other process had to leave the GPUs first.
   */
  readonly restore: number[];
  readonly parkAndRestore: number[];
  readonly rebuild: number[];
  /** time to start a container for a newly opened kernel, before the kernel's first cell */
  readonly openingStart: number[];
  /**
   * Time to start a new (not prewarmed) container while a cell waits. For a container that serves
   * just one cell, this includes the remaining setup until the cell begins.
   */
  readonly coldStart: number[];
  readonly poolStart: number[];
  /** time to start a prewarmed container while a cell waits */
  readonly prewarmedStart: number[];
  /** time from a container's return to the prewarm pool until it has a fresh kernel process */
  readonly renewal: number[];
  readonly hostStart: number[];
  /** time for the Raft commits that add a migrated replica, after its new process has started */
  readonly migration: number[];
  /** time to load a kernel's large variables into a migrated replica, or before a cell */
  readonly stateRead: number[];
  /** time to store a kernel's large variables after a cell, if the cell's reply waits for that */
  readonly stateWrite: number[];
}

/** Whether a process was moved or ended for the cell. Parking for a reserve delays no cell. */
function hasDelayed(work: GpuHandoverReport | undefined): work is GpuHandoverReport {
  return work !== undefined && (work.process !== 'kept' || work.parkings + work.restarts > 0);
}

function gpuStep(gpus: GpuHandoverReport | undefined): keyof StepDurationSamples {
  if (!hasDelayed(gpus)) return 'deviceLoad';
  if (gpus.process === 'rebuilt') return 'rebuild';
  if (gpus.process === 'restored') return gpus.parkings > 0 ? 'parkAndRestore' : 'restore';
  return gpus.parkings > 0 ? 'park' : 'processEnd';
}

export function emptyStepDurationSamples(): StepDurationSamples {
  return {
    requestHop: [],
    replyHop: [],
    election: [],
    executorChange: [],
    soloStart: [],
    stateCommit: [],
    soloCommit: [],
    deviceLoad: [],
    park: [],
    processEnd: [],
    restore: [],
    parkAndRestore: [],
    rebuild: [],
    openingStart: [],
    coldStart: [],
    poolStart: [],
    prewarmedStart: [],
    renewal: [],
    hostStart: [],
    migration: [],
    stateRead: [],
    stateWrite: [],
  };
}

/**
 * Collects the step durations of a recorded run by replaying it.
 * @param isCounted selects the sessions; steps that belong to no session always count
 */
export function collectStepDurations(
  part: JournalPart,
  isCounted: (session: number) => boolean = () => true,
): StepDurationSamples {
  const collector = new Collector(isCounted);
  replayJournalPart(part, {
    watch: () => undefined,
    before: () => undefined,
    after: (event, effects) => {
      collector.event(event);
      for (const effect of effects) collector.effect(effect, event.at);
    },
  });
  collector.end();
  return collector.samples;
}

/** A container start that the scheduler requested in the replayed run, with its timing. */
interface SeenStart {
  readonly effect: StartContainer;
  readonly at: number;
  /** time for which the container had been idle since its last cell; Infinity if it ran none */
  readonly idleMs: number;
  /** when the container's process started; -1 until then */
  startedAt: number;
  /** time from the start of the container's process until its cell began, without state loading */
  untilCellMs: number;
}

/** A kernel replica that migrates to another host in the replayed run, with its timing. */
interface SeenJoin {
  readonly effect: JoinReplica;
  event?: ReplicaJoined;
  /** time spent loading state before the replica's first cell */
  readMs: number;
}

/**
 * A cell execution in progress: the scheduler's `execute` command, and the events seen for it so
 * far.
 */
interface SeenRun {
  readonly effect: ExecuteCell;
  readonly changes: boolean;
  released?: ExecutionReleased;
  /** when the scheduler last asked to suspend or resume this execution */
  askedAt?: number;
}

/** Derives step durations from the events and effects of a replay. */
class Collector {
  readonly samples = emptyStepDurationSamples();
  readonly #isCounted: (session: number) => boolean;
  readonly #starts: SeenStart[] = [];
  /** the most recent start request of each container, by container number */
  readonly #latest = new Map<number, SeenStart>();
  /** time at which the scheduler requested each new host, by host number */
  readonly #hosts = new Map<number, number>();
  /** replicas that joined or are joining a kernel after a migration, by container number */
  readonly #joins = new Map<number, SeenJoin>();
  /** cell executions in progress, by execution number */
  readonly #runs = new Map<number, SeenRun>();
  /** the container that ran each session's latest cell, by session number */
  readonly #executors = new Map<number, number>();
  /** time at which each container last finished a cell, by container number */
  readonly #leftAt = new Map<number, number>();
  /** tickets of the runs that wait in a failed allocation */
  readonly #awaitingMemory = new Set<number>();

  constructor(isCounted: (session: number) => boolean) {
    this.#isCounted = isCounted;
  }

  effect(effect: SchedulerEffect, at: number): void {
    switch (effect.kind) {
      case 'start-container':
        if (effect.start !== 'same') this.#asked(effect, at);
        break;
      case 'provision-host':
        this.#hosts.set(effect.host, at);
        break;
      case 'join-replica':
        this.#joins.set(effect.container, { effect, readMs: 0 });
        break;
      case 'execute': {
        const { execution, session, container } = effect;
        const changes = this.#executors.get(session) !== container;
        this.#runs.set(execution, { effect, changes });
        break;
      }
      case 'park-execution':
      case 'resume-execution':
        Object.assign(this.#runs.get(effect.execution) ?? {}, { askedAt: at });
        break;
      default: // other effects start no step whose duration the simulator models
    }
  }

  event(event: SchedulerEvent): void {
    switch (event.kind) {
      case 'cell-submitted':
        this.#add('requestHop', event.session, event.at - event.submittedAt);
        break;
      case 'container-started':
        this.#started(event.container, event.at);
        break;
      case 'host-up': {
        const asked = this.#hosts.get(event.host);
        if (asked !== undefined) this.samples.hostStart.push(event.at - asked);
        break;
      }
      case 'replica-joined': {
        const join = this.#joins.get(event.container);
        if (join !== undefined) join.event = event;
        break;
      }
      case 'execution-released': {
        const run = this.#runs.get(event.execution);
        if (run === undefined || run.effect.ticket !== event.ticket) break;
        run.released = event;
        this.#executors.set(run.effect.session, run.effect.container);
        this.#leftAt.set(run.effect.container, event.at);
        break;
      }
      case 'memory-awaited':
        this.#awaitingMemory.add(event.ticket);
        break;
      case 'execution-parked':
      case 'execution-resumed': {
        const { askedAt, effect } = this.#runs.get(event.execution) ?? {};
        if (askedAt === undefined || effect?.ticket !== event.ticket) break;
        // A cell that has waited for memory on its GPU resumes without being restored.
        const hasWaited = this.#awaitingMemory.delete(event.ticket);
        if (hasWaited && event.kind === 'execution-resumed' && !hasDelayed(event.cards)) break;
        const afterParking = event.kind === 'execution-resumed' && (event.cards?.parkings ?? 0) > 0;
        const step = event.kind === 'execution-parked' ? 'park' : 'restore';
        this.#add(afterParking ? 'parkAndRestore' : step, effect.session, event.at - askedAt);
        break;
      }
      case 'execution-replied':
        this.#replied(event);
        break;
      default: // other events carry no step durations
    }
  }

  #add(step: keyof StepDurationSamples, session: number, ms: number): void {
    if (session === -1 || this.#isCounted(session)) this.samples[step].push(ms);
  }

  #asked(effect: StartContainer, at: number): void {
    const idleMs = at - (this.#leftAt.get(effect.container) ?? Number.NEGATIVE_INFINITY);
    const start = { effect, at, idleMs, startedAt: -1, untilCellMs: 0 };
    this.#starts.push(start);
    this.#latest.set(effect.container, start);
  }

  /**
   * Records when a container's process started. A migrating replica reports `container-started`
   * twice, and only the second report means that its process runs. Other repeated reports are
   * ignored: they are restarts that no cell waited for.
   */
  #started(container: number, now: number): void {
    const start = this.#latest.get(container);
    if (start === undefined) return;
    const join = this.#joins.get(container);
    const isMoving = join !== undefined && join.event === undefined;
    if (start.startedAt === -1 || isMoving) start.startedAt = now;
  }

  #replied(event: ExecutionReplied): void {
    const run = this.#runs.get(event.execution);
    const released = run?.released;
    if (run === undefined || released === undefined || released.ticket !== event.ticket) return;
    this.#runs.delete(event.execution);
    const { effect, changes } = run;
    const { session, voters, container } = effect;
    this.#add('replyHop', session, event.replyMs);
    if (effect.gpuMillis > 0) this.#add(gpuStep(released.cards), session, released.deviceLoadMs);
    let { stateReadMs, electionMs } = released;
    const join = this.#joins.get(container);
    if (join?.effect.readState && join.effect.cell === effect.cell) {
      // A moved replica's state read before its first cell counts as part of the migration.
      join.readMs = stateReadMs;
      stateReadMs = 0;
    } else if (effect.readState) {
      this.#add('stateRead', session, stateReadMs);
      stateReadMs = 0;
    }
    electionMs += stateReadMs;
    const start = this.#latest.get(container);
    const isFor = start?.effect.session === session && start.effect.cell === effect.cell;
    if (voters <= 1 && isFor && start !== undefined) start.untilCellMs = electionMs;
    // A kernel with one replica ran this cell in a different container than its previous cell, so
    // the kernel had to be set up there. Count that time like a switch to another replica.
    else if (voters <= 1 && changes && effect.readState)
      this.#add('executorChange', session, electionMs);
    else if (voters <= 1) this.#add('soloStart', session, electionMs);
    else this.#add(changes ? 'executorChange' : 'election', session, electionMs);
    const commitMs = released.stateCommitMs + event.stateCommitMs;
    if (effect.writeState === 'critical') this.#add('stateWrite', session, commitMs);
    else this.#add(voters <= 1 ? 'soloCommit' : 'stateCommit', session, commitMs);
  }

  /**
   * Computes the durations of container starts and replica migrations, which each span several
   * events. Call this method once, after the last replayed event.
   */
  end(): void {
    const done = this.#starts.filter(({ startedAt }) => startedAt !== -1);
    for (const start of done) {
      const { session, cell } = start.effect;
      if (session === -1) continue;
      if (cell === -1) this.#add('openingStart', session, lasted(start));
      else if (start.effect.start === 'cold') this.#add('coldStart', session, lasted(start));
      else if (start.idleMs === Infinity) this.#add('prewarmedStart', session, lasted(start));
    }
    this.#pooled(done);
    this.#retaken(
      done.filter(({ effect, idleMs }) => effect.start === 'prewarmed' && idleMs < Infinity),
    );
    for (const [container, { effect, event, readMs }] of this.#joins) {
      if (event === undefined) continue;
      const since = this.#latest.get(container)?.startedAt ?? event.at - event.migrationMs;
      this.#add('migration', effect.session, event.at - event.stateReadMs - since);
      if (effect.readState) this.#add('stateRead', effect.session, event.stateReadMs + readMs);
    }
  }

  /**
   * Collects the durations of container starts for the prewarm pool. Starts that overlap the
   * opening of kernels are slowed by contention, which the simulator does not model, so they are
   * excluded unless there are no others.
   */
  #pooled(starts: readonly SeenStart[]): void {
    const opening = starts.filter(({ effect: { session, cell } }) => session !== -1 && cell === -1);
    const all = starts.filter(({ effect }) => effect.session === -1);
    const [first, last] = [
      Math.min(...opening.map(({ at }) => at)),
      Math.max(...opening.map(({ startedAt }) => startedAt)),
    ];
    const apart = all.filter(({ at, startedAt }) => startedAt < first || at > last);
    this.samples.poolStart.push(...(apart.length > 0 ? apart : all).map(lasted));
  }

  /**
   * Classifies each start of a reused pool container as prewarmed or cold. The threshold is the
   * geometric mean of the median prewarmed start time and the median cold start time.
   */
  #retaken(starts: readonly SeenStart[]): void {
    const { coldStart, poolStart, prewarmedStart } = this.samples;
    const coldMs = medianOf(coldStart.length > 0 ? coldStart : poolStart);
    const between = Math.sqrt(coldMs * Math.max(1, medianOf(prewarmedStart)));
    const taken = starts
      .filter(({ effect }) => this.#isCounted(effect.session))
      .map((start) => ({ ...start, isReady: !(lasted(start) > between) }));
    this.samples.renewal.push(...prewarmRenewalSamples(taken));
    for (const start of taken) (start.isReady ? prewarmedStart : coldStart).push(lasted(start));
  }
}

function medianOf(values: readonly number[]): number {
  return quantileSorted(sortedCopy(Float64Array.from(values)), 0.5);
}

/** Duration of a container start in ms, from the request until the waiting cell, if any, began. */
function lasted({ at, startedAt, untilCellMs }: SeenStart): number {
  return startedAt - at + untilCellMs;
}
