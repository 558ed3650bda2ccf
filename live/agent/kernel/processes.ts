import { BareKernel } from './bare-kernel.ts';
import type { LaunchHost } from './launch.ts';
import { KERNEL_LIMITS } from './limits.ts';
import { localPlace } from './local-place.ts';
import { ProcessRuntime, type RuntimeHost } from './process-runtime.ts';
import type { PooledKernel, PooledOptions, RuntimeFactory, RuntimeOptions } from './runtime.ts';
import { StartTurns } from './start-turns.ts';
import { StartedFrom } from './started-from.ts';
import { userOf } from './user-place.ts';

/** An installation that has changed nothing for so long has ended. */
const INSTALLED_MS = 3_000;

/** Makes kernels in a place, and keeps those that were started ahead apart. */
export class KernelFactory implements RuntimeFactory {
  readonly #host: RuntimeHost;
  readonly #turns: StartTurns;

  constructor(host: RuntimeHost) {
    this.#host = host;
    this.#turns = new StartTurns({ ...KERNEL_LIMITS, ...host.limits });
  }

  make(options: RuntimeOptions, pooled?: PooledKernel): ProcessRuntime {
    const fits = pooled instanceof PooledProcess && pooled.fits(options);
    if (pooled !== undefined && !fits) void pooled.stop();
    return new ProcessRuntime(options, this.#host, this.#turns, fits ? pooled.take() : undefined);
  }

  async startPooled(options: PooledOptions): Promise<PooledKernel> {
    const { place, limits, log } = this.#host;
    const { argv, hashSeed, directory, niced, language, user } = options;
    const kernel = new BareKernel({
      place,
      ...(await place.launch({ ...user, argv, language, hashSeed, env: {}, cwd: '' })),
      directory,
      niced,
      pooled: true,
      python: language === 'python',
      limits: { ...KERNEL_LIMITS, ...limits },
      log,
    });
    const at = Date.now();
    await kernel.launch();
    if (kernel.helperError === '' && language === 'python') {
      const { answerMs } = { ...KERNEL_LIMITS, ...limits };
      const asked = kernel.ask('shell', 'nbos_path_request', {}, answerMs);
      const answer = await asked.catch(async (error: unknown) => {
        await kernel.kill();
        throw error;
      });
      kernel.startedFrom = new StartedFrom((answer['path'] ?? []) as string[], at);
    }
    if (place.pausesPooled) kernel.process?.pause();
    return new PooledProcess(options, kernel);
  }

  endLeftovers(root: string): Promise<readonly number[]> {
    return this.#host.place.endLeftovers(root);
  }
}

/** Kernels as plain processes of this host. */
export class ProcessFactory extends KernelFactory {
  constructor(host: LaunchHost & Omit<RuntimeHost, 'place'>) {
    super({ ...host, place: localPlace(host) });
  }
}

class PooledProcess implements PooledKernel {
  readonly pooled: string;
  readonly #options: PooledOptions;
  #kernel: BareKernel | undefined;

  constructor(options: PooledOptions, kernel: BareKernel) {
    this.pooled = options.pooled;
    this.#options = options;
    this.#kernel = kernel;
    kernel.handlers = { ...kernel.handlers, exit: (exit) => this.#ended(exit) };
  }

  get pid(): number {
    return this.#kernel?.pid ?? 0;
  }

  #ended(exit: string): void {
    if (this.#kernel !== undefined) this.#options.onDeath?.(exit);
    void this.#kernel?.kill();
  }

  /** Its command, and what a process cannot change after its start, are those of the kernel. */
  fits({ meta }: RuntimeOptions): boolean {
    const { argv, hashSeed, language, user } = this.#options;
    return (
      this.#kernel?.dead === '' &&
      meta.hashSeed === hashSeed &&
      meta.language === language &&
      JSON.stringify([meta.argv, userOf(meta)]) === JSON.stringify([argv, userOf(user)])
    );
  }

  async isOutdated(): Promise<boolean> {
    return (await this.#kernel?.startedFrom?.hasChanged(INSTALLED_MS)) === true;
  }

  take(): BareKernel | undefined {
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
