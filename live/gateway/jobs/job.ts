import { randomUUID } from 'node:crypto';
import { basename } from 'node:path';
import type { Logger } from 'pino';
import type { NbosError } from '../../../core/errors.ts';
import { JOB_SESSION, type JobInput, type JobOutput, type JobStatus } from '../../api/job-types.ts';
import { inBackground } from '../../async/background.ts';
import { parseObject, readField } from '../../jupyter/fields.ts';
import { messageOf, newHeader } from '../../jupyter/headers.ts';
import { isLossNote } from '../../jupyter/loss-note.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import { gracePeriodMs } from '../../log/grace-period.ts';
import { isSuspended } from '../cells/core-terms.ts';
import type { ControlPlane } from '../control-plane.ts';
import type { LiveHost } from '../hosts/hosts.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { Attachment } from '../kernels/service.ts';
import { gracePeriodOf } from '../limits.ts';
import { Waiters } from '../waiters.ts';
import { cellOf, EXITED } from './job-cell.ts';
import type { JobLog } from './job-log.ts';
import type { JobRecord } from './record.ts';

/** The services and callbacks that `Jobs` gives to each job. */
export interface JobParts {
  controlPlane: ControlPlane;
  log: Logger;
  /** Stores the records of all jobs. Returns false if that failed. */
  save: () => boolean;
  /** Schedules a pass in which every unfinished job takes its next step. */
  changed: () => void;
}

const REASON_CHARS = 1_000;
/** How long a terminal of JupyterLab that holds no GPU waits for its page to come back. */
const LAB_TERMINAL_MS = 86_400_000;
const INPUT_REPLY_MS = 5_000;

/** A new kernel id that begins with the job's id, so that kernel commands accept the job's id. */
export function newKernelId(job: string): string {
  return job + randomUUID().slice(job.length);
}

/** One job. It is the client of a kernel with one replica, and runs one cell there. */
export class Job {
  readonly record: JobRecord;
  readonly output: JobLog;
  /** callers that wait for new output of the job, or for a change of its status */
  readonly waiters = new Waiters();
  /** when the job's owner last sent input; clients send empty input as a heartbeat */
  #clientSeenAt = Date.now();
  readonly #parts: JobParts;
  /** whether the command accepted each input request, by msg_id; undefined until the reply */
  readonly #taken = new Map<string, boolean | undefined>();
  #attachment: Attachment | undefined;
  #isCreating = false;
  #isTerminated = false;
  #missingSince: number | undefined;
  #reply: Record<string, unknown> | undefined;
  #notice = '';
  /** tells the user that the job waits for its silent host; otherwise '' */
  #absence = '';
  /** how many outputs of the job's current attempt are in its log */
  #outputs: number;

  constructor(record: JobRecord, output: JobLog, parts: JobParts) {
    this.record = record;
    this.output = output;
    this.#parts = parts;
    const progress = record.end === undefined ? output.progress() : undefined;
    this.#outputs = progress?.attempt === record.restarts ? progress.outputs : 0;
  }

  get #kernel(): LiveKernel | undefined {
    const kernel = this.#parts.controlPlane.table.get(this.record.kernel);
    // Clients may choose kernel ids, so a kernel with this id could be another user's.
    return kernel?.meta.userId === this.record.user.id ? kernel : undefined;
  }

  get state(): JobStatus['state'] {
    const { end, cancelledAt, startedAt } = this.record;
    if (end !== undefined && cancelledAt !== undefined) return 'cancelled';
    if (end !== undefined) return end.exitCode === 0 ? 'succeeded' : 'failed';
    if (startedAt === undefined) return 'waiting';
    const cell = this.#kernel?.running;
    return cell && isSuspended(this.#parts.controlPlane.loop, cell) ? 'suspended' : 'running';
  }

  /** True while the job's kernel is starting and the scheduler does not have its cell yet. */
  get isEnteringQueue(): boolean {
    const kernel = this.#kernel;
    if (this.#isCreating) return true;
    if (kernel === undefined || kernel.members.size === 0) return false;
    return this.#parts.controlPlane.loop.core.state.sessions[kernel.session]?.active === -1;
  }

  status(): JobStatus {
    const { record, state } = this;
    const { id, kind, command, cwd, gpus, background, retries, restarts, kernel, host } = record;
    const time = (ms?: number): string | null => (ms ? new Date(ms).toISOString() : null);
    return {
      id,
      user: record.user.id,
      kind,
      command,
      cwd,
      gpus,
      background,
      state,
      reason:
        record.end?.reason ?? (this.#absence || (state === 'running' ? '' : this.#waitReason())),
      exitCode: record.end?.exitCode ?? null,
      retries,
      restarts,
      kernel,
      host,
      submittedAt: time(record.submittedAt)!,
      startedAt: time(record.startedAt),
      endedAt: time(record.end?.at),
    };
  }

  /**
   * Why the job is not running. The detailed notice of a suspension arrives only after the host has
   * suspended the job, so a generic text is used until then.
   */
  #waitReason(): string {
    const { suspensionNotices } = this.#parts.controlPlane;
    const isUntold =
      this.state === 'suspended' && !suspensionNotices.isShown(this.#kernel!.running!);
    return isUntold ? 'giving way to other work.' : this.#notice;
  }

  /**
   * Takes the job's next step, such as creating its kernel or sending its cell. The step follows
   * from the job's stored state and its kernel, so this also works after a gateway restart.
   */
  advance(mayCreate: boolean, maySend: boolean): void {
    const { record } = this;
    const { table, draining } = this.#parts.controlPlane;
    if (this.#reply !== undefined) this.#conclude(this.#reply);
    if (record.end === undefined) this.#checkClient();
    if (record.end === undefined) this.#checkCancelled();
    if (record.end !== undefined || this.#isCreating || draining) return;
    const kernel = this.#kernel;
    if (kernel?.isKept || table.wasRemoved(record.kernel))
      this.#endCancelled('its kernel was shut down');
    else if (kernel?.life.everReady === false && !record.isSent) this.#awaitProcess(kernel);
    else if (kernel !== undefined && !record.isSent && !maySend) this.#checkHost(kernel);
    else if (kernel !== undefined && this.#attachment === undefined) this.#attach();
    else if (kernel !== undefined) this.#checkHost(kernel);
    else if (record.isSent) this.#awaitReport();
    else if (mayCreate) void this.#create();
    else this.#setNotice('waiting behind your earlier jobs.');
  }

  async #create(): Promise<void> {
    const { controlPlane, changed } = this.#parts;
    const { id, kernel, user, environment: spec, command, cwd, gpus } = this.record;
    // If the policy lets cells request GPUs, start the kernel with none. A job beyond its user's
    // GPU quota then waits, instead of failing when its kernel is created.
    const reserved = controlPlane.loop.core.state.policy.dynamicRequests ? 0 : gpus;
    const env = { KERNEL_WORKING_DIR: cwd, KERNEL_GPUS: `${reserved}` };
    const path = `job ${id} (${basename(command[0] ?? 'shell').slice(0, 60)})`;
    this.#isCreating = true;
    try {
      const session = { path, name: id, type: JOB_SESSION, id: '' };
      await controlPlane.kernels.create({ ...session, spec, user, env, kernel, isJob: true });
      const made = this.#kernel;
      if (made)
        void controlPlane.lifecycle
          .until(made, () => made.life.everReady, controlPlane.limits.startMs)
          .then(changed);
    } catch (error) {
      const { message, hint = '' } = error as NbosError;
      if (!controlPlane.draining) this.end(`${message}. ${hint}`.trim());
    }
    this.#isCreating = false;
    changed();
  }

  /**
   * Handles a job whose kernel has no process yet. Unlike a notebook's client, a job keeps waiting
   * for as long as no host has room.
   */
  #awaitProcess(kernel: LiveKernel): void {
    if (kernel.life.failedStarts > 0)
      this.end(`its kernel did not start: ${kernel.life.refusal || kernel.life.lastFailure}`);
    else if (kernel.members.size === 0)
      this.#setNotice('waiting for a host that is up and has room.');
    else this.#checkHost(kernel);
  }

  #attach(): void {
    const { record } = this;
    const { controlPlane, save } = this.#parts;
    if (!record.isSent) {
      record.isSent = true;
      // Persist `isSent` before sending, or the next gateway could run the command a second time.
      if (!save()) {
        this.end('the gateway cannot write its list of jobs. Tell the operator');
        return;
      }
    }
    this.#attachment = controlPlane.kernels.attach(record.kernel, {
      user: record.user,
      session: JOB_SESSION,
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
    this.#attachment.receive('shell', cellOf(record));
  }

  /**
   * After a gateway restart, waits for a host to report the job's kernel. The host counts as
   * away after `majorityMs` plus the grace period for a silent host.
   */
  #awaitReport(): void {
    const { limits } = this.#parts.controlPlane;
    const now = Date.now();
    this.#missingSince ??= now;
    const ranMs = this.#missingSince - (this.record.startedAt ?? now);
    if (now - this.#missingSince > limits.majorityMs + gracePeriodMs(gracePeriodOf(limits), ranMs))
      this.#hostAway(this.record.host, "its host did not come back after the gateway's restart");
  }

  /**
   * Gives up an attempt on a silent host only if the job can start again elsewhere, or the host is
   * known not to have it any more. Otherwise the command may well be running, and the job waits.
   */
  #hostAway(id: string, why: string): void {
    const { hosts, provisioning } = this.#parts.controlPlane;
    const { restarts, retries } = this.record;
    const own = hosts.all().filter((host) => id === '' || host.id === id);
    const hasReported = (host: LiveHost): boolean =>
      this.#kernel === undefined && hosts.isUp(host.id);
    const isGone = own.length > 0 && own.every((host) => host.isRevoked || hasReported(host));
    const hasOther =
      provisioning.startsHosts ||
      hosts.all().some((host) => host.id !== id && hosts.isHeard(host.id));
    if (isGone || (restarts < retries && hasOther)) this.#lost(why);
    else if (this.#absence === '') {
      this.#absence = `${id || 'its host'} does not answer. The job may still be running there, so it waits until the host is back. To give it up, cancel it.`;
      this.note(this.#absence);
    }
  }

  /**
   * Checks whether the job's host is lost, with the kernel's only replica and its Raft log.
   */
  #checkHost(kernel: LiveKernel): void {
    const { controlPlane, save } = this.#parts;
    const lost = [...kernel.members.values()].find(
      ({ joined, givenUp, host }) => joined && (givenUp || isDown(controlPlane.hosts.get(host))),
    );
    const hasLog = !kernel.lacksMajority((host) => host !== lost?.host);
    if (lost === undefined || hasLog) {
      this.#absence = '';
      return;
    }
    const [cell] = kernel.cells.values();
    if (this.record.isSent && (cell?.attempt !== 0 || cell.mayHaveBegun)) {
      this.#hostAway(lost.host, `its host ${lost.host} was lost`);
      return;
    }
    // The command has not started, so replacing the kernel does not count as a retry.
    this.#replaceKernel();
    save();
  }

  #checkClient(): void {
    const { record } = this;
    const canWait = record.labName !== undefined && record.gpus === 0;
    const limitMs = canWait ? LAB_TERMINAL_MS : this.#parts.controlPlane.limits.jobClientMs;
    const isGone = Date.now() - this.#clientSeenAt > limitMs;
    if (!isGone || record.cancelledAt !== undefined) return;
    if (record.terminal !== undefined) {
      this.note('the terminal is gone, so the job is cancelled.');
      this.cancel();
    } else if (record.stdin && this.#isReachable) {
      this.note('the client is gone, so standard input is closed. The job continues.');
      this.#control({ end: true });
      record.stdin = false;
    }
  }

  #checkCancelled(): void {
    const { cancelledAt, startedAt } = this.record;
    if (cancelledAt === undefined) return;
    if (startedAt === undefined) this.end('it had not started');
    else if (Date.now() - cancelledAt >= this.#parts.controlPlane.limits.jobKillMs)
      this.end('it was killed, because it did not exit in time');
    else if (!this.#isTerminated && this.#isReachable) {
      this.#isTerminated = true;
      this.#control({ terminate: true });
    }
  }

  cancel(): void {
    if (this.record.end !== undefined) return;
    this.record.cancelledAt ??= Date.now();
    this.#parts.save();
    this.#checkCancelled();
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
    this.#clientSeenAt = Date.now();
    if (Object.keys(input).length === 0) return true;
    if (!(await this.waiters.until(() => this.#isReachable, INPUT_REPLY_MS))) return false;
    const id = this.#control(input);
    this.#taken.set(id, undefined);
    await this.waiters.until(() => this.#taken.get(id) !== undefined, INPUT_REPLY_MS);
    const isTaken = this.#taken.get(id) === true;
    this.#taken.delete(id);
    if (isTaken && input.end) this.record.stdin = false;
    return isTaken;
  }

  get #isReachable(): boolean {
    return this.state === 'running' && this.#attachment !== undefined;
  }

  #control(content: JobInput | { terminate: true } | { interrupt: true }): string {
    const header = newHeader('nbos_job_request', JOB_SESSION);
    this.#attachment?.receive('control', messageOf({ header, content }));
    return header.msg_id;
  }

  /**
   * Handles a message from the job's kernel. `Delivery` calls this while it sends to clients, so
   * this must not change the kernel's state.
   */
  #receive(message: JupyterMessage): void {
    const type = readField(message.header, 'msg_type');
    const parent = readField(message.parent, 'msg_id') ?? '';
    const content = parseObject(message.content) ?? {};
    this.waiters.changed();
    if (type === 'nbos_job_reply' && this.#taken.has(parent))
      this.#taken.set(parent, content['taken'] === true);
    if (parent !== JOB_SESSION) return;
    if (type === 'stream') this.#stream(message, content);
    else if (type === 'execute_reply') {
      this.#reply ??= content;
      this.#parts.changed();
    } else if (type?.endsWith('display_data'))
      this.#setNotice(forJob(String(Object(content['data'])['text/plain'] ?? '')));
  }

  #stream({ metadata, buffers }: JupyterMessage, { name, text }: Record<string, unknown>): void {
    const number = parseObject(metadata)?.['nbos_job'];
    if (typeof number !== 'number') {
      // The log may already have the lost messages: a job finds gaps by its own output numbers.
      if (!isLossNote(metadata, String(text))) this.note(forJob(String(text)));
      return;
    }
    if (this.record.startedAt === undefined) {
      const kernel = this.#kernel;
      this.record.startedAt = Date.now();
      this.record.host = kernel?.members.get(kernel.executor)?.host ?? '';
      this.#notice = '';
      this.#parts.save();
      this.#parts.changed();
    }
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
    return this.#append('note', Buffer.from(`NotebookOS: ${text}\n`), outputs);
  }

  #append(stream: JobOutput['stream'], bytes: Uint8Array, outputs: number): boolean {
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
    this.#notice = text.slice(0, REASON_CHARS);
    this.waiters.changed();
  }

  /** Whether the replica that ran the job is gone, as opposed to one of its GPUs. */
  get #isExecutorGone(): boolean {
    const [cell] = this.#kernel?.line.decided.values() ?? [];
    return !this.#kernel?.members.has(cell?.executor ?? 0);
  }

  #conclude(reply: Record<string, unknown>): void {
    const { ename, evalue } = reply;
    const exit = EXITED.safeParse(reply).data?.payload[0];
    if (exit !== undefined) {
      const loss = this.#noteGap(exit.outputs) ? '' : 'the gateway could not write all output';
      this.end(exit.reason || loss, exit.code);
    } else if (ename === 'ExecutorLost' && this.#isExecutorGone)
      this.#lost(`${this.record.host || 'its host'} was lost while the job ran`);
    else if (ename === 'ExecutorLost' || ename === 'ExecutorDied')
      this.#lost(forJob(String(evalue)));
    else if (evalue || ename) this.end(forJob(String(evalue || ename)));
    else this.#endCancelled('its kernel was shut down or restarted');
  }

  #endCancelled(reason: string): void {
    if (this.record.end !== undefined || this.#kernel?.life.isHandedOver) return;
    this.record.cancelledAt ??= Date.now();
    this.end(reason);
  }

  #lost(why: string): void {
    const { record } = this;
    if (record.restarts >= record.retries || record.cancelledAt !== undefined) {
      this.end(why);
      return;
    }
    this.#replaceKernel();
    record.restarts++;
    this.note(`the job starts again (retry ${record.restarts} of ${record.retries}): ${why}`, 0);
    this.#parts.save();
  }

  #replaceKernel(): void {
    const { record } = this;
    this.#removeKernel();
    record.kernel = newKernelId(record.id);
    record.isSent = false;
    record.startedAt = undefined;
    record.host = '';
    this.#missingSince = undefined;
    this.#absence = '';
    this.#outputs = 0;
  }

  /** Ends the job at once, and kills what is left of it. */
  end(reason: string, exitCode: number | null = null): void {
    if (this.record.end !== undefined || this.#kernel?.life.isHandedOver) return;
    this.record.end = { at: Date.now(), exitCode, reason: reason.slice(0, REASON_CHARS) };
    this.#parts.save();
    this.#removeKernel();
    this.waiters.changed();
  }

  #removeKernel(): void {
    const { controlPlane, log } = this.#parts;
    this.#attachment?.detach();
    this.#attachment = undefined;
    this.#reply = undefined;
    const id = this.#kernel?.id;
    if (id)
      inBackground(log, "a job's kernel was not removed", controlPlane.kernels.remove(id, true));
  }
}

function isDown(host: LiveHost | undefined): boolean {
  return host !== undefined && (host.isLost || host.isRevoked);
}

/** Rewords a notice for a cell: sentences about magics and variables do not apply to a job. */
function forJob(notice: string): string {
  const sentences = notice
    .replace(/^NotebookOS: /, '')
    .trim()
    .split(/(?<=\.)\s+/);
  return sentences
    .filter((each, at) => at === 0 || !/%gpus|# nbos:|KERNEL_GPUS|variables/i.test(each))
    .join(' ')
    .replaceAll(/\b(this|the) cell\b/gi, '$1 job');
}
