import pLimit from 'p-limit';
import { runInBackground } from '../../../util/async/background.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';
import type { KernelRuntime, PreloadImports } from '../kernel/runtime.ts';
import { kernelUserOf } from '../kernel/user-folders.ts';
import type { Logger } from '../raft/options.ts';
import type { SpareMemoryBudget } from '../supervisor/spare-ram-budget.ts';

/** A kernel's request for a process with its libraries already imported, for an undo or a fork. */
export interface PreloadRequest {
  readonly meta: KernelMeta;
  /** Equal for two requests with the same imports and the same settings that affect imports. */
  readonly signature: string;
  /** The expected memory use of the process. */
  readonly mb: number;
  request(): Promise<PreloadImports>;
  make(): KernelRuntime;
}

/** A kernel and its forks. They share one preloaded process, which serves the latest request. */
interface Family {
  /** The requests by kernel id, with the latest request last. */
  readonly wishes: Map<string, PreloadRequest>;
  wishedAt: number;
  runtime: KernelRuntime | undefined;
  /** The signature of the last request that was served, or that has failed. */
  served: string;
  /** No process starts before this time. */
  waitsUntil: number;
  /**
   * True from when an undo or a fork takes the process until the next request, which shows that the
   * undo or fork has ended.
   */
  wasTaken?: boolean;
}

export interface PreloaderDependencies {
  readonly memory: Pick<SpareMemoryBudget, 'fits'>;
  readonly log: Logger;
  now(): number;
}

const POLL_MS = 500;
/**
 * The delay before a process that was taken is replaced, so that the new imports do not compete for
 * CPU with the first cell after the undo or fork.
 */
const REPLACE_AFTER_MS = 2_000;
const RETRY_MS = 60_000;
const MAX_IDLE_MS = 3_600_000;
const MAX_PER_USER = 2;

/**
 * Keeps processes that have imported a notebook's libraries and hold no variables, while this host
 * has memory to spare. An undo or a fork then only loads the variables.
 */
export class ImportPreloader {
  readonly #deps: PreloaderDependencies;
  readonly #families = new Map<string, Family>();
  /** Lets only one process import at a time. */
  readonly #queue = pLimit(1);
  readonly #timer = new PeriodicTimer(POLL_MS, () => this.poll()).unref();
  #ended: Promise<unknown> = Promise.resolve();

  constructor(deps: PreloaderDependencies) {
    this.#deps = deps;
  }

  want(wish: PreloadRequest): void {
    const key = familyOf(wish.meta);
    this.#withdraw(wish.meta.kernel, key);
    const family: Family = this.#families.get(key) ?? {
      wishes: new Map(),
      wishedAt: 0,
      runtime: undefined,
      served: '',
      waitsUntil: 0,
    };
    family.wishes.delete(wish.meta.kernel);
    family.wishes.set(wish.meta.kernel, wish);
    family.wishedAt = this.#deps.now();
    if (family.wasTaken) family.waitsUntil = family.wishedAt + REPLACE_AFTER_MS;
    family.wasTaken = false;
    this.#families.set(key, family);
  }

  /** Ends the kernel's preloaded process, unless another kernel of its family still wants it. */
  forget(kernel: string): void {
    this.#withdraw(kernel, undefined);
  }

  #withdraw(kernel: string, except: string | undefined): void {
    for (const [key, family] of this.#families)
      if (key !== except && family.wishes.delete(kernel) && family.wishes.size === 0)
        this.#remove(key);
  }

  /** Hands the family's preloaded process to the caller, even if the process is still importing. */
  take(meta: KernelMeta): KernelRuntime | undefined {
    const family = this.#families.get(familyOf(meta));
    const runtime = family?.runtime;
    if (family === undefined || runtime?.state !== 'ready') return undefined;
    family.runtime = undefined;
    family.served = '';
    family.waitsUntil = this.#deps.now() + RETRY_MS;
    family.wasTaken = true;
    return runtime;
  }

  poll(): void {
    const { memory, log, now } = this.#deps;
    const counts = new Map<string, number>();
    for (const [key, family] of [...this.#families].sort((a, b) => b[1].wishedAt - a[1].wishedAt)) {
      const wish = [...family.wishes.values()].at(-1)!;
      const { userId } = wish.meta;
      counts.set(userId, (counts.get(userId) ?? 0) + 1);
      if (counts.get(userId)! > MAX_PER_USER || now() - family.wishedAt > MAX_IDLE_MS)
        this.#remove(key);
      // Require the process's size again as headroom, so that the process is ended before any user
      // runs short of memory.
      else if (family.runtime?.state === 'dead' || !memory.fits(userId, roomMb(family, wish))) {
        this.#end(family);
        family.waitsUntil = now() + RETRY_MS;
      } else if (family.served !== wish.signature && now() >= family.waitsUntil)
        if (this.#queue.activeCount + this.#queue.pendingCount === 0)
          runInBackground(
            log,
            'imports were not preloaded',
            this.#queue(() => this.#serve(family, wish)),
          );
    }
  }

  async #serve(family: Family, wish: PreloadRequest): Promise<void> {
    if (!family.wishes.has(wish.meta.kernel)) return;
    const isNew = family.runtime === undefined;
    const runtime = family.runtime ?? wish.make();
    family.runtime = runtime;
    family.served = wish.signature;
    let isDone = false;
    try {
      const request = await wish.request();
      if (isNew && family.runtime === runtime) await runtime.start();
      isDone = family.runtime === runtime && (await runtime.preload?.(request)) === true;
    } catch (error) {
      if (family.runtime === runtime) throw error;
    } finally {
      if (!isDone && family.runtime === runtime) {
        this.#end(family);
        // An existing process may have failed because of its earlier imports, so it is replaced. If
        // a new process has failed, do not retry: the next process would fail too.
        if (isNew) family.served = wish.signature;
      }
    }
  }

  #end(family: Family): void {
    const stopped = family.runtime?.stop(true);
    family.runtime = undefined;
    family.served = '';
    if (stopped === undefined) return;
    runInBackground(this.#deps.log, 'a preloaded process did not end', stopped);
    this.#ended = Promise.allSettled([this.#ended, stopped]).then(() => undefined);
  }

  #remove(key: string): void {
    const family = this.#families.get(key)!;
    family.wishes.clear();
    this.#end(family);
    this.#families.delete(key);
  }

  async close(): Promise<void> {
    this.#timer.stop();
    for (const key of [...this.#families.keys()]) this.#remove(key);
    await this.#ended;
  }
}

function roomMb({ runtime }: Family, { mb }: PreloadRequest): number {
  return runtime === undefined ? 2 * mb : mb;
}

/**
 * The key that a kernel shares with its forks: they have the same key for signing variables, and
 * start their processes in the same way.
 */
function familyOf(meta: KernelMeta): string {
  const { stateKey, spec, argv, env, cwd, hashSeed } = meta;
  return JSON.stringify([stateKey, spec, argv, env, cwd, hashSeed, kernelUserOf(meta)]);
}
