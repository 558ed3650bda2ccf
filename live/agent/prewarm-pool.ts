import { join } from 'node:path';
import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { runInBackground } from '../../util/async/background.ts';
import { PeriodicTimer } from '../../util/async/periodic.ts';
import type { HostPrewarmEnvironment } from '../protocol/grants/kernel-rights-and-secrets.ts';
import { PREWARM_PYTHON_HASH_SEED } from '../protocol/log/entries.ts';
import type { AgentNotification } from '../protocol/wire/messages.ts';
import { EnvironmentPrewarmPools } from './grants/environment-prewarm-pools.ts';
import type { GrantClient } from './grants/kernel-rights-client.ts';
import type {
  KernelRuntime,
  PrewarmedProcess,
  RuntimeFactory,
  RuntimeOptions,
} from './kernel/runtime.ts';
import { DEFAULT_KERNEL_USER, type KernelUser, kernelUserOf } from './kernel/user-folders.ts';

/** Interval of checking whether prewarmed processes predate newly installed packages. */
const REFRESH_MS = 2_000;
/**
 * Number of refresh intervals between reminders to the gateway of the unassigned prewarmed
 * processes. The gateway then ends those whose replica never started, as when the disk was full or
 * the request was lost.
 */
const POLLS_PER_REMINDER = 10;

/** Keeps this host's pool of prewarmed processes, and creates the runtimes of all replicas. */
export class PrewarmedProcessPool {
  readonly #runtimes: RuntimeFactory;
  readonly #root: string;
  readonly #orphanMs: number;
  readonly #notify: (notice: AgentNotification) => void;
  readonly #log: Logger;
  readonly #grants: GrantClient | undefined;
  readonly #closed = new AbortController();
  readonly environments: EnvironmentPrewarmPools;
  readonly #pooled = new Map<string, PrewarmedProcess>();
  readonly #starting = new Set<string>();
  readonly #promised = new Set<string>();
  /** Prewarmed processes start one at a time, to leave CPU for kernels and their cells. */
  readonly #startQueue = pLimit(1);
  #folders = 0;
  #polls = 0;
  readonly #timer: PeriodicTimer;
  /** The user of the last process on this host, who is the most likely to need the next. */
  #user = DEFAULT_KERNEL_USER;

  constructor(
    runtimes: RuntimeFactory,
    root: string,
    orphanMs: number,
    notify: (notice: AgentNotification) => void,
    log: Logger,
    grants?: GrantClient,
  ) {
    this.#runtimes = runtimes;
    this.#root = root;
    this.#orphanMs = orphanMs;
    this.#notify = notify;
    this.#log = log;
    this.#grants = grants;
    this.environments = new EnvironmentPrewarmPools({
      runtimes,
      log,
      start: (environment, user, onDeath) =>
        this.#startQueue(() => this.#prewarm(environment.spec, environment, user, onDeath)),
    });
    const refresh = (): void => runInBackground(log, 'the pool was not refreshed', this.#refresh());
    this.#timer = new PeriodicTimer(REFRESH_MS, refresh);
    this.#timer.unref();
  }

  /** Ends prewarmed processes that predate new packages. The gateway orders replacements. */
  async #refresh(): Promise<void> {
    if (++this.#polls % POLLS_PER_REMINDER === 0)
      for (const pooled of this.names())
        if (!this.#promised.has(pooled)) this.#notify({ t: 'pooled-ready', pooled });
    for (const [pooled, kernel] of [...this.#pooled]) {
      if (!(await kernel.isOutdated()) || this.#pooled.get(pooled) !== kernel) continue;
      await this.stop(pooled);
      this.#notify({ t: 'pooled-failed', pooled, message: 'packages were installed since' });
    }
    await this.environments.refresh();
  }

  /** Names of the unassigned prewarmed processes. */
  names(): string[] {
    return [...this.#pooled.keys()];
  }

  /**
   * Reserves a prewarmed process while its replica starts, which may take long. Otherwise the agent
   * would keep reporting the process as unassigned, and the gateway would end it.
   */
  keepFor<Result>(pooled: string, start: Promise<Result>): Promise<Result> {
    this.#promised.add(pooled);
    return start.finally(() => this.#promised.delete(pooled));
  }

  /**
   * Creates a runtime without starting it. The runtime takes over the process of `inherited`, which
   * was started in advance for this kernel, or else the prewarmed process `pooled` if that fits.
   */
  make(
    options: Omit<RuntimeOptions, 'directory' | 'orphanMs'>,
    pooled: string,
    isTemporary = false,
    inherited?: KernelRuntime,
  ): KernelRuntime {
    const { userId: user, kernel, spec, isEnvironment = false } = options.meta;
    const own = inherited || options.isAhead ? undefined : this.environments.take(options.meta);
    const taken = own ?? this.#pooled.get(pooled);
    // If the process comes from elsewhere, end the unused process `pooled`: the
    // scheduler counts it as taken, and will start a replacement.
    if (own ?? inherited) runInBackground(this.#log, 'a process did not end', this.stop(pooled));
    this.#pooled.delete(pooled);
    this.#user = kernelUserOf(options.meta);
    const grants = this.#grants;
    const grant =
      grants &&
      ((stop: AbortSignal) => grants.of({ user, kernel, spec, isEnvironment }, stop, isTemporary));
    const whole = {
      ...options,
      grant,
      isTemporary,
      directory: this.#folder(),
      orphanMs: this.#orphanMs,
    };
    inherited?.handOver?.(whole);
    return inherited ?? this.#runtimes.make(whole, taken);
  }

  /** Creates the runtime of a kernel that is the agent's own, and so gets no secrets. */
  makeOwn(options: Pick<RuntimeOptions, 'meta' | 'events' | 'blobs'>): KernelRuntime {
    const { userId: user, spec } = options.meta;
    const grants = this.#grants;
    return this.#runtimes.make({
      ...options,
      grant: grants && ((stop) => grants.of({ user, spec }, stop)),
      niced: false,
      directory: this.#folder(),
      orphanMs: this.#orphanMs,
    });
  }

  /** Starts a prewarmed process, and reports `pooled-ready` or `pooled-failed`. */
  async start(pooled: string, spec: string, argv: readonly string[]): Promise<void> {
    if (this.#pooled.has(pooled) || this.#starting.has(pooled)) return;
    this.#starting.add(pooled);
    await this.#startQueue(() => this.#start(pooled, spec, argv));
  }

  async #prewarm(
    pooled: string,
    { spec, argv, env }: Pick<HostPrewarmEnvironment, 'spec' | 'argv' | 'env'>,
    user: KernelUser,
    onDeath: (exit: string) => void,
  ): Promise<PrewarmedProcess> {
    const request = { user: user.userId, spec };
    const rights = await this.#grants?.of(request, this.#closed.signal);
    return this.#runtimes.startPooled({
      pooled,
      spec,
      argv,
      env,
      user,
      rights,
      onDeath,
      language: 'python',
      hashSeed: PREWARM_PYTHON_HASH_SEED,
      directory: this.#folder(),
      niced: true,
      orphanMs: this.#orphanMs,
      signal: this.#closed.signal,
    });
  }

  async #start(pooled: string, spec: string, argv: readonly string[]): Promise<void> {
    // The process may have been cancelled while it was queued.
    if (!this.#starting.has(pooled)) return;
    try {
      const env = this.environments.variablesOf(spec);
      const kernel = await this.#prewarm(pooled, { spec, argv, env }, this.#user, (message) => {
        if (this.#pooled.delete(pooled)) this.#notify({ t: 'pooled-failed', pooled, message });
      });
      // The process may have been cancelled while it was starting.
      if (!this.#starting.delete(pooled)) {
        await kernel.stop();
        return;
      }
      this.#pooled.set(pooled, kernel);
      this.#notify({ t: 'pooled-ready', pooled });
    } catch (error) {
      this.#starting.delete(pooled);
      if (this.#closed.signal.aborted) return;
      // Prewarm for the default user next time, in case this user's account no longer exists.
      this.#user = DEFAULT_KERNEL_USER;
      this.#log.warn({ err: error, pooled }, 'a pooled process did not start');
      this.#notify({ t: 'pooled-failed', pooled, message: (error as Error).message });
    }
  }

  async stop(pooled: string): Promise<void> {
    this.#starting.delete(pooled);
    const kernel = this.#pooled.get(pooled);
    this.#pooled.delete(pooled);
    await kernel?.stop();
  }

  async close(): Promise<void> {
    this.#timer.stop();
    this.#starting.clear();
    this.#closed.abort();
    await this.environments.set([]);
    // Wait for the start queue to drain. That is quick, because the abort above cancels slow
    // starts.
    const drained = this.#startQueue(() => undefined);
    await Promise.all([drained, ...this.names().map((pooled) => this.stop(pooled))]);
  }

  /** A new process directory. The name is short, because socket paths have at most 107 bytes. */
  #folder(): string {
    return join(this.#root, (++this.#folders).toString(36));
  }
}
