import type { Logger } from 'pino';
import type { HostPrewarmEnvironment } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';
import type { PrewarmedProcess, RuntimeFactory } from '../kernel/runtime.ts';
import { DEFAULT_KERNEL_USER, type KernelUser, kernelUserOf } from '../kernel/user-folders.ts';

/** Delay before retrying an environment that failed to start. */
const AGAIN_MS = 60_000;

interface Pool {
  environment: HostPrewarmEnvironment;
  ready: PrewarmedProcess[];
  /** The environment's last user on this host, who is the most likely to use it next. */
  user: KernelUser;
  isPrepared: boolean;
  isFilling: boolean;
  failedAt: number;
}

export interface EnvironmentPoolsDependencies {
  runtimes: RuntimeFactory;
  /** Starts a prewarmed process. */
  start(
    environment: HostPrewarmEnvironment,
    user: KernelUser,
    onDeath: () => void,
  ): Promise<PrewarmedProcess>;
  log: Logger;
}

/**
 * Pulls the images of the site's environments, and keeps prewarmed processes for each. The
 * scheduler does not count these processes: it manages only the default kernelspec's pool.
 */
export class EnvironmentPrewarmPools {
  readonly #parts: EnvironmentPoolsDependencies;
  /** The pool of prewarmed processes of each environment, by kernelspec name. */
  #pools = new Map<string, Pool>();

  constructor(parts: EnvironmentPoolsDependencies) {
    this.#parts = parts;
  }

  /**
   * Replaces the list of environments. Resolves once the prewarmed processes of removed or changed
   * environments have ended.
   */
  async set(all: readonly HostPrewarmEnvironment[]): Promise<void> {
    const before = this.#pools;
    const poolOf = (environment: HostPrewarmEnvironment): Pool => {
      const known = before.get(environment.spec);
      if (known && JSON.stringify(known.environment) === JSON.stringify(environment)) return known;
      const unused = { isPrepared: false, isFilling: false, failedAt: Number.NEGATIVE_INFINITY };
      return { environment, ready: [], user: known?.user ?? DEFAULT_KERNEL_USER, ...unused };
    };
    this.#pools = new Map(all.map((each) => [each.spec, poolOf(each)]));
    for (const pool of this.#pools.values()) void this.#fill(pool);
    const gone = [...before.values()].filter((pool) => !this.#isWanted(pool));
    await Promise.all(gone.flatMap(({ ready }) => ready.splice(0)).map((each) => each.stop()));
  }

  variablesOf(spec: string): HostPrewarmEnvironment['env'] {
    return this.#pools.get(spec)?.environment.env ?? {};
  }

  /** Takes a prewarmed process, if there is one. The next `refresh` replaces it. */
  take(meta: KernelMeta): PrewarmedProcess | undefined {
    const pool = this.#pools.get(meta.spec);
    if (pool !== undefined) pool.user = kernelUserOf(meta);
    return pool?.ready.shift();
  }

  /** Replaces processes that were taken, have died, or predate newly installed packages. */
  async refresh(): Promise<void> {
    for (const pool of this.#pools.values()) {
      for (const kernel of [...pool.ready])
        if ((await kernel.isOutdated()) && remove(pool, kernel)) await kernel.stop();
      void this.#fill(pool);
    }
  }

  #isWanted(pool: Pool): boolean {
    return this.#pools.get(pool.environment.spec) === pool;
  }

  /** Starts prewarmed processes until the pool is full. Logs failures instead of rejecting. */
  async #fill(pool: Pool): Promise<void> {
    const { runtimes, start, log } = this.#parts;
    const { environment, ready } = pool;
    if (pool.isFilling || performance.now() < pool.failedAt + AGAIN_MS) return;
    pool.isFilling = true;
    try {
      if (!pool.isPrepared) await runtimes.prepare?.(environment);
      pool.isPrepared = true;
      while (this.#isWanted(pool) && ready.length < environment.prewarm) {
        const kernel: PrewarmedProcess = await start(environment, pool.user, () =>
          remove(pool, kernel),
        );
        if (this.#isWanted(pool)) ready.push(kernel);
        else await kernel.stop();
      }
    } catch (error) {
      pool.failedAt = performance.now();
      pool.user = DEFAULT_KERNEL_USER;
      if (this.#isWanted(pool))
        log.error({ err: error }, `the environment ${environment.spec} cannot be started here`);
    } finally {
      pool.isFilling = false;
    }
  }
}

function remove({ ready }: Pool, kernel: PrewarmedProcess): boolean {
  const at = ready.indexOf(kernel);
  return at !== -1 && ready.splice(at, 1).length > 0;
}
