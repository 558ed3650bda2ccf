import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { type ErrorCode, NbosError } from '../../../core/errors.ts';
import { type Rights, refuseRoot } from '../../grants/grant.ts';
import { parseObject, readField } from '../../jupyter/fields.ts';
import { bytesOf, messageOf, newHeader } from '../../jupyter/headers.ts';
import { isFull } from '../../jupyter/inbox.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import { isLarge, stringifyInTurns } from '../../log/json-in-turns.ts';
import { OpenQuestions } from '../../open-questions.ts';
import { type KernelChannel, KernelClient } from './client.ts';
import { holdSockets, writeConnection } from './connection-file.ts';
import { waitedForCoreMs } from './cpu-share.ts';
import { helperProgram, injection } from './injection.ts';
import type { KernelLimits } from './limits.ts';
import { withinLimits } from './oversized.ts';
import type { KernelPlace, Launch, Log, StartedProcess } from './place.ts';
import { removeTree } from './remove-tree.ts';
import { type Guarded, guardSockets } from './socket-guard.ts';
import { StartedFrom } from './started-from.ts';

/** `argv` has {connection_file} in it. */
export interface BareOptions extends Launch {
  place: KernelPlace;
  directory: string;
  niced: boolean;
  pooled: boolean;
  /** whether the helper goes in */
  python: boolean;
  limits: KernelLimits;
  log: Log;
}

/** What a message answers: `msg_id` and `session` of its parent, '' for none. */
export interface Parent {
  readonly msgId: string;
  readonly session: string;
}

/** Who hears a bare kernel: the pool at first, or the runtime of a user's kernel. */
export interface KernelOwner {
  message(channel: KernelChannel, message: JupyterMessage, parent: Parent): void;
  /** iopub messages whose parent is a request of ours */
  ownOutput(message: JupyterMessage): void;
  exit(exit: string): void;
}

/** Between two looks whether a kernel that starts listens. */
const LISTEN_MS = 10;
const FIRST_NUDGE_MS = 30;
const NUDGE_GROWTH = 1.3;
const MAX_NUDGE_MS = 500;
/** Output that was on its way when the process died comes within so long. */
const QUIET_MS = 20;
const MAX_DRAIN_MS = 250;

/** Errors that say where and why as they are. */
const TELLING: ReadonlySet<ErrorCode> = new Set([
  'kernel-failed',
  'path-too-long',
  'engine-absent',
  'engine-denied',
  'engine-failed',
  'image-missing',
]);

/** A kernel process with its sockets, and the helper in it: no kernel of a user's yet. */
export class BareKernel {
  readonly directory: string;
  /** names our own requests among those of clients */
  readonly session = randomUUID();
  #owner: KernelOwner;
  #helperError = '';
  #startedFrom: StartedFrom | undefined;
  readonly #options: BareOptions;
  readonly #waiting = new OpenQuestions<string, JupyterMessage>();
  #process: StartedProcess | undefined;
  #client: KernelClient | undefined;
  #guard: Guarded | undefined;
  #iopubSeen = false;
  #iopubCount = 0;
  #lastParentBytes: Uint8Array = Buffer.alloc(0);
  #lastParent: Parent = { msgId: '', session: '' };
  #dead = '';
  #ending = false;

  constructor(options: BareOptions, owner: KernelOwner) {
    this.#owner = owner;
    this.#options = options;
    this.directory = options.directory;
  }

  get pid(): number {
    return this.#process?.pid ?? 0;
  }

  /** '' while it lives, else how it ended */
  get dead(): string {
    return this.#dead;
  }

  /** Why the helper is not in, '' when it is or is not wanted. */
  get helperError(): string {
    return this.#helperError;
  }

  get rights(): Rights {
    return this.#options.rights ?? {};
  }

  /** The top of what its user has, '' for none. */
  get home(): string {
    return this.#options.reached[0] ?? '';
  }

  /** Whether a pooled process misses packages whose installation ended `quietMs` ago. */
  async isOutdated(quietMs?: number): Promise<boolean> {
    return (await this.#startedFrom?.hasChanged(quietMs)) === true;
  }

  /** A pooled process becomes a user's kernel: the pool hears nothing of it any more. */
  handOver(owner: KernelOwner): void {
    this.#owner = owner;
  }

  get process(): StartedProcess | undefined {
    return this.#process;
  }

  /**
   * Starts the process and waits until it answers and the helper is in. Rejects `kernel-failed`.
   */
  async launch(): Promise<void> {
    const { place, argv, env, cwd, reached, directory, niced, pooled, limits } = this.#options;
    const startedAt = Date.now();
    try {
      const { rights } = this;
      if (rights.account !== undefined) refuseRoot(rights.account, 1);
      const connection = await writeConnection(directory, place.socketsOf?.(rights));
      this.#process = await place.start({
        argv: argv.map((part) => part.replaceAll('{connection_file}', connection.file)),
        ...{
          env,
          cwd,
          reached,
          rights,
          directory,
          niced,
          pooled,
          logBytes: limits.processLogBytes,
        },
        onExit: (exit) => void this.#exited(exit),
      });
      if (this.#ending) throw died('it was stopped while it started');
      const until = performance.now() + limits.processStartMs;
      await this.#listens(until);
      if (place.isolates?.(rights)) this.#guard = await guardSockets(connection, limits);
      this.#client = new KernelClient(
        this.#guard?.connection ?? connection,
        limits,
        this.#options.log,
        (channel, message) => this.#message(channel, message),
      );
      await this.#nudge(until);
      await this.#process.answers();
      if (this.#options.python) await this.#inject(this.#process);
      if (pooled && this.#options.python && this.#helperError === '') {
        const { path = [] } = await this.ask('shell', 'nbos_path_request', {}, limits.answerMs);
        this.#startedFrom = new StartedFrom(path as string[], startedAt);
      }
    } catch (error) {
      await this.kill();
      throw failed(error, argv[0]!, place.advice);
    }
  }

  async #listens(until: number): Promise<void> {
    const from = performance.now();
    while (!(await holdSockets(this.directory))) {
      if (this.#dead !== '') throw died(this.#dead);
      if (await this.#isLate(until)) throw await this.#silent();
      // A slow start means a busy machine, and frequent looks would make it busier.
      await this.#wait(
        Math.max(LISTEN_MS, Math.min(MAX_NUDGE_MS, (performance.now() - from) / 20)),
        () => false,
      );
    }
  }

  /**
   * Until shell and iopub have both answered: the subscription may take hold after the first try.
   */
  async #nudge(until: number): Promise<void> {
    let patience = FIRST_NUDGE_MS;
    let answered = false;
    const sent: string[] = [];
    while (!(answered && this.#iopubSeen)) {
      if (this.#dead !== '') throw died(this.#dead);
      if (await this.#isLate(until)) throw await this.#silent();
      // A kernel that starts finds one question waiting, not one for each nudge.
      if (sent.length === 0 || answered) {
        const header = newHeader('kernel_info_request', this.session);
        sent.push(header.msg_id);
        const answer = this.#expect(
          header.msg_id,
          this.#options.limits.processStartMs + this.#options.limits.coreWaitMs,
        );
        answer.then(() => (answered = true)).catch(() => undefined);
        this.send('shell', messageOf({ header }));
      }
      await this.#wait(patience, () => answered && this.#iopubSeen);
      patience = Math.min(MAX_NUDGE_MS, patience * NUDGE_GROWTH);
    }
    for (const id of sent) this.#waiting.take(this.session, id);
  }

  /** Resolves once outputs arrive again. Rejects `kernel-died` and `kernel-timeout`. */
  async subscribeAgain(): Promise<void> {
    this.#client?.subscribeAgain();
    this.#iopubSeen = false;
    await this.#nudge(performance.now() + this.#options.limits.processStartMs);
  }

  /** Whether anything arrives on iopub after a question, for which a kernel publishes `busy`. */
  async publishes(): Promise<boolean> {
    this.#iopubSeen = false;
    // A kernel that is too busy to answer says nothing about the connection.
    await this.ask('shell', 'kernel_info_request', {}).catch(() => (this.#iopubSeen = true));
    if (!this.#iopubSeen) await this.#wait(this.#options.limits.idleMs, () => this.#iopubSeen);
    return this.#iopubSeen;
  }

  /** Waits for a core do not count: a new process would be as slow, and begin from nothing. */
  async #isLate(until: number): Promise<boolean> {
    const lateMs = performance.now() - until;
    return (
      lateMs > 0 &&
      lateMs > Math.min(this.#options.limits.coreWaitMs, await waitedForCoreMs(this.pid))
    );
  }

  async #silent(): Promise<NbosError> {
    const beats = await this.#client?.beats(this.#options.limits.interruptMs);
    const what = beats ? 'its heartbeat answers, but its shell does not' : 'nothing of it answers';
    return new NbosError(
      'kernel-timeout',
      `kernel process ${this.pid}: after ${this.#options.limits.processStartMs} ms ${what}`,
      'Run its command by hand to see what keeps it.',
    );
  }

  #wake: () => void = () => {};

  #wait(ms: number, done: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms);
      this.#wake = () => {
        if (!done() && this.#dead === '') return;
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /**
   * A kernel whose Python refuses the helper still runs, without replication. A late answer or a
   * full disk fails the start instead: the next process may get the helper, and with it the state.
   */
  async #inject(process: StartedProcess): Promise<void> {
    const { limits, log } = this.#options;
    const program = await helperProgram();
    const file = await process.give('helper.json', program.archive);
    const content = {
      code: injection(program, file.inside, await process.cache()),
      silent: true,
      store_history: false,
      user_expressions: {},
      allow_stdin: false,
      stop_on_error: false,
    };
    const reply = await this.ask('shell', 'execute_request', content, limits.answerMs);
    await rm(file.path, { force: true });
    if (reply['status'] === 'ok') return;
    this.#helperError = `${String(reply['ename'])}: ${String(reply['evalue'])}`;
    log.warn({ kernelPid: this.pid, error: this.helperError }, 'helper is not in');
  }

  /**
   * Content of the answer to a request of ours. Rejects `kernel-died` and `kernel-timeout`.
   */
  async ask(
    channel: 'shell' | 'control',
    type: string,
    content: object,
    ms = this.#options.limits.answerMs,
  ): Promise<Record<string, unknown>> {
    const json = isLarge(content) ? await stringifyInTurns(content) : JSON.stringify(content);
    if (this.#dead !== '') throw died(this.#dead);
    const header = newHeader(type, this.session);
    const answer = this.#expect(header.msg_id, ms);
    this.send(channel, { ...messageOf({ header }), content: bytesOf(json) });
    const message = await answer;
    return parseObject(message.content) ?? {};
  }

  /** Sends a request of ours whose answer nobody waits for. */
  tell(channel: 'shell' | 'control', type: string): void {
    this.send(channel, messageOf({ header: newHeader(type, this.session) }));
  }

  send(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void {
    this.#client?.send(channel, message);
  }

  /** Whether a client's message may join those that the kernel has not read. */
  hasRoom(channel: 'shell' | 'control' | 'stdin'): boolean {
    return !isFull(this.#client?.unsent(channel) ?? [], this.#options.limits);
  }

  #expect(id: string, ms: number): Promise<JupyterMessage> {
    const late = (): NbosError =>
      new NbosError(
        'kernel-timeout',
        `kernel process ${this.pid}: no answer within ${ms} ms`,
        'Interrupt or restart the kernel.',
      );
    return this.#waiting.expect(this.session, id, ms, late);
  }

  #message(channel: KernelChannel, sent: JupyterMessage): void {
    const message = withinLimits(channel, sent, this.#options.limits);
    if (message === undefined) {
      this.#options.log.warn({ kernelPid: this.pid }, 'a message with huge headers was dropped');
      return;
    }
    if (channel === 'iopub') {
      this.#iopubCount++;
      // The welcome of a subscription has no parent; it proves as much as any other message.
      this.#iopubSeen = true;
    }
    const parent = this.#parentOf(message.parent);
    if (parent.session === this.session && channel !== 'stdin') {
      if (channel === 'iopub') this.#owner.ownOutput(message);
      else this.#waiting.take(this.session, parent.msgId)?.resolve(message);
    } else this.#owner.message(channel, message, parent);
    if (this.#iopubSeen) queueMicrotask(() => this.#wake());
  }

  /** Messages of a cell have the same parent, byte by byte: it is read once. */
  #parentOf(bytes: Uint8Array): Parent {
    if (Buffer.compare(bytes, this.#lastParentBytes) === 0) return this.#lastParent;
    this.#lastParent = {
      msgId: readField(bytes, 'msg_id') ?? '',
      session: readField(bytes, 'session') ?? '',
    };
    this.#lastParentBytes = bytes;
    return this.#lastParent;
  }

  async #exited(exit: string): Promise<void> {
    const until = performance.now() + MAX_DRAIN_MS;
    for (let before = -1; before !== this.#iopubCount && performance.now() < until; ) {
      before = this.#iopubCount;
      await new Promise((resolve) => setTimeout(resolve, QUIET_MS));
    }
    this.#dead = exit;
    this.#client?.close();
    this.#guard?.close();
    for (const { reject } of this.#waiting.takeAll()) reject(died(exit));
    this.#wake();
    this.#owner.exit(exit);
  }

  /** SIGKILL for all of it, and its folder away. */
  async kill(): Promise<void> {
    this.#ending = true;
    await this.#process?.kill();
    await this.#away();
  }

  /** shutdown_request, then SIGTERM, then SIGKILL; its folder goes. */
  async shutdown(): Promise<void> {
    this.#ending = true;
    if (this.#process?.running) {
      const header = newHeader('shutdown_request', this.session);
      this.send('control', messageOf({ header, content: { restart: false } }));
      await this.#process.end(this.#options.limits.shutdownMs);
    }
    await this.#away();
  }

  async #away(): Promise<void> {
    this.#client?.close();
    this.#guard?.close();
    // Stopped while it starts, it may be making its sockets at this moment.
    await removeTree(this.directory);
  }
}

export function died(exit: string): NbosError {
  return new NbosError('kernel-died', `The kernel process has ended: ${exit}`);
}

function failed(error: unknown, program: string, advice: string): NbosError {
  if (error instanceof NbosError && TELLING.has(error.code)) return error;
  const reason = error instanceof Error ? error.message : String(error);
  return new NbosError('kernel-failed', `${program}: ${reason}`, advice);
}
