import type { Effect, Execute, JoinReplica, StartContainer } from '../../core/effects.ts';
import type {
  Event,
  ExecutionReleased,
  ExecutionReplied,
  ReplicaJoined,
} from '../../core/events.ts';
import type { GpuWork } from '../../core/gpus/kept.ts';
import { quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import { type JournalPart, replayPart } from './journal.ts';
import { renewalSamples } from './renewal.ts';

/** Durations in ms, one per occurrence in a live run, of each step that the simulator models. */
export interface StepSamples {
  /** time for a cell's request to travel from the client to the scheduler */
  readonly requestHop: number[];
  readonly replyHop: number[];
  /** time to elect the replica that also ran the previous cell, until its state is up to date */
  readonly election: number[];
  /**
   * Time to elect a different replica than for the previous cell, including its loading of state.
   */
  readonly executorChange: number[];
  /** time for a running single-replica kernel to begin a cell; takes the place of an election */
  readonly soloStart: number[];
  readonly stateCommit: number[];
  readonly soloCommit: number[];
  readonly deviceLoad: number[];
  /** a cell's wait for other processes to be parked (moved off its GPUs) when its own is ready */
  readonly park: number[];
  readonly processEnd: number[];
  /** a cell's wait for its own parked process to be restored to GPUs that are already free */
  readonly restore: number[];
  readonly parkAndRestore: number[];
  readonly rebuild: number[];
  /** start of a new kernel, which its user waits for before the first cell */
  readonly openingStart: number[];
  /**
   * Cold start of a replica or container that a cell waits for. A container made for one cell is
   * timed until the cell starts, because a quicker container start leaves more to do afterwards.
   */
  readonly coldStart: number[];
  readonly poolStart: number[];
  /** start of a prewarmed container that a cell waits for */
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

function gpuStep(gpus: GpuWork | undefined): keyof StepSamples {
  if (gpus === undefined) return 'deviceLoad';
  if (gpus.process === 'rebuilt') return 'rebuild';
  if (gpus.process === 'restored') return gpus.parkings > 0 ? 'parkAndRestore' : 'restore';
  return gpus.parkings > 0 ? 'park' : 'processEnd';
}

export function noSamples(): StepSamples {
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
export function stepSamples(
  part: JournalPart,
  isCounted: (session: number) => boolean = () => true,
): StepSamples {
  const collector = new Collector(isCounted);
  replayPart(part, {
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

/** A requested container start. */
interface SeenStart {
  readonly effect: StartContainer;
  readonly at: number;
  /** time since a cell last left the container; Infinity for a new container */
  readonly idleMs: number;
  /** when the container's process started; -1 until then */
  startedAt: number;
  /** from `startedAt` until the cell started, excluding the state read */
  untilCellMs: number;
}

/** A replica that was moved, or is being moved. */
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
  readonly effect: Execute;
  readonly changes: boolean;
  released?: ExecutionReleased;
  /** when the scheduler last asked to suspend or resume this execution */
  askedAt?: number;
}

/** Derives step durations from the events and effects of a replay. */
class Collector {
  readonly samples = noSamples();
  readonly #isCounted: (session: number) => boolean;
  readonly #starts: SeenStart[] = [];
  /** the most recent start request of each container, by container number */
  readonly #latest = new Map<number, SeenStart>();
  /** when each host was asked for */
  readonly #hosts = new Map<number, number>();
  /** replicas that joined or are joining a kernel after a migration, by container number */
  readonly #joins = new Map<number, SeenJoin>();
  /** cell executions in progress, by execution number */
  readonly #runs = new Map<number, SeenRun>();
  /** the container that ran each session's latest cell, by session number */
  readonly #executors = new Map<number, number>();
  /** when a cell last left each container */
  readonly #leftAt = new Map<number, number>();

  constructor(isCounted: (session: number) => boolean) {
    this.#isCounted = isCounted;
  }

  effect(effect: Effect, at: number): void {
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

  event(event: Event): void {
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
      case 'execution-parked':
      case 'execution-resumed': {
        const { askedAt, effect } = this.#runs.get(event.execution) ?? {};
        if (askedAt === undefined || effect?.ticket !== event.ticket) break;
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

  #add(step: keyof StepSamples, session: number, ms: number): void {
    if (session === -1 || this.#isCounted(session)) this.samples[step].push(ms);
  }

  #asked(effect: StartContainer, at: number): void {
    const idleMs = at - (this.#leftAt.get(effect.container) ?? Number.NEGATIVE_INFINITY);
    const start = { effect, at, idleMs, startedAt: -1, untilCellMs: 0 };
    this.#starts.push(start);
    this.#latest.set(effect.container, start);
  }

  /**
   * A migrating live replica reports `container-started` twice, and only the second report means
   * that its process runs. Other repeated reports are restarts that no cell waited for.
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
    // A single-replica session that runs in a different pool container than last time has no
    // process there and must read its state. Count that time as a change of executor.
    else if (voters <= 1 && changes && effect.readState)
      this.#add('executorChange', session, electionMs);
    else if (voters <= 1) this.#add('soloStart', session, electionMs);
    else this.#add(changes ? 'executorChange' : 'election', session, electionMs);
    const commitMs = released.stateCommitMs + event.stateCommitMs;
    if (effect.writeState === 'critical') this.#add('stateWrite', session, commitMs);
    else this.#add(voters <= 1 ? 'soloCommit' : 'stateCommit', session, commitMs);
  }

  /** Adds the samples that span several events. Call it after the last event. */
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
    this.samples.renewal.push(...renewalSamples(taken));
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
