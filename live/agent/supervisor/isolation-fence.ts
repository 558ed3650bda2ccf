import type { GracePeriod } from '../../protocol/log/silent-host-grace.ts';
import type { PeerTransport } from '../interfaces.ts';

export interface FenceLimits {
  /** The gateway's grace period for an unresponsive host. */
  readonly gracePeriod: GracePeriod;
  /**
   * The cell pauses this long before the grace period ends, to cover a heartbeat and clock skew.
   */
  readonly marginMs: number;
  /** How long an isolated host must be back in contact before its paused cell resumes. */
  readonly contactMs: number;
}

/**
 * Pauses a cell on an isolated host shortly before the gateway gives that host up, after which
 * other replicas may start the next cell. The cell resumes when contact returns, unless it was
 * aborted.
 */
export class IsolationFence {
  readonly #limits: FenceLimits;
  #isPaused = false;
  #backAt: number | undefined;

  constructor(limits: FenceLimits) {
    this.#limits = limits;
  }

  /** The silence after which the cell pauses. */
  get pauseAfterMs(): number {
    const { gracePeriod, marginMs } = this.#limits;
    return gracePeriod.leastMs - marginMs;
  }

  get paused(): boolean {
    return this.#isPaused;
  }

  /**
   * Says whether to pause or resume the cell now. `silentMs` is how long this host has been
   * isolated (see `isolatedForMs`).
   */
  check(now: number, silentMs: number): 'pause' | 'resume' | undefined {
    if (silentMs > this.pauseAfterMs) {
      this.#backAt = undefined;
      if (this.#isPaused) return undefined;
      this.#isPaused = true;
      return 'pause';
    }
    if (!this.#isPaused) return undefined;
    // Delay the resume, so that this host first learns if the cell was aborted while it was cut
    // off.
    this.#backAt ??= now;
    if (now - this.#backAt < this.#limits.contactMs) return undefined;
    this.reset();
    return 'resume';
  }

  reset(): void {
    this.#isPaused = false;
    this.#backAt = undefined;
  }
}

/**
 * How long this host has had no contact with those who could abort its cell: a majority of `hosts`,
 * or the gateway if this host has the only replica.
 */
export function isolatedForMs(hosts: readonly string[], peers: PeerTransport, now: number): number {
  if (hosts.length === 1) return peers.gatewaySilentMs();
  const silences = hosts
    .map((host) => (host === peers.host ? 0 : Math.max(0, now - peers.lastContact(host))))
    .sort((a, b) => a - b);
  return silences[Math.floor(silences.length / 2)] ?? 0;
}
