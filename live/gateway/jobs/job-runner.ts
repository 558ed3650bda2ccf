import { basename } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { jobResourcesOn } from '../../../core/jobs/job-resources.ts';
import { WHOLE_JOB_CELL_NUMBER } from '../../../core/record/journal.ts';
import { cellOrJobOutcomeOf as outcomeOfEnding } from '../../../core/status/cell-or-job-outcome.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { interventionText } from '../../protocol/api/admin-interventions.ts';
import { jobKernelName } from '../../protocol/api/job-name.ts';
import {
  JOB_SESSION_ID,
  type JobInput,
  type JobOutputChunk,
  type JobStatus,
} from '../../protocol/api/job-types.ts';
import { isLoopbackProxy } from '../../protocol/grants/shell-variables.ts';
import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import {
  noteKindOf,
  parseDisplayNote,
  stderrNoteContent,
} from '../../protocol/jupyter/user-notes.ts';
import { ConditionWaiters } from '../condition-waiters.ts';
import { isSuspended } from '../control/cells/scheduler-queries.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import type { KernelClientHandle } from '../control/kernels/service-interface.ts';
import type { JobVariableCipher } from './env-var-cipher.ts';
import { JobIdleTracker, SHELL_ACTIVITY_SCHEMA } from './idle-tracker.ts';
import { EXIT_REPLY_SCHEMA, jobExecuteRequest } from './job-execute-request.ts';
import {
  jobHostOf,
  jobKernelFactsOf,
  jobOutcomeOf,
  kernelOfJob,
  replyForJobResult,
} from './job-kernel.ts';
import { jobRoleRulesOf, roleOf } from './job-kind-rules.ts';
import type { JobLog } from './job-log.ts';
import { type JobRecord, newKernelId } from './job-record.ts';
import { MAX_REASON_CHARS, stepJob } from './job-state-machine.ts';
import { machineSpecOf } from './job-terms.ts';
import {
  initialJobState,
  isJobHeld,
  type JobEffect,
  type JobEvent,
  type JobState,
  type JobWaitReason,
} from './state.ts';
import type { JobStore } from './store.ts';
import { errorText, jobWaitText, noticeAsLogLine } from './wording.ts';

/** The services and callbacks that `JobControl` gives to each job. */
export interface JobRunnerDependencies {
  controlPlane: ControlPlane;
  log: Logger;
  store: JobStore;
  variables: JobVariableCipher;
  /** Schedules a pass in which every unfinished job takes its next step. */
  changed: () => void;
}

/** How often a request to a shell is repeated until it has had its effect. */
const ASK_AGAIN_MS = 2_000;
/** How often a shell is asked what runs in it. That is well below the least `jobClientMs`. */
const ACTIVITY_POLL_MS = 20_000;
/** How long after its command's end a job waits for the reply of its cell. */
const REPLY_MS = 10_000;
const INPUT_REPLY_MS = 5_000;
/** A job that starts within this time needs no explanation. */
const USUAL_START_MS = 10_000;

/**
 * The GPUs that a job's kernel is started with. If the policy lets cells request GPUs, that is
 * none, so that waiting jobs do not use up their user's quota.
 */
export function jobKernelStartGpus({ loop }: ControlPlane, { gpus }: JobRecord): number {
  return loop.core.state.policy.dynamicRequests ? 0 : gpus;
}

/**
 * The I/O around one job's state machine. A job is the client of a kernel with one replica, and
 * runs one cell there.
 */
export class JobRunner {
  readonly machine: Readonly<JobState>;
  readonly record: Readonly<JobRecord>;
  readonly output: JobLog;
  /** callers that wait for new output of the job, or for a change of its status */
  readonly waiters = new ConditionWaiters();
  readonly #attendance = new JobIdleTracker();
  #askedShellAt = 0;
  readonly #parts: JobRunnerDependencies;
  /** whether the command accepted each input request, by msg_id; undefined until the reply */
  readonly #taken = new Map<string, boolean | undefined>();
  #attachment: KernelClientHandle | undefined;
  #reply: Record<string, unknown> | undefined;
  /** the result that came as the last output, in case the host cannot store the reply */
  #earlyReply: Record<string, unknown> | undefined;
  #earlyReplyAt = 0;
  /** the latest notice about the wait or suspension of the job's cell */
  #notice = '';
  /** how many outputs of the job's current attempt are in its log */
  #outputs: number;
  /** the job's log says that renting has stopped */
  #knowsOfRenting = false;
  /** the store's number for the latest change of the record */
  #change = 0;
  /** the scheduler's number for the job's latest kernel */
  #session: number | undefined;

  constructor(record: JobRecord, output: JobLog, parts: JobRunnerDependencies) {
    this.machine = initialJobState(record);
    this.record = record;
    this.output = output;
    this.#parts = parts;
    const progress = record.isSent && record.end === undefined ? output.progress() : undefined;
    this.#outputs = progress?.attempt === record.restarts ? progress.outputs : 0;
  }

  get #kernel(): LiveKernel | undefined {
    return kernelOfJob(this.#parts.controlPlane, this.record);
  }

  /** True once the job's result is stored, and may be shown. */
  get isOver(): boolean {
    return this.machine.phase.kind === 'ended';
  }

  get isStored(): boolean {
    return this.#parts.store.progressOf(this.#change) === 'stored';
  }

  get state(): JobStatus['state'] {
    const { startedAt } = this.record;
    if (this.isOver) return this.#finalState;
    if (startedAt === undefined || this.machine.phase.kind === 'beginning') return 'waiting';
    if (this.#isOnlyInBackup) return 'waiting';
    return isSuspended(this.#parts.controlPlane.loop, this.#kernel?.running)
      ? 'suspended'
      : 'running';
  }

  get #finalState(): 'cancelled' | 'succeeded' | 'failed' {
    const { end, cancelledAt, timedOutAt } = this.record;
    if (cancelledAt !== undefined) return 'cancelled';
    return end!.exitCode === 0 && !timedOutAt ? 'succeeded' : 'failed';
  }

  /** True while only a restored backup says that the job runs. It may have ended long ago. */
  get #isOnlyInBackup(): boolean {
    return this.record.isHeld === true && this.machine.phase.kind === 'unreported';
  }

  /** True while the job's kernel is starting on a host, and the scheduler lacks its cell. */
  get isEnteringQueue(): boolean {
    const { kind } = this.machine.phase;
    return kind === 'creating' || (kind === 'starting' && this.#kernel?.members.size !== 0);
  }

  /** Whether the scheduler has given the job its GPUs. */
  get hasAllocation(): boolean {
    const { sessions, executions, reserves } = this.#parts.controlPlane.loop.core.state;
    const session = sessions[this.#kernel?.session ?? -1];
    const holder = reserves ? session?.replicas[0] : executions.slots[session?.active ?? -1];
    return holder !== undefined && holder.host !== -1;
  }

  get isInContainer(): boolean {
    return this.#parts.controlPlane.hosts.get(this.record.host)?.hello?.hasContainers === true;
  }

  get isOnDrainingHost(): boolean {
    const { drains } = this.#parts.controlPlane;
    return drains.has(this.record.host) || drains.isLeaving(this.record.host);
  }

  status(): JobStatus {
    const { record, state } = this;
    const { id, kind, command, cwd, gpus, background, retries, restarts, kernel, host } = record;
    const time = (ms?: number): string | null => (ms ? new Date(ms).toISOString() : null);
    const end = this.isOver ? record.end : undefined;
    const wait = this.isOver ? undefined : this.#wait;
    const machine = machineSpecOf(this.#parts.controlPlane.hosts.get(host));
    const { cpus = null, memoryMb = null } = machine ? jobResourcesOn(machine, record) : record;
    return {
      id,
      name: record.name ?? '',
      user: record.user.id,
      kind,
      role: roleOf(record),
      leftRunning: record.isHungUp && !end ? (this.#attendance.activity?.programs ?? []) : [],
      closedFor: record.closedFor ?? null,
      command,
      parameters: record.parameters ?? {},
      env: record.envNames ?? [],
      cwd,
      gpus,
      cpus,
      memoryMb,
      timeMs: record.timeMs ?? null,
      background,
      state,
      cause: (end ?? wait)?.cause ?? null,
      reason: end?.reason ?? (wait ? jobWaitText(wait).slice(0, MAX_REASON_CHARS) : ''),
      exitCode: end?.exitCode ?? null,
      retries,
      restarts,
      kernel,
      host: state === 'waiting' ? '' : host,
      submittedAt: time(record.submittedAt)!,
      startedAt: state === 'waiting' ? null : time(record.startedAt),
      endedAt: time(end?.at),
    };
  }

  /** Why an unfinished job makes no progress. */
  get #wait(): JobWaitReason | undefined {
    const { machine, state } = this;
    const { suspensionNotices, recovery } = this.#parts.controlPlane;
    const isUnstored = this.#parts.store.isFailing && !this.isStored;
    if (isUnstored && this.record.cancelledAt !== undefined)
      return {
        cause: 'not-stored',
        detail: 'cancelled. A restart may undo that',
      };
    if (isUnstored && this.record.end !== undefined)
      return { cause: 'not-stored', detail: 'ended. Its result waits' };
    if (isJobHeld(machine)) {
      const lost = this.record.envNames?.join(', ') ?? "its shell's";
      return { cause: 'held', detail: this.#parts.variables.open(this.record) ? '' : lost };
    }
    if (this.#rentingNotice !== '') return { cause: 'host', detail: this.#rentingNotice };
    if (machine.wait !== undefined && machine.wait.cause !== 'scheduler') return machine.wait;
    if (state === 'running') return undefined;
    if (this.#isOnlyInBackup)
      return { cause: 'scheduler', detail: 'it comes from a backup, and may still be running.' };
    if (!recovery.isDone) return { cause: 'host' };
    // The detailed notice of a suspension arrives only after the host has suspended the job.
    if (state === 'suspended' && !suspensionNotices.isShown(this.#kernel!.running!))
      return { cause: 'scheduler', detail: 'giving way to other work.' };
    const isLate = Date.now() - this.record.submittedAt > USUAL_START_MS;
    return { cause: 'scheduler', detail: this.#notice || (isLate ? 'waiting to start.' : '') };
  }

  /** Says so if the job waits for a host, and none will be rented. */
  get #rentingNotice(): string {
    const { cause } = this.machine.wait ?? {};
    const lacksHost = cause === 'host' || cause === 'room';
    return lacksHost ? this.#parts.controlPlane.provisioning.stoppedNotice : '';
  }

  step(event: JobEvent): void {
    const { controlPlane, changed } = this.#parts;
    // A gateway that is shutting down leaves its jobs to the next gateway.
    if (this.#kernel?.life.isHandedOver) return;
    const { phase, wait } = this.machine;
    this.#session = this.#kernel?.session ?? this.#session;
    const intervened = (): string | undefined => {
      const intervention = controlPlane.interventions.latestOnJob(this.record.id);
      return intervention && interventionText(intervention, 'this job');
    };
    const given = {
      now: Date.now(),
      killMs: controlPlane.limits.jobKillMs,
      newKernelId: () => newKernelId(this.record),
      intervened,
    };
    const hadEnded = this.record.end !== undefined;
    for (const effect of stepJob(this.machine, event, given)) this.#perform(effect);
    if (!hadEnded) this.#recordOutcome();
    if (this.machine.wait?.cause === 'host-silent' && wait?.cause !== 'host-silent')
      this.note(jobWaitText(this.machine.wait));
    const renting = this.#rentingNotice;
    if (renting !== '' && !this.#knowsOfRenting)
      this.note(jobWaitText({ cause: 'host', detail: renting }));
    if (this.machine.wait !== undefined) this.#knowsOfRenting = renting !== '';
    if (this.machine.phase !== phase) changed();
    this.waiters.changed();
  }

  #recordOutcome(): void {
    const { end, user } = this.record;
    if (end === undefined || this.#session === undefined) return;
    const { cause = null, exitCode } = end;
    const outcome = outcomeOfEnding({ kind: 'job', state: this.#finalState, cause, exitCode });
    this.#parts.controlPlane.recordOutcome(this.#session, WHOLE_JOB_CELL_NUMBER, outcome, {
      owner: user.id,
    });
  }

  #perform(effect: JobEffect): void {
    switch (effect.kind) {
      case 'store':
        this.#change = this.#parts.store.changed();
        break;
      case 'create-kernel':
        void this.#create();
        break;
      case 'submit-cell':
        this.#submitCell();
        break;
      case 'order-start':
        this.#orderStart();
        break;
      case 'ask':
        this.#control({});
        break;
      case 'terminate':
        this.#control({ terminate: true });
        break;
      case 'leave-kernel':
        this.#leaveKernel(effect.kernel, effect.isAtOnce);
        break;
      case 'note':
        this.note(effect.text);
    }
  }

  /** Tells the state machine about the reply to the job's cell, and about its stored record. */
  catchUp(): void {
    if (this.#reply !== undefined) this.#conclude(this.#reply);
    if (this.record.end === undefined && this.record.cancelledAt === undefined) {
      this.#askShell();
      this.#checkAttendance();
    }
    this.#reportPrompt();
    const { kind } = this.machine.phase;
    if (kind !== 'beginning' && kind !== 'ending') return;
    const progress = this.#parts.store.progressOf(this.#change);
    if (progress === 'stored') this.step({ kind: 'stored' });
    else if (progress !== 'pending')
      this.step({ kind: 'not-stored', isWritten: progress === 'only-written' });
  }

  /** Tells the state machine about the job's kernel and host. */
  observe(maySubmit: boolean): void {
    if (this.machine.phase.kind === 'creating' || this.#reply !== undefined) return;
    const kernel = jobKernelFactsOf(this.#parts.controlPlane, this.record);
    const isMissing =
      (kernel.kind === 'known' && kernel.away) || Date.now() - this.#earlyReplyAt > REPLY_MS;
    if (this.#earlyReply && isMissing) this.#conclude(this.#earlyReply);
    else this.step({ kind: 'observed', kernel, maySubmit });
  }

  async #create(): Promise<void> {
    const { controlPlane, changed } = this.#parts;
    const { id, kernel, user, environment: spec, cwd } = this.record;
    const env = {
      KERNEL_WORKING_DIR: cwd,
      KERNEL_GPUS: `${jobKernelStartGpus(controlPlane, this.record)}`,
    };
    const session = { path: this.#kernelName, name: id, type: JOB_SESSION_ID, id: '' };
    const onlyHost = this.machine.place?.number;
    try {
      this.#refuseWithoutVariables();
      await controlPlane.kernels.create({
        ...session,
        spec,
        user,
        env,
        kernel,
        isJob: true,
        onlyHost,
        gpuType: this.record.gpuType,
      });
    } catch (error) {
      const cause = (error as NbosError).code === 'quota' ? 'quota' : 'start-failed';
      this.step({ kind: 'not-created', wait: { cause, detail: errorText(error) } });
      return;
    }
    this.step({ kind: 'created' });
    const made = this.#kernel;
    if (made === undefined) return;
    await controlPlane.lifecycle.until(
      made,
      () => made.life.everReady,
      controlPlane.limits.startMs,
    );
    changed();
  }

  #refuseWithoutVariables(): void {
    if (this.#parts.variables.open(this.record) !== undefined) return;
    throw new NbosError(
      'change-refused',
      `job ${this.record.id} has lost its environment variables, which outlast neither a restore nor a new gateway key`,
      'Cancel it, and submit it again.',
    );
  }

  #submitCell(): void {
    const { record } = this;
    const { controlPlane } = this.#parts;
    this.#attachment = controlPlane.kernels.attach(record.kernel, {
      user: record.user,
      session: JOB_SESSION_ID,
      isAway: false,
      backlog: 0,
      send: (_, message) => {
        this.#receive(message);
        return true;
      },
      close: () => {
        this.#attachment = undefined;
      },
    });
    this.#attachment.receive('shell', jobExecuteRequest(record));
  }

  /** Variables travel with the order, because the cell itself is written to the host's disk. */
  #orderStart(): void {
    const { controlPlane, variables } = this.#parts;
    const opened = variables.open(this.record);
    const machine = machineSpecOf(controlPlane.hosts.get(this.record.host));
    if (opened === undefined || machine === undefined) return;
    const { env, shellEnv } = opened;
    for (const [name, value] of Object.entries(shellEnv))
      if (this.isInContainer && isLoopbackProxy(name, value)) delete shellEnv[name];
    const { cpus, memoryMb } = jobResourcesOn(machine, this.record);
    const threads = this.record.cpus && Math.ceil(cpus);
    this.#control({ start: { env, shellEnv, threads, memoryMb, hostMb: machine.memoryMb } });
  }

  #leaveKernel(id: string, isAtOnce: boolean): void {
    const { controlPlane, log } = this.#parts;
    this.#attachment?.detach();
    this.#attachment = undefined;
    this.#reply = undefined;
    this.#earlyReply = undefined;
    this.#notice = '';
    this.#outputs = 0;
    if (isAtOnce && kernelOfJob(controlPlane, { ...this.record, kernel: id }))
      runInBackground(log, "a job's kernel was not removed", controlPlane.kernels.remove(id, true));
  }

  /** A shell reports changes by itself, but its report may get lost, and so may a hang-up. */
  #askShell(): void {
    const { activity } = this.#attendance;
    const { terminal, isHungUp } = this.record;
    if (!terminal || !jobRoleRulesOf(this.record).isInteractive || !this.#isReachable) return;
    const mustHangUp = isHungUp && activity?.hasShell !== false;
    const intervalMs = mustHangUp || activity === undefined ? ASK_AGAIN_MS : ACTIVITY_POLL_MS;
    if (Date.now() - this.#askedShellAt < intervalMs) return;
    this.#askedShellAt = Date.now();
    this.#control(mustHangUp ? { terminate: true, onlyShell: true } : {});
  }

  #takeActivity(reported: unknown): void {
    const activity = SHELL_ACTIVITY_SCHEMA.safeParse(reported).data;
    if (activity === undefined) return;
    this.#attendance.reported(activity);
    if (!activity.hasShell && !this.record.isHungUp) this.step({ kind: 'hung-up' });
  }

  /** An idle shell gives way at once to a cell that wants its GPU whole, and takes no turns. */
  #reportPrompt(): void {
    const { sharesGpu, terminal, cancelledAt, isHungUp } = this.record;
    const kernel = sharesGpu && terminal && this.#kernel;
    if (!kernel) return;
    const mustAct = cancelledAt !== undefined || (isHungUp && this.#attendance.activity?.hasShell);
    this.#parts.controlPlane.prompts.setShellIdle(kernel, this.#attendance.isIdle && !mustAct);
  }

  #checkAttendance(): void {
    const { record } = this;
    const { limits } = this.#parts.controlPlane;
    const verdict = this.#attendance.verdict(record, limits.jobClientMs, this.isOnDrainingHost);
    if (verdict === undefined) return;
    if (verdict !== 'client-gone') this.step({ kind: 'cancelled', closedFor: verdict });
    else if (record.terminal !== undefined) {
      this.note('the terminal is gone, so the job is cancelled.');
      this.cancel();
    } else if (record.stdin && this.#isReachable) {
      this.note('the client is gone, so standard input is closed. The job continues.');
      this.#control({ end: true });
      this.step({ kind: 'input-closed' });
    }
  }

  /** Tells the job's owner that another user is about to interrupt or cancel it. */
  noteIntervention(action: 'interrupt' | 'cancel', by: string): void {
    const { id: job, kernel, user, end } = this.record;
    if (end !== undefined || by === user.id) return;
    const { interventions } = this.#parts.controlPlane;
    const about = { by, action, user: user.id, kernel, path: this.#kernelName, job };
    this.note(interventionText(interventions.onJob(about), 'this job'));
  }

  get #kernelName(): string {
    const { id, name, command } = this.record;
    return jobKernelName(id, basename(name ?? command[0] ?? 'shell').slice(0, 60));
  }

  cancel(): void {
    this.step({ kind: 'cancelled' });
  }

  /** Closes a terminal as the end of an ssh connection does. */
  hangUp(): void {
    const goesOn = jobRoleRulesOf(this.record).outlivesShell && this.state === 'running';
    this.#askedShellAt = 0;
    this.step({ kind: goesOn ? 'hung-up' : 'cancelled' });
  }

  /**
   * Lets a job from a backup run.
   * @throws NbosError change-refused
   */
  release(): void {
    if (!isJobHeld(this.machine)) return;
    this.#refuseWithoutVariables();
    this.step({ kind: 'released' });
  }

  /** Sends SIGINT to the command, or cancels a job that has not started. */
  async interrupt(): Promise<void> {
    if (this.state === 'waiting') this.cancel();
    else if (this.record.terminal !== undefined) this.#interruptShell();
    else if (!this.record.end) await this.#parts.controlPlane.kernels.interrupt(this.record.kernel);
  }

  /**
   * Interrupts a shell job with a control message. Interrupting its cell would hang up the shell,
   * which only limits such as `maxCellMs` should do.
   */
  #interruptShell(): void {
    if (this.state === 'suspended')
      this.#parts.controlPlane.loop.post({
        kind: 'cell-interrupted',
        session: this.#kernel!.session,
      });
    this.#control({ interrupt: true });
  }

  /** Resolves with false if the command cannot take the input now. The client then repeats it. */
  async input(input: JobInput): Promise<boolean> {
    this.#attendance.clientSeen(Boolean(input.data));
    this.#reportPrompt();
    if (Object.keys(input).length === 0) return true;
    if (!(await this.waiters.until(() => this.#isReachable, INPUT_REPLY_MS))) return false;
    const id = this.#control(input);
    this.#taken.set(id, undefined);
    await this.waiters.until(() => this.#taken.get(id) !== undefined, INPUT_REPLY_MS);
    const isTaken = this.#taken.get(id) === true;
    this.#taken.delete(id);
    if (isTaken && input.end) this.step({ kind: 'input-closed' });
    return isTaken;
  }

  get #isReachable(): boolean {
    return this.state === 'running' && this.#attachment !== undefined;
  }

  #control(
    content:
      | JobInput
      | { terminate: true; onlyShell?: true }
      | { interrupt: true }
      | { start: object },
  ): string {
    const header = newHeader('nbos_job_request', JOB_SESSION_ID);
    this.#attachment?.receive('control', buildMessage({ header, content }));
    return header.msg_id;
  }

  /**
   * Handles a message from the job's kernel. `MessageDelivery` calls this while it sends to
   * clients, so this must not change the kernel's state.
   */
  #receive(message: JupyterMessage): void {
    const type = readField(message.header, 'msg_type');
    const parent = readField(message.parent, 'msg_id') ?? '';
    const content = parseObject(message.content) ?? {};
    this.waiters.changed();
    if (type === 'nbos_job_reply' && this.#taken.has(parent))
      this.#taken.set(parent, content['taken'] === true);
    // The program of 0.3.0 has no `awaitsOrder`, and has always begun.
    if (type === 'nbos_job_reply' && content['status'] === 'ok')
      this.step({ kind: 'answered', hasBegun: content['awaitsOrder'] !== true });
    if (type === 'nbos_job_reply') this.#takeActivity(content['activity']);
    if (parent !== JOB_SESSION_ID) return;
    if (type === 'stream') this.#stream(message, content);
    else if (type === 'execute_reply') {
      this.#reply ??= EXIT_REPLY_SCHEMA.safeParse(content).success
        ? content
        : (this.#earlyReply ?? content);
      this.#parts.changed();
    } else if (type?.endsWith('display_data'))
      this.#setNotice(noticeAsLogLine(parseDisplayNote(message)?.text ?? ''));
  }

  #stream(message: JupyterMessage, { name, text }: Record<string, unknown>): void {
    const { metadata, buffers } = message;
    const {
      nbos_job: number,
      nbos_job_ready: isReady,
      nbos_job_result: result,
      nbos_job_activity: activity,
    } = parseObject(metadata) ?? {};
    if (result !== undefined) {
      this.#earlyReply = replyForJobResult(result);
      this.#earlyReplyAt = Date.now();
    }
    if (isReady && this.#kernel) {
      this.step({ kind: 'ready', host: jobHostOf(this.#kernel) });
      return;
    }
    if (typeof number !== 'number') {
      // The log may already have the lost messages: a job finds gaps by its own output numbers.
      const kind = noteKindOf(message);
      const line = noticeAsLogLine(String(text));
      if (kind === undefined) this.note(line);
      else if (kind !== 'output-lost')
        this.#append('note', Buffer.from(`${line}\n`), this.#outputs);
      return;
    }
    this.#takeActivity(activity);
    if (number < this.#outputs || !this.#noteGap(number)) return;
    const bytes = buffers[0] ?? Buffer.from(String(text));
    this.#append(name === 'stdout' ? name : 'stderr', bytes, number + 1);
  }

  /** Logs a note if outputs before `number` are missing. Returns false if that failed. */
  #noteGap(number: number): boolean {
    const missing = number - this.#outputs;
    return missing <= 0 || this.note(`${missing} pieces of output were lost here.`, number);
  }

  note(text: string, outputs = this.#outputs): boolean {
    return this.#append('note', Buffer.from(stderrNoteContent(text).text), outputs);
  }

  #append(stream: JobOutputChunk['stream'], bytes: Uint8Array, outputs: number): boolean {
    try {
      this.output.append(stream, bytes, { attempt: this.record.restarts, outputs });
    } catch (err) {
      // This logs once per series of failed writes. Later outputs first try to write a note about
      // the gap, and a failed note is not logged.
      if (stream !== 'note') this.#parts.log.error({ err }, "a job's output was not written");
      return false;
    }
    this.#outputs = outputs;
    this.waiters.changed();
    return true;
  }

  #setNotice(text: string): void {
    this.#notice = text;
    this.waiters.changed();
  }

  #conclude(reply: Record<string, unknown>): void {
    const outcome = jobOutcomeOf(this.#parts.controlPlane, this.record, reply);
    if (
      outcome.kind === 'exited' &&
      !this.#noteGap(EXIT_REPLY_SCHEMA.parse(reply).payload[0].outputs)
    )
      outcome.detail ||= 'the gateway could not write all output';
    this.step({ kind: 'concluded', outcome });
  }
}
