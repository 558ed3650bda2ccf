import {
  type MemoryAvailability,
  reserveMb,
  spareMb,
} from '../../protocol/wire/host-ram-reserve.ts';

/**
 * The share of the reserve that a verification may use when its kernel's process is about to end.
 * Otherwise a host that is short of memory could hibernate no unverified kernel.
 */
const URGENT_RESERVE_SHARE = 0.75;

export interface MemoryBudgetDependencies {
  /** Measures the host's memory, and the user's if the user has a limit. */
  poolsOf(user: string): readonly MemoryAvailability[];
  /**
   * Puts the kernels that are large for a pool of `totalMb` behind temporary processes in the OOM
   * killer's order. Undefined restores the usual order.
   */
  shield(totalMb: number | undefined): void;
}

/** Memory that was granted to a temporary process. */
export interface MemoryGrant {
  /** Call often. Returns false when users need the memory, and the process must end. */
  renew(isUrgent: boolean): boolean;
  release(): void;
}

/** Gives a host's spare memory to verifications and standbys. */
export class SpareMemoryBudget {
  readonly #deps: MemoryBudgetDependencies;
  readonly #grantedMb = new Map<MemoryGrant, number>();

  constructor(deps: MemoryBudgetDependencies) {
    this.#deps = deps;
  }

  /** Whether background work for this user may take `mb` now. */
  fits(user: string, mb: number): boolean {
    // A process that was just granted its memory has not taken it yet.
    const wantedMb = [...this.#grantedMb.values()].reduce((sum, each) => sum + each, mb);
    return hasRoom(this.#deps.poolsOf(user), wantedMb, false);
  }

  /** Grants `mb` to a temporary process, or returns undefined if that does not fit. */
  grant(user: string, mb: number, isUrgent: boolean): MemoryGrant | undefined {
    const { poolsOf, shield } = this.#deps;
    if (!(isUrgent ? hasRoom(poolsOf(user), mb, true) : this.fits(user, mb))) return undefined;
    const grant: MemoryGrant = {
      renew: (isUrgentNow) => {
        const pools = poolsOf(user);
        shield(Math.min(...pools.map(({ totalMb }) => totalMb)));
        return hasRoom(pools, 0, isUrgentNow);
      },
      release: () => {
        this.#grantedMb.delete(grant);
        if (this.#grantedMb.size === 0) shield(undefined);
      },
    };
    this.#grantedMb.set(grant, mb);
    return grant;
  }
}

function hasRoom(pools: readonly MemoryAvailability[], mb: number, isUrgent: boolean): boolean {
  const share = isUrgent ? URGENT_RESERVE_SHARE : 0;
  return pools.every((pool) => mb <= spareMb(pool) + share * reserveMb(pool));
}
