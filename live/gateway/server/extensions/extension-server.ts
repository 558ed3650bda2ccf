import { Agent } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { runInBackground } from '../../../../util/async/background.ts';
import { jobKernelName } from '../../../protocol/api/job-name.ts';
import type { JobStatus } from '../../../protocol/api/job-types.ts';
import { EXTENSION_SERVER_PSEUDO_PORTS } from '../../../protocol/wire/port-forward.ts';
import type { AdminService } from '../../admin.ts';
import { ConditionWaiters } from '../../condition-waiters.ts';
import type { HttpLimits } from '../../http/limits.ts';
import type { JobRunner } from '../../jobs/job-runner.ts';
import { KernelPortSocket, openKernelPort } from '../app-proxy/kernel-port-socket.ts';
import { type GatewayMessage, readServerMessages, type ServerMessage } from './link-messages.ts';
import { LinkedKernels, type LinkedKernelsDependencies } from './linked-kernels.ts';
import { ServerUsage } from './server-usage.ts';

/** How long a request waits for the server. A whole class may be starting theirs at once. */
const START_MS = 120_000;
/** How long it waits if the job waits for something other than its own process. */
const BLOCKED_MS = 10_000;
const RECONNECT_MS = 250;
const MAX_RECONNECT_MS = 5_000;
/** Each connection needs a bridge process on the host, which allows 32 per kernel. */
const MAX_CONNECTIONS = 12;
const IDLE_CONNECTION_MS = 30_000;
const MAX_WRITE_BYTES = 2 ** 18;
const MAX_ERROR_BYTES = 2_000;
const MAX_LABEL_CHARS = 60;
const STARTING: readonly JobStatus['cause'][] = ['scheduler', null];

export interface ExtensionServerDependencies extends LinkedKernelsDependencies {
  admin: Pick<AdminService, 'stateOf' | 'forward'>;
  limits: HttpLimits;
  /** set if users have Unix accounts */
  accounts?: object | undefined;
}

/** The gateway's connections to the Jupyter Server that one job runs. */
export class ExtensionServer {
  readonly job: JobRunner;
  readonly usage = new ServerUsage();
  /** pools the HTTP connections */
  readonly agent = new Agent({
    keepAlive: true,
    maxSockets: MAX_CONNECTIONS,
    timeout: IDLE_CONNECTION_MS,
  });
  /** why extensions did not load, by module; undefined until the server answers requests */
  failures: Record<string, string> | undefined;
  readonly #parts: ExtensionServerDependencies;
  readonly #waiters = new ConditionWaiters();
  readonly #closed = new AbortController();
  #kernels: LinkedKernels | undefined;
  /** when the server last sent a message, or else when this object was made */
  #linkedAt = Date.now();

  constructor(job: JobRunner, parts: ExtensionServerDependencies) {
    this.job = job;
    this.#parts = parts;
    this.agent.createConnection = () => this.#connect(EXTENSION_SERVER_PSEUDO_PORTS.http);
    runInBackground(parts.log, 'the link to an extension server failed', this.#keepLinked());
  }

  get kernelIds(): string[] {
    return this.#kernels?.ids ?? [];
  }

  get isEnding(): boolean {
    return this.job.record.end !== undefined || this.job.record.cancelledAt !== undefined;
  }

  /** Waits for the server's start. Returns why it does not answer, or undefined if it does. */
  async whyUnavailable(): Promise<string | undefined> {
    const { job } = this;
    const isBlocked = (): boolean =>
      !STARTING.includes(job.status().cause) && Date.now() - job.record.submittedAt > BLOCKED_MS;
    const isSettled = (): boolean => this.failures !== undefined || this.isEnding || isBlocked();
    await this.#waiters.until(isSettled, START_MS);
    if (this.failures !== undefined) return undefined;
    if (!this.isEnding) return job.status().reason || 'it takes too long to start.';
    const { outputs } = await job.output.tail(MAX_ERROR_BYTES);
    const log = Buffer.concat(outputs.map(({ data }) => Buffer.from(data, 'base64')));
    return `${log}`.trim().split('\n').at(-1) || job.record.end?.reason || 'it was stopped.';
  }

  /** Disconnects, and leaves the job running for the next gateway. */
  close(): void {
    this.#closed.abort();
    this.agent.destroy();
  }

  #connect(port: number): KernelPortSocket {
    const { kernel, user } = this.job.record;
    return new KernelPortSocket(() => openKernelPort(this.#parts.admin, kernel, user.id, port));
  }

  async #keepLinked(): Promise<void> {
    const { signal } = this.#closed;
    while (!this.isEnding && !signal.aborted) {
      if (this.job.state === 'running')
        await this.#serveLink(signal).catch((err: unknown) =>
          this.#parts.log.debug({ err, job: this.job.record.id }, 'no link to an extension server'),
        );
      this.#waiters.changed();
      // Ask a host that is away less and less often.
      const pauseMs = Math.min(MAX_RECONNECT_MS, RECONNECT_MS + (Date.now() - this.#linkedAt) / 20);
      await sleep(pauseMs, undefined, { ref: false });
    }
    this.#waiters.changed();
  }

  async #serveLink(signal: AbortSignal): Promise<void> {
    const { service, limits, accounts } = this.#parts;
    const { user } = this.job.record;
    const { specs } = await service.specs({ user }).catch(() => service.specs());
    const link = this.#connect(EXTENSION_SERVER_PSEUDO_PORTS.link);
    const send = (message: GatewayMessage): boolean => {
      if (link.writableLength > 2 * limits.messageBytes) link.destroy();
      const line = Buffer.from(`${JSON.stringify(message)}\n`);
      for (let at = 0; at < line.length && link.writable; at += MAX_WRITE_BYTES)
        link.write(line.subarray(at, at + MAX_WRITE_BYTES));
      return link.writable;
    };
    const writer = { send, backlog: () => link.writableLength };
    const kernels = new LinkedKernels(this.#parts, user, writer);
    this.#kernels = kernels;
    const kernelspecs = Object.values(specs).map(({ name, spec: { language, display_name } }) => [
      name,
      { language, display_name },
    ]);
    send({
      t: 'hello',
      sharesPorts: accounts !== undefined && !this.job.isInContainer,
      kernelspecs: Object.fromEntries(kernelspecs),
    });
    const end = (): void => void link.destroy();
    signal.addEventListener('abort', end);
    try {
      for await (const message of readServerMessages(link, 2 * limits.messageBytes))
        this.#receive(message, kernels);
    } finally {
      signal.removeEventListener('abort', end);
      this.failures = undefined;
      link.destroy();
      kernels.close();
    }
  }

  #receive(message: ServerMessage, kernels: LinkedKernels): void {
    this.#linkedAt = Date.now();
    if (message.t === 'ready') {
      this.failures = message.failures;
      this.#waiters.changed();
    } else if (message.t === 'programs') this.usage.programsReported(message);
    else kernels.receive(message);
  }

  /** Names the job's kernel after what the server runs, because a drain shows that name. */
  async updateName(): Promise<void> {
    const { service } = this.#parts;
    const { id, kernel, command, user } = this.job.record;
    if (this.failures === undefined || service.get(kernel, user) === undefined) return;
    const running = [...this.usage.programs, ...(this.#kernels?.labels ?? [])];
    const label = running.length > 0 ? `${command[0]}: ${running.join(', ')}` : command[0]!;
    const path = jobKernelName(id, label.replaceAll(/\p{C}/gu, '').slice(0, MAX_LABEL_CHARS));
    const session = service.sessionOf(kernel);
    if (session.path !== path) await service.annotate(kernel, { ...session, path });
  }
}
