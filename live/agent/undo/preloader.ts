import pLimit from 'p-limit';
import { inBackground } from '../../async/background.ts';
import { Periodic } from '../../async/periodic.ts';
import type { KernelMeta } from '../../log/entries.ts';
import type { ImportRequest, KernelRuntime } from '../kernel/runtime.ts';
import { userOf } from '../kernel/user-place.ts';
import type { MemoryBudget } from '../memory/budget.ts';
import type { Logger } from '../raft/options.ts';

/** The imports that a kernel would like to find done in its next process, or in a fork's. */
export interface PreloadWish {
  readonly meta: KernelMeta;
  /** Equal for two wishes with the same imports and surroundings. */
  readonly signature: string;
  /** The expected size of the process. */
  readonly mb: number;
  request(): Promise<ImportRequest>;
  make(): KernelRuntime;
}

/** A kernel with its forks. They share one preloaded process, which serves the latest wish. */
interface Family {
  /** By kernel, the latest last. */
  readonly wishes: Map<string, PreloadWish>;
  wishedAt: number;
  runtime: KernelRuntime | undefined;
  /** The signature of the last wish that was served, or that has failed. */
  served: string;
  /** No process starts before this time. */
  waitsUntil: number;
  /** Whether the next wish marks the end of the undo or the fork that has taken the process. */
  wasTaken?: boolean;
}

export interface PreloaderDependencies {
  readonly memory: Pick<MemoryBudget, 'fits'>;
  readonly log: Logger;
  now(): number;
}

const POLL_MS = 500;
/** A replacement leaves the CPU to the first cell in its predecessor. */
const REPLACE_AFTER_MS = 2_000;
const RETRY_MS = 60_000;
const MAX_IDLE_MS = 3_600_000;
const MAX_PER_USER = 2;

/**
 * Keeps processes that have imported a notebook's libraries and hold no variables, while this host
 * has memory to spare. An undo or a fork then only loads the variables.
 */
export class Preloader {
  readonly #deps: PreloaderDependencies;
  readonly #families = new Map<string, Family>();
  /** One process imports at a time. */
  readonly #queue = pLimit(1);
  readonly #timer = new Periodic(POLL_MS, () => this.poll()).unref();
  #ended: Promise<unknown> = Promise.resolve();

  constructor(deps: PreloaderDependencies) {
    this.#deps = deps;
  }

  want(wish: PreloadWish): void {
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

  /** Ends the kernel's preloaded process, unless a fork or the original wants it too. */
  forget(kernel: string): void {
    this.#withdraw(kernel, undefined);
  }

  #withdraw(kernel: string, except: string | undefined): void {
    for (const [key, family] of this.#families)
      if (key !== except && family.wishes.delete(kernel) && family.wishes.size === 0)
        this.#remove(key);
  }

  /** Gives away the process that suits this kernel, even if it is still importing. */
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
      // The process leaves room for as much again, so that it ends before any user is short.
      else if (family.runtime?.state === 'dead' || !memory.fits(userId, roomMb(family, wish))) {
        this.#end(family);
        family.waitsUntil = now() + RETRY_MS;
      } else if (family.served !== wish.signature && now() >= family.waitsUntil)
        if (this.#queue.activeCount + this.#queue.pendingCount === 0)
          inBackground(
            log,
            'imports were not preloaded',
            this.#queue(() => this.#serve(family, wish)),
          );
    }
  }

  async #serve(family: Family, wish: PreloadWish): Promise<void> {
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
        // A process with other imports needs a successor. A new one would only fail again.
        if (isNew) family.served = wish.signature;
      }
    }
  }

  #end(family: Family): void {
    const stopped = family.runtime?.stop(true);
    family.runtime = undefined;
    family.served = '';
    if (stopped === undefined) return;
    inBackground(this.#deps.log, 'a preloaded process did not end', stopped);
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

function roomMb({ runtime }: Family, { mb }: PreloadWish): number {
  return runtime === undefined ? 2 * mb : mb;
}

/** A fork has its original's key for signing variables, and starts its process in the same way. */
function familyOf(meta: KernelMeta): string {
  const { stateKey, spec, argv, env, cwd, hashSeed } = meta;
  return JSON.stringify([stateKey, spec, argv, env, cwd, hashSeed, userOf(meta)]);
}
