import { statfs } from 'node:fs/promises';
import type { Logger } from 'pino';
import type { HostVitals } from '../wire/messages.ts';
import { gatewayAnswers } from './links/standby-probe.ts';

export interface VitalsOf {
  /** Directory of the host's logs and blobs. */
  readonly folder: string;
  /** Duration in ms of the longest log sync since the last call. */
  readonly longestSync: () => number;
  /** Number of replicas stopped by a failure, such as a full disk. */
  readonly stopped: () => number;
  readonly storeLosses: () => number;
  readonly unguarded: () => Pick<HostVitals, 'unguardedGpus'>;
  readonly standbyEndpoint: () => string | undefined;
  readonly log: Logger;
  /** Event loop delays above this are logged. */
  readonly slowTurnMs: number;
}

const SLOW_TURN_EVERY_MS = 30_000;
const LOOK_MS = 5_000;

/** Measures the health of this agent and its machine, for monitoring. */
export class Vitals {
  readonly #of: VitalsOf;
  /** Longest tick delay since the last report, which measures event loop lag. */
  #latestMs = 0;
  #quietUntil = 0;
  #lookedAt = Number.NEGATIVE_INFINITY;
  #diskFreeBytes = -1;
  #reachesStandby: boolean | undefined;

  constructor(of: VitalsOf) {
    this.#of = of;
  }

  /** Records how late a tick of the agent came. */
  tick(lateMs: number): void {
    const now = performance.now();
    this.#latestMs = Math.max(this.#latestMs, lateMs);
    // Rate-limit the warning: a busy machine has many slow turns.
    if (lateMs <= this.#of.slowTurnMs || now < this.#quietUntil) return;
    this.#quietUntil = now + SLOW_TURN_EVERY_MS;
    this.#of.log.warn({ ms: Math.round(lateMs) }, 'a slow turn of the loop');
  }

  /** The vitals for a heartbeat. Empty if they were reported less than `LOOK_MS` ago. */
  next(): { vitals?: HostVitals } {
    const now = performance.now();
    if (now - this.#lookedAt < LOOK_MS) return {};
    this.#lookedAt = now;
    void this.#lookAtDisk();
    void this.#probeStandby();
    const vitals = {
      diskFreeBytes: this.#diskFreeBytes,
      syncMs: this.#of.longestSync(),
      loopLateMs: Math.max(0, this.#latestMs),
      memoryBytes: process.memoryUsage.rss(),
      stopped: this.#of.stopped(),
      storeLosses: this.#of.storeLosses(),
      ...this.#of.unguarded(),
      ...(this.#reachesStandby !== undefined && { reachesStandby: this.#reachesStandby }),
    };
    this.#latestMs = 0;
    return { vitals };
  }

  async #probeStandby(): Promise<void> {
    const endpoint = this.#of.standbyEndpoint();
    if (endpoint !== undefined) this.#reachesStandby = await gatewayAnswers(endpoint, LOOK_MS);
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
