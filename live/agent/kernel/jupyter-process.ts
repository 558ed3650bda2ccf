import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { backoffMs } from '../../../core/backoff.ts';
import { type ErrorCode, NbosError } from '../../../core/errors.ts';
import { PendingRequests } from '../../../util/async/pending-requests.ts';
import {
  assertUnprivilegedAccount,
  type KernelRights,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { buildMessage, encodeUtf8, newHeader } from '../../protocol/jupyter/headers.ts';
import { isInboxFull } from '../../protocol/jupyter/inbox-limits.ts';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { isLargeJson, stringifyInChunks } from '../../protocol/log/chunked-json.ts';
import { hardLinkSockets, writeConnectionFile } from './connection/connection-file.ts';
import { replaceIfOversized } from './connection/oversized-messages.ts';
import { type RelayedEndpoints, startSizeLimitRelay } from './connection/size-limit-relay.ts';
import { type KernelChannel, ZmqKernelClient } from './connection/zmq-kernel-client.ts';
import { cpuWaitMs } from './cpu-priority.ts';
import { helperInjectionCode, loadHelperProgram } from './helper-injection.ts';
import type { KernelLauncher, LaunchCommand, ProcessLogger, StartedProcess } from './launcher.ts';
import type { KernelLimits } from './limits.ts';
import { PackageChangeDetector } from './package-changes.ts';
import { residentMb } from './process-tree/resident-memory.ts';
import { removeTree } from './remove-folder-tree.ts';

/**
 * Options for starting a kernel process. `argv` still contains the placeholder {connection_file}.
 */
export interface JupyterProcessOptions extends LaunchCommand {
  place: KernelLauncher;
  directory: string;
  niced: boolean;
  pooled: boolean;
  /** True for Python kernels, into which the agent injects the helper code that saves variables. */
  python: boolean;
  limits: KernelLimits;
  log: ProcessLogger;
}

/** `msg_id` and `session` of a message's parent header, or '' if it has none. */
export interface ParentHeaderIds {
  readonly msgId: string;
  readonly session: string;
}

/**
 * Receiver of a kernel process's messages and exit. For a prewarmed process this is the pool, until
 * the runtime of a user's kernel takes the process over.
 */
export interface JupyterProcessOwner {
  message(channel: KernelChannel, message: JupyterMessage, parent: ParentHeaderIds): void;
  /** Receives iopub messages whose parent is one of the agent's own requests. */
  ownOutput(message: JupyterMessage): void;
  exit(exit: string, isOutOfMemory?: boolean): void;
}

/** Shortest interval for polling whether a starting kernel is listening. */
const LISTEN_MS = 10;
const FIRST_NUDGE_MS = 30;
const NUDGE_GROWTH = 1.3;
/** The timeout for loading the helper grows by this multiple of the process's CPU wait so far. */
const HELPER_WAIT_FACTOR = 3;
const MAX_NUDGE_MS = 500;
/** After a process dies, its outputs count as drained once none has arrived for this long. */
const QUIET_MS = 20;
const MAX_DRAIN_MS = 250;

/** Errors that explain themselves, and so are not wrapped in `kernel-failed`. */
const TELLING: ReadonlySet<ErrorCode> = new Set([
  'kernel-failed',
  'path-too-long',
  'engine-absent',
  'engine-denied',
  'engine-failed',
  'image-missing',
]);

/** A kernel process with its sockets and the injected helper, not yet tied to a user's kernel. */
export class JupyterProcess {
  readonly directory: string;
  /** Jupyter session id of the agent's own requests, which distinguishes them from clients'. */
  readonly session = randomUUID();
  #owner: JupyterProcessOwner;
  #helperError = '';
  #language = '';
  #startedFrom: PackageChangeDetector | undefined;
  readonly #options: JupyterProcessOptions;
  readonly #waiting = new PendingRequests<string, JupyterMessage>();
  #process: StartedProcess | undefined;
  #client: ZmqKernelClient | undefined;
  #guard: RelayedEndpoints | undefined;
  #iopubSeen = false;
  #iopubCount = 0;
  #lastParentBytes: Uint8Array = Buffer.alloc(0);
  #lastParent: ParentHeaderIds = { msgId: '', session: '' };
  #dead = '';
  #ending = false;

  constructor(options: JupyterProcessOptions, owner: JupyterProcessOwner) {
    this.#owner = owner;
    this.#options = options;
    this.directory = options.directory;
  }

  memoryMb(): number | undefined {
    return residentMb(this.#process?.members() ?? []);
  }

  get pid(): number {
    return this.#process?.pid ?? 0;
  }

  /** How the process ended, or '' while it is alive. */
  get dead(): string {
    return this.#dead;
  }

  /** Why the Python helper could not be loaded into the kernel's process, or ''. */
  get helperError(): string {
    return this.#helperError;
  }

  /** The language that the process itself reports. */
  get language(): string {
    return this.#language;
  }

  get rights(): KernelRights {
    return this.#options.rights ?? {};
  }

  /** The user's own directory in the workspace, or ''. */
  get home(): string {
    return this.#options.reached[0] ?? '';
  }

  /**
   * Whether packages were installed after this prewarmed process started, at least `quietMs` ago.
   */
  async isOutdated(quietMs?: number): Promise<boolean> {
    return (await this.#startedFrom?.hasChanged(quietMs)) === true;
  }

  /** Redirects the events of a prewarmed process from the pool to a user's kernel. */
  handOver(owner: JupyterProcessOwner): void {
    this.#owner = owner;
  }

  get process(): StartedProcess | undefined {
    return this.#process;
  }

  /**
   * Starts the process, waits until it answers, and injects the helper. Rejects `kernel-failed`.
   */
  async launch(): Promise<void> {
    const { place, argv, env, cwd, reached, directory, niced, pooled, limits } = this.#options;
    const startedAt = Date.now();
    try {
      const { rights } = this;
      const { hostPython, group } = this.#options;
      if (rights.account !== undefined) assertUnprivilegedAccount(rights.account, 1);
      const connection = await writeConnectionFile(directory, place.socketsOf?.(rights));
      this.#process = await place.start({
        argv: argv.map((part) => part.replaceAll('{connection_file}', connection.file)),
        env,
        cwd,
        reached,
        rights,
        hostPython,
        group,
        directory,
        niced,
        pooled,
        logBytes: limits.processLogBytes,
        lacksHelper: !this.#options.python,
        onExit: (exit, isOutOfMemory) => void this.#exited(exit, isOutOfMemory),
      });
      if (this.#ending) throw kernelDiedError('it was stopped while it started');
      const until = performance.now() + limits.processStartMs;
      await this.#listens(until);
      if (place.isolates?.(rights)) this.#guard = await startSizeLimitRelay(connection, limits);
      this.#client = new ZmqKernelClient(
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
        this.#startedFrom = new PackageChangeDetector(path as string[], startedAt);
      }
    } catch (error) {
      await this.kill();
      throw failed(error, argv[0]!, place.advice);
    }
  }

  async #listens(until: number): Promise<void> {
    const from = performance.now();
    while (!(await hardLinkSockets(this.directory))) {
      if (this.#dead !== '') throw kernelDiedError(this.#dead);
      if (await this.#isLate(until)) throw await this.#silent();
      // A slow start means a busy machine, and frequent polling would make it busier.
      await this.#wait(
        Math.max(LISTEN_MS, Math.min(MAX_NUDGE_MS, (performance.now() - from) / 20)),
        () => false,
      );
    }
  }

  /** Sends kernel_info until shell and iopub both respond. iopub may miss the first request. */
  async #nudge(until: number): Promise<void> {
    let retries = 0;
    let answered = false;
    const sent: string[] = [];
    while (!(answered && this.#iopubSeen)) {
      if (this.#dead !== '') throw kernelDiedError(this.#dead);
      if (await this.#isLate(until)) throw await this.#silent();
      // Send again only after a reply, so that requests do not pile up at a starting kernel.
      if (sent.length === 0 || answered) {
        const header = newHeader('kernel_info_request', this.session);
        sent.push(header.msg_id);
        const answer = this.#expect(
          header.msg_id,
          this.#options.limits.processStartMs + this.#options.limits.coreWaitMs,
        );
        answer
          .then(({ content }) => {
            answered = true;
            const info = parseObject(content)?.['language_info'] as { name?: unknown } | undefined;
            if (typeof info?.name === 'string') this.#language = info.name;
          })
          .catch(() => undefined);
        this.send('shell', buildMessage({ header }));
      }
      const waitMs = backoffMs(FIRST_NUDGE_MS, retries++, MAX_NUDGE_MS, NUDGE_GROWTH);
      await this.#wait(waitMs, () => answered && this.#iopubSeen);
    }
    for (const id of sent) this.#waiting.take(this.session, id);
  }

  /** Resolves once outputs arrive again. Rejects `kernel-died` and `kernel-timeout`. */
  async subscribeAgain(): Promise<void> {
    this.#client?.subscribeAgain();
    this.#iopubSeen = false;
    await this.#nudge(performance.now() + this.#options.limits.processStartMs);
  }

  /** Tests iopub by sending a request, for which the kernel should publish `busy`. */
  async publishes(): Promise<boolean> {
    this.#iopubSeen = false;
    // If the kernel is too busy to answer, the test is inconclusive, so assume that iopub works.
    await this.ask('shell', 'kernel_info_request', {}).catch(() => (this.#iopubSeen = true));
    if (!this.#iopubSeen) await this.#wait(this.#options.limits.idleMs, () => this.#iopubSeen);
    return this.#iopubSeen;
  }

  /**
   * Whether the start deadline has passed. Time that the process spent waiting for a CPU extends
   * the deadline by up to `coreWaitMs`, because a new process would be just as slow.
   */
  async #isLate(until: number): Promise<boolean> {
    const lateMs = performance.now() - until;
    return (
      lateMs > 0 && lateMs > Math.min(this.#options.limits.coreWaitMs, await cpuWaitMs(this.pid))
    );
  }

  async #silent(): Promise<NbosError> {
    const answersHeartbeat = await this.#client?.answersHeartbeat(this.#options.limits.interruptMs);
    const what = answersHeartbeat
      ? 'its heartbeat answers, but its shell does not'
      : 'none of its channels answers';
    return new NbosError(
      'kernel-timeout',
      `kernel process ${this.pid}: after ${this.#options.limits.processStartMs} ms ${what}`,
      'Run its command by hand to see why it hangs.',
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
   * Loads the Python helper into the kernel. If Python raises an error, the kernel runs without
   * replication. A timeout or a full disk fails the start instead, because another attempt may
   * succeed, and saved variables cannot be restored without the helper.
   */
  async #inject(process: StartedProcess): Promise<void> {
    const { log } = this.#options;
    const program = await loadHelperProgram();
    const file = await process.give('helper.json', program.archive);
    const { answerMs, coreWaitMs } = this.#options.limits;
    const code = helperInjectionCode(program, file.inside, await process.cache());
    // A process that has waited long for a CPU so far will also be slow to load the helper.
    const extraMs = Math.min(coreWaitMs, HELPER_WAIT_FACTOR * (await cpuWaitMs(this.pid)));
    const reply = await this.runSilently(code, answerMs + Math.round(extraMs));
    await rm(file.path, { force: true });
    if (reply['status'] === 'ok') return;
    this.#helperError = `${String(reply['ename'])}: ${String(reply['evalue'])}`;
    log.warn({ kernelPid: this.pid, error: this.helperError }, 'helper is not in');
  }

  /** Runs code that clients and the history do not see. Rejects as `ask` does. */
  runSilently(code: string, ms?: number): Promise<Record<string, unknown>> {
    return this.ask(
      'shell',
      'execute_request',
      {
        code,
        silent: true,
        store_history: false,
        user_expressions: {},
        allow_stdin: false,
        stop_on_error: false,
      },
      ms,
    );
  }

  /** Sends a request and returns the reply's content. Rejects `kernel-died`, `kernel-timeout`. */
  async ask(
    channel: 'shell' | 'control',
    type: string,
    content: object,
    ms = this.#options.limits.answerMs,
  ): Promise<Record<string, unknown>> {
    const json = isLargeJson(content) ? await stringifyInChunks(content) : JSON.stringify(content);
    if (this.#dead !== '') throw kernelDiedError(this.#dead);
    const header = newHeader(type, this.session);
    const answer = this.#expect(header.msg_id, ms);
    this.send(channel, { ...buildMessage({ header }), content: encodeUtf8(json) });
    const message = await answer;
    return parseObject(message.content) ?? {};
  }

  send(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void {
    this.#client?.send(channel, message);
  }

  /** Whether the channel's outbox has room for another client message. */
  hasRoom(channel: 'shell' | 'control' | 'stdin'): boolean {
    return !isInboxFull(this.#client?.unsent(channel) ?? [], this.#options.limits);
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
    const message = replaceIfOversized(channel, sent, this.#options.limits);
    if (message === undefined) {
      this.#options.log.warn({ kernelPid: this.pid }, 'a message with huge headers was dropped');
      return;
    }
    if (channel === 'iopub') {
      this.#iopubCount++;
      // Even the subscription's welcome message, which has no parent, proves that iopub works.
      this.#iopubSeen = true;
    }
    const parent = this.#parentOf(message.parent);
    if (parent.session === this.session && channel !== 'stdin' && !isDebugEvent(message)) {
      if (channel === 'iopub') this.#owner.ownOutput(message);
      else this.#waiting.take(this.session, parent.msgId)?.resolve(message);
    } else this.#owner.message(channel, message, parent);
    if (this.#iopubSeen) queueMicrotask(() => this.#wake());
  }

  /** Caches the last parent header, since all messages of a cell share it. */
  #parentOf(bytes: Uint8Array): ParentHeaderIds {
    if (Buffer.compare(bytes, this.#lastParentBytes) === 0) return this.#lastParent;
    this.#lastParent = {
      msgId: readField(bytes, 'msg_id') ?? '',
      session: readField(bytes, 'session') ?? '',
    };
    this.#lastParentBytes = bytes;
    return this.#lastParent;
  }

  async #exited(exit: string, isOutOfMemory?: boolean): Promise<void> {
    const until = performance.now() + MAX_DRAIN_MS;
    for (let before = -1; before !== this.#iopubCount && performance.now() < until;) {
      before = this.#iopubCount;
      await new Promise((resolve) => setTimeout(resolve, QUIET_MS));
    }
    this.#dead = exit;
    this.#client?.close();
    this.#guard?.close();
    for (const { reject } of this.#waiting.takeAll()) reject(kernelDiedError(exit));
    this.#wake();
    this.#owner.exit(exit, isOutOfMemory);
  }

  /** Kills the process and its children, and removes its directory. */
  async kill(): Promise<void> {
    await this.abortLaunch();
    await this.#away();
  }

  /**
   * Kills the starting process, so that `launch` fails. The process's directory stays, because the
   * container engine may be about to mount it.
   */
  async abortLaunch(): Promise<void> {
    this.#ending = true;
    await this.#process?.kill();
  }

  /** Sends shutdown_request, then SIGTERM, then SIGKILL. Removes the directory. */
  async shutdown(): Promise<void> {
    this.#ending = true;
    if (this.#process?.running) {
      const header = newHeader('shutdown_request', this.session);
      this.send('control', buildMessage({ header, content: { restart: false } }));
      await this.#process.end(this.#options.limits.shutdownMs);
    }
    await this.#away();
  }

  async #away(): Promise<void> {
    this.#client?.close();
    this.#guard?.close();
    // A process that is stopped during its start may still be creating sockets here.
    await removeTree(this.directory);
  }
}

export function kernelDiedError(exit: string): NbosError {
  return new NbosError('kernel-died', `The kernel process has ended: ${exit}`);
}

function failed(error: unknown, program: string, advice: string): NbosError {
  if (error instanceof NbosError && TELLING.has(error.code)) return error;
  const reason = error instanceof Error ? error.message : String(error);
  return new NbosError('kernel-failed', `${program}: ${reason}`, advice);
}

/**
 * Debugger events must reach clients even if their parent is a request of the agent: the kernel
 * gives them the last control request as parent, which is often the agent's.
 */
function isDebugEvent({ header }: JupyterMessage): boolean {
  return readField(header, 'msg_type') === 'debug_event';
}
