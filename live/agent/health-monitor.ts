import { statfs } from 'node:fs/promises';
import type { Logger } from 'pino';
import type { HostMemoryReport, HostVitals } from '../protocol/wire/messages.ts';
import { isGatewayListening } from './links/is-gateway-listening.ts';
import { availableHostMemory } from './supervisor/available-memory.ts';

export interface HealthMonitorDependencies {
  /** Directory of the host's logs and blobs. */
  readonly folder: string;
  /** Duration in ms of the longest log sync since the last call. */
  readonly longestSync: () => number;
  /** Number of replicas stopped by a failure, such as a full disk. */
  readonly stopped: () => number;
  readonly storeLosses: () => number;
  readonly unguarded: () => Pick<HostVitals, 'unguardedGpus'>;
  readonly standbyEndpoint: () => string | undefined;
  readonly users: () => HostMemoryReport['users'];
  readonly hasContainers: boolean;
  readonly log: Logger;
  /** Event loop delays above this are logged. */
  readonly slowTurnMs: number;
}

const SLOW_LOOP_WARNING_EVERY_MS = 30_000;
const POLL_MS = 5_000;
const MEMORY_POLL_MS = 1_000;

/** Measures the health of this agent and its machine, for monitoring. */
export class AgentHealthMonitor {
  readonly #deps: HealthMonitorDependencies;
  /** Longest tick delay since the last report, which measures event loop lag. */
  #latestMs = 0;
  #quietUntil = 0;
  #polledAt = Number.NEGATIVE_INFINITY;
  #memoryPolledAt = Number.NEGATIVE_INFINITY;
  #diskFreeBytes = -1;
  #reachesStandby: boolean | undefined;

  constructor(deps: HealthMonitorDependencies) {
    this.#deps = deps;
  }

  /** Records how late a tick of the agent came. */
  tick(lateMs: number): void {
    const now = performance.now();
    this.#latestMs = Math.max(this.#latestMs, lateMs);
    // Rate-limit the warning: a busy machine has many slow iterations.
    if (lateMs <= this.#deps.slowTurnMs || now < this.#quietUntil) return;
    this.#quietUntil = now + SLOW_LOOP_WARNING_EVERY_MS;
    this.#deps.log.warn({ ms: Math.round(lateMs) }, 'a slow turn of the loop');
  }

  /** The host's health metrics for a heartbeat. Empty if they were sent less than `POLL_MS` ago. */
  next(): { vitals?: HostVitals } {
    const now = performance.now();
    if (now - this.#polledAt < POLL_MS) return {};
    this.#polledAt = now;
    void this.#pollDisk();
    void this.#probeStandby();
    const vitals = {
      diskFreeBytes: this.#diskFreeBytes,
      syncMs: this.#deps.longestSync(),
      loopLateMs: Math.max(0, this.#latestMs),
      memoryBytes: process.memoryUsage.rss(),
      stopped: this.#deps.stopped(),
      storeLosses: this.#deps.storeLosses(),
      ...this.#deps.unguarded(),
      ...(this.#reachesStandby !== undefined && { reachesStandby: this.#reachesStandby }),
    };
    this.#latestMs = 0;
    return { vitals };
  }

  /** The host's memory for a heartbeat. Empty if it was sent less than `MEMORY_POLL_MS` ago. */
  nextMemory(): { memory?: HostMemoryReport } {
    const now = performance.now();
    if (now - this.#memoryPolledAt < MEMORY_POLL_MS) return {};
    this.#memoryPolledAt = now;
    const memory = availableHostMemory(this.#deps.hasContainers);
    const users = this.#deps.users();
    return memory === undefined ? {} : { memory: { ...memory, ...(users && { users }) } };
  }

  async #probeStandby(): Promise<void> {
    const endpoint = this.#deps.standbyEndpoint();
    if (endpoint !== undefined) this.#reachesStandby = await isGatewayListening(endpoint, POLL_MS);
  }

  async #pollDisk(): Promise<void> {
    try {
      const { bavail, bsize } = await statfs(this.#deps.folder);
      this.#diskFreeBytes = bavail * bsize;
    } catch {
      this.#diskFreeBytes = -1;
    }
  }
}
