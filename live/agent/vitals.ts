import { statfs } from 'node:fs/promises';
import type { Logger } from 'pino';
import type { HostVitals } from '../wire/messages.ts';

export interface VitalsOf {
  /** folder of the host's logs and files */
  readonly folder: string;
  /** Longest sync of the logs since it was asked last, ms. */
  readonly longestSync: () => number;
  /** replicas that stopped and wait for what stopped them to be over */
  readonly stopped: () => number;
  readonly storeLosses: () => number;
  readonly unguarded: () => Pick<HostVitals, 'unguardedGpus'>;
  readonly log: Logger;
  /** ms between two ticks */
  readonly tickMs: number;
  /** a turn of the loop that takes longer is logged, ms */
  readonly slowTurnMs: number;
}

const SLOW_TURN_EVERY_MS = 30_000;
const LOOK_MS = 5_000;

/** How this agent and its machine are, for whoever watches the system. */
export class Vitals {
  readonly #of: VitalsOf;
  #tickedAt = performance.now();
  /** the latest that a tick has come since the last word, ms: what a turn took before it */
  #latestMs = 0;
  #quietUntil = 0;
  #lookedAt = Number.NEGATIVE_INFINITY;
  #diskFreeBytes = -1;

  constructor(of: VitalsOf) {
    this.#of = of;
  }

  /** To be called every `tickMs`. */
  tick(): void {
    const now = performance.now();
    const lateMs = now - this.#tickedAt - this.#of.tickMs;
    this.#tickedAt = now;
    this.#latestMs = Math.max(this.#latestMs, lateMs);
    // On a busy machine there are many.
    if (lateMs <= this.#of.slowTurnMs || now < this.#quietUntil) return;
    this.#quietUntil = now + SLOW_TURN_EVERY_MS;
    this.#of.log.warn({ ms: Math.round(lateMs) }, 'a slow turn of the loop');
  }

  /** For a beat: nothing unless some time has passed since the last one that told. */
  next(): { vitals?: HostVitals } {
    const now = performance.now();
    if (now - this.#lookedAt < LOOK_MS) return {};
    this.#lookedAt = now;
    void this.#lookAtDisk();
    const vitals = {
      diskFreeBytes: this.#diskFreeBytes,
      syncMs: this.#of.longestSync(),
      loopLateMs: Math.max(0, this.#latestMs),
      memoryBytes: process.memoryUsage.rss(),
      stopped: this.#of.stopped(),
      storeLosses: this.#of.storeLosses(),
      ...this.#of.unguarded(),
    };
    this.#latestMs = 0;
    return { vitals };
  }

  async #lookAtDisk(): Promise<void> {
    try {
      const { bavail, bsize } = await statfs(this.#of.folder);
      this.#diskFreeBytes = bavail * bsize;
    } catch {
      this.#diskFreeBytes = -1;
    }
  }
}
