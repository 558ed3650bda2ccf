/**
 * The one rule for a host's RAM. Parking, verifying and standbys take only what is spare, and idle
 * kernels hibernate when less than the reserve is available.
 */

const RESERVE_SHARE = 0.1;
const MAX_RESERVE_MB = 8_192;

/** The memory of a machine, a cgroup or a user's limit. */
export interface MemoryAvailability {
  readonly totalMb: number;
  readonly availableMb: number;
}

/** The memory that stays available for running cells. */
export function reserveMb({ totalMb }: Pick<MemoryAvailability, 'totalMb'>): number {
  return Math.min(RESERVE_SHARE * totalMb, MAX_RESERVE_MB);
}

/** The available memory beyond the reserve. Negative when memory is short. */
export function spareMb(pool: MemoryAvailability): number {
  return pool.availableMb - reserveMb(pool);
}
