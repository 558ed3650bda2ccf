import type { HostPrewarmEnvironment } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { getsOwnerVariables } from './environment/env-vars.ts';
import { JupyterProcess, type JupyterProcessOptions, kernelDiedError } from './jupyter-process.ts';
import { KERNEL_LIMITS } from './limits.ts';
import { ProcessRuntime, type SharedRuntimeSettings } from './process-runtime.ts';
import type {
  PrewarmedProcess,
  PrewarmOptions,
  RuntimeFactory,
  RuntimeOptions,
} from './runtime.ts';
import { StandbyStartQueue } from './standby-start-queue.ts';
import { kernelUserOf } from './user-folders.ts';

/** A package installation counts as finished after this long without a change. */
const INSTALLED_MS = 3_000;

/** Creates kernel runtimes and prewarmed processes, either as plain processes or in containers. */
export class KernelFactory implements RuntimeFactory {
  readonly #host: SharedRuntimeSettings;
  readonly #startQueue: StandbyStartQueue;

  constructor(host: SharedRuntimeSettings) {
    this.#host = host;
    this.#startQueue = new StandbyStartQueue({ ...KERNEL_LIMITS, ...host.limits });
  }

  get openNetwork(): string | undefined {
    return this.#host.place.openNetwork;
  }

  get python(): string | undefined {
    return this.#host.python;
  }

  get userGroups(): RuntimeFactory['userGroups'] {
    return this.#host.place.userGroups;
  }

  get hasContainers(): boolean {
    return this.#host.place.isolates?.({}) === true;
  }

  make(options: RuntimeOptions, pooled?: PrewarmedProcess): ProcessRuntime {
    const fits = pooled instanceof PooledProcess && pooled.fits(options);
    if (pooled !== undefined && !fits) void pooled.stop();
    return new ProcessRuntime(
      options,
      this.#host,
      this.#startQueue,
      fits ? pooled.take() : undefined,
    );
  }

  async startPooled(options: PrewarmOptions): Promise<PrewarmedProcess> {
    const { place, limits, log } = this.#host;
    const { argv, hashSeed, directory, niced, language, user, rights, env = {} } = options;
    const pooled = new PooledProcess(options, {
      place,
      ...(await place.launch({ ...user, argv, language, hashSeed, env, cwd: '', rights })),
      directory,
      niced,
      pooled: true,
      python: language === 'python',
      limits: { ...KERNEL_LIMITS, ...limits },
      log,
    });
    await pooled.launch(place.pausesPooled);
    return pooled;
  }

  async prepare(environment: HostPrewarmEnvironment): Promise<void> {
    await this.#host.place.prepare?.(environment);
  }

  endLeftovers(root: string): Promise<readonly number[]> {
    return this.#host.place.endLeftovers(root);
  }

  async close(): Promise<void> {
    await this.#host.place.close?.();
  }
}

class PooledProcess implements PrewarmedProcess {
  readonly pooled: string;
  readonly #options: PrewarmOptions;
  #kernel: JupyterProcess | undefined;
  #isLaunched = false;

  constructor(options: PrewarmOptions, bare: JupyterProcessOptions) {
    this.pooled = options.pooled;
    this.#options = options;
    const ignored = { message: () => {}, ownOutput: () => {} };
    this.#kernel = new JupyterProcess(bare, { ...ignored, exit: (exit) => this.#ended(exit) });
  }

  async launch(pauses: boolean): Promise<void> {
    const { signal } = this.#options;
    if (signal?.aborted) throw kernelDiedError('it was stopped before it started');
    let killed: Promise<void> | undefined;
    const kill = (): void => {
      // Ignore errors here: the aborted `launch` kills the process again, and reports any failure.
      killed = this.#kernel?.abortLaunch().catch(() => undefined);
    };
    signal?.addEventListener('abort', kill);
    try {
      await this.#kernel?.launch();
    } finally {
      signal?.removeEventListener('abort', kill);
      await killed;
    }
    this.#isLaunched = true;
    if (pauses) this.#kernel?.process?.pause();
  }

  get pid(): number {
    return this.#kernel?.pid ?? 0;
  }

  #ended(exit: string): void {
    // Ignore an exit during the launch, because `launch` then rejects and cleans up by itself.
    if (!this.#isLaunched || this.#kernel === undefined) return;
    this.#options.onDeath?.(exit);
    void this.#kernel.kill();
  }

  /** Whether this prewarmed process was started with the kernel's command, user and environment. */
  fits({ meta }: RuntimeOptions): boolean {
    const { argv, hashSeed, language, user, env = {} } = this.#options;
    const hasVariables = Object.entries(env).every(([name, value]) => meta.env[name] === value);
    return (
      hasVariables &&
      getsOwnerVariables(meta) === getsOwnerVariables(user) &&
      (!meta.isEnvironment || meta.spec === this.#options.spec) &&
      this.#kernel?.dead === '' &&
      meta.hashSeed === hashSeed &&
      meta.language === language &&
      JSON.stringify([meta.argv, kernelUserOf(meta)]) === JSON.stringify([argv, kernelUserOf(user)])
    );
  }

  async isOutdated(): Promise<boolean> {
    return (await this.#kernel?.isOutdated(INSTALLED_MS)) === true;
  }

  take(): JupyterProcess | undefined {
    const kernel = this.#kernel;
    this.#kernel = undefined;
    kernel?.process?.resume();
    return kernel;
  }

  async stop(): Promise<void> {
    const kernel = this.#kernel;
    this.#kernel = undefined;
    await kernel?.kill();
  }
}
