import { statfs } from 'node:fs/promises';
import type { Logger } from 'pino';
import { backoffMs } from '../../../core/backoff.ts';
import { AGENT_LIMITS, type AgentLimits } from '../limits.ts';
import type { HostReplicas } from './host-replicas.ts';

type Stopped = Pick<HostReplicas, 'stopped' | 'restartStopped'>;

/** Reopens the replicas that a full disk has stopped, once there is space again. */
export class DiskFullRestarter {
  readonly #replicas: Stopped;
  readonly #folder: string;
  readonly #log: Logger;
  readonly #now: () => number;
  readonly #limits: AgentLimits;
  #waitMs: number;
  /** When to try reopening the stopped replicas next. Undefined while no replica is stopped. */
  #dueAt: number | undefined;
  #triedAt = Number.NEGATIVE_INFINITY;
  #trying: Promise<void> | undefined;

  constructor(
    replicas: Stopped,
    folder: string,
    log: Logger,
    now: () => number,
    limits = AGENT_LIMITS,
  ) {
    this.#limits = limits;
    this.#waitMs = limits.reopenMs;
    this.#replicas = replicas;
    this.#folder = folder;
    this.#log = log;
    this.#now = now;
  }

  /**
   * Call periodically; cheap while no replica is stopped. Resolves when the current attempt has
   * ended, and never rejects.
   */
  async poll(): Promise<void> {
    if (this.#trying !== undefined) return this.#trying;
    const now = this.#now();
    if (this.#replicas.stopped === 0) {
      this.#dueAt = undefined;
      if (now - this.#triedAt > this.#limits.mostReopenMs) this.#waitMs = this.#limits.reopenMs;
      return;
    }
    this.#dueAt ??= now + this.#waitMs;
    if (now < this.#dueAt) return;
    this.#trying = this.#try()
      .catch((error) => this.#log.warn({ err: error }, 'replicas that stopped do not go on'))
      .finally(() => {
        this.#trying = undefined;
      });
    return this.#trying;
  }

  async #try(): Promise<void> {
    const now = this.#now();
    const { bavail, bsize, files, ffree } = await statfs(this.#folder);
    if (bavail * bsize < this.#limits.reopenRoomBytes || (files > 0 && ffree === 0)) {
      this.#dueAt = now + this.#limits.reopenMs;
      return;
    }
    const { stopped } = this.#replicas;
    this.#triedAt = now;
    this.#dueAt = undefined;
    this.#waitMs = backoffMs(this.#waitMs, 1, this.#limits.mostReopenMs);
    await this.#replicas.restartStopped();
    const again = this.#replicas.stopped;
    this.#log.warn({ stopped, again }, 'there is room: replicas that had stopped were opened anew');
  }
}
