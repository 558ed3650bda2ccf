import type { SchedulerEffect } from '../core/effects.ts';
import type { SchedulerEvent } from '../core/events.ts';
import { jobLineOf, runJobPass } from '../core/jobs/job-pass.ts';
import type { CpuAndMemory, JobMachine, JobTerms } from '../core/jobs/job-resources.ts';
import type { JobQueueCause, JobSite, OpenJob } from '../core/jobs/open-job.ts';
import type { RecordedJob } from '../core/jobs/recorded-job.ts';
import { hasRunInProgress } from '../core/state/execution.ts';
import { canKernelRunCell } from '../core/state/session.ts';
import type { SchedulerState } from '../core/state/state.ts';
import type { Trace } from '../traces/native/trace.ts';

/** What the simulation does for a job. */
interface JobActions {
  open(session: number, onlyHost: number | undefined): void;
  submit(session: number): void;
}

interface SimulatedJob extends OpenJob {
  readonly session: number;
  readonly line: string;
  stage: OpenJob['stage'];
  host: number | undefined;
  isEnteringQueue: boolean;
  isSubmitted: boolean;
  awaitsRoomSince: number | undefined;
}

/** The events after which a job may get further, beside the start and the end of a job's cell. */
const EVENTS_THAT_HELP: ReadonlySet<SchedulerEvent['kind']> = new Set([
  'host-up',
  'container-started',
  'replica-joined',
  'cell-submitted',
]);

/**
 * Queues the recorded jobs of `nbos run` with the gateway's own pass. A site's quotas are not
 * simulated, and a job stays on the host on which it has booked room.
 */
export class SimulatedJobs implements JobSite<SimulatedJob> {
  readonly state: SchedulerState;
  readonly jobsInLine: number;
  readonly isOpen = true;
  now = 0;
  readonly #trace: Trace;
  readonly #actions: JobActions;
  readonly #machine: CpuAndMemory;
  /** the jobs that have a kernel, and the first queued job of each line, by session */
  readonly #visible = new Map<number, SimulatedJob>();
  /** Queued jobs, in groups that start in submission order. Only a group's first job can start. */
  readonly #lines = new Map<string, Set<SimulatedJob>>();
  #isPassDue = false;

  constructor(state: SchedulerState, trace: Trace, actions: JobActions) {
    this.state = state;
    this.#trace = trace;
    this.#actions = actions;
    const jobs = trace.sessions.recordedJobs!.filter((job) => job !== null);
    const most = (of: (job: RecordedJob) => number): number =>
      jobs.reduce((max, job) => Math.max(max, of(job)), 0);
    this.jobsInLine = most((job) => job.jobsInLine);
    this.#machine = {
      cpus: most((job) => job.machine.cpus),
      memoryMb: most((job) => job.machine.memoryMb),
    };
  }

  get isEmpty(): boolean {
    return this.#visible.size === 0;
  }

  /** Queues the job of this session, which its user submits now. */
  add(session: number, { cpus, memoryMb, background }: RecordedJob): void {
    const { sessions, shapes, users, gpuTypes } = this.#trace;
    const gpus = shapes[sessions.shape[session]!]!.gpuMillis / 1000;
    const gpuType = gpuTypes[sessions.gpuType[session]!]!;
    const request = { gpus, gpuType, cpus, memoryMb, background };
    const terms: JobTerms = { ...request, isInteractive: false, kind: '', environment: '' };
    const user = users[sessions.user[session]!]!;
    const line = `${user}\0${jobLineOf(this.state, terms, false)}`;
    this.#lines
      .getOrInsertComputed(line, () => new Set())
      .add({
        session,
        line,
        user,
        terms,
        stage: 'queued',
        host: undefined,
        isEnteringQueue: false,
        isSubmitted: false,
        mayChangeHost: false,
        failedOn: undefined,
        notBefore: 0,
        awaitsRoomSince: undefined,
      });
    this.#showFirstOf(line);
  }

  /** Notes what the scheduler has decided about jobs. */
  observe({ kind }: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (this.isEmpty) return;
    this.#isPassDue ||= EVENTS_THAT_HELP.has(kind);
    for (const effect of effects) {
      if (effect.kind === 'reply')
        this.#isPassDue = this.#visible.delete(effect.session) || this.#isPassDue;
      else if (effect.kind === 'execute') this.#isPassDue ||= this.#visible.has(effect.session);
    }
  }

  /** Call between events. */
  runDuePasses(at: number): void {
    this.now = at;
    while (this.#isPassDue) {
      this.#isPassDue = false;
      const jobs = [...this.#visible.values()].sort((a, b) => a.session - b.session);
      for (const job of jobs) this.#refresh(job);
      runJobPass(this, jobs);
    }
  }

  machineOf(host: number): JobMachine {
    return { ...this.#machine, gpus: this.state.hosts[host]!.spec.gpuMillis / 1000 };
  }

  holdsBack(): boolean {
    return false;
  }

  defer(job: SimulatedJob, cause: JobQueueCause): void {
    job.awaitsRoomSince = cause === 'room' ? (job.awaitsRoomSince ?? this.now) : undefined;
  }

  admit(job: SimulatedJob, host: number | undefined): void {
    job.stage = 'creating';
    job.host = host;
    job.isEnteringQueue = true;
    job.awaitsRoomSince = undefined;
    this.#lines.get(job.line)!.delete(job);
    this.#showFirstOf(job.line);
    this.#actions.open(job.session, host);
  }

  advance(job: SimulatedJob, maySubmit: boolean): void {
    const { keepsKernels, sessions } = this.state;
    if (job.isSubmitted || !maySubmit) return;
    if (keepsKernels && !canKernelRunCell(sessions[job.session]!)) return;
    job.isSubmitted = true;
    this.#actions.submit(job.session);
  }

  displace(): void {}

  #showFirstOf(line: string): void {
    const [first] = this.#lines.get(line)!;
    if (first === undefined) this.#lines.delete(line);
    else this.#visible.set(first.session, first);
    this.#isPassDue = true;
  }

  #refresh(job: SimulatedJob): void {
    if (job.stage === 'queued') return;
    const { active, waitingSince } = this.state.sessions[job.session]!;
    const cell = this.state.executions.slots[active];
    job.isEnteringQueue = cell === undefined && waitingSince === -1;
    const runs = cell !== undefined && (hasRunInProgress(cell) || cell.state === 'replying');
    job.stage = runs ? 'running' : 'waiting';
    if (runs) job.host = cell.ranOn;
  }
}
