import type { Execution } from './execution.ts';
import type { Session } from './session.ts';
import { fairShareUserOf, type UserShare } from './user-fair-share.ts';

/**
 * Tracks which users have a cell in progress and which of those cells are not running, so that
 * fair-share ranking need not visit running cells. The data is rebuilt when a snapshot is restored,
 * so no result may depend on the order of insertion.
 */
export class ContendingUsers {
  /** each kernel's current cell, unless that cell is in the state `running` or `suspending` */
  readonly notRunning = new Set<Execution>();
  private readonly cellsByUser = new Map<number, number>();
  /**
   * Number of active users with each fair-share weight. A single running sum of fractional weights
   * would accumulate rounding errors.
   */
  private readonly usersByWeight = new Map<number, number>();
  private readonly shares: ReadonlyMap<number, UserShare>;

  constructor(shares: ReadonlyMap<number, UserShare>) {
    this.shares = shares;
  }

  /** Registers a cell that has become its kernel's current cell, and counts its user as active. */
  add(session: Session, execution: Execution): void {
    const user = fairShareUserOf(session);
    if (execution.state !== 'running' && execution.state !== 'suspending')
      this.notRunning.add(execution);
    if (count(this.cellsByUser, user, 1) === 1) count(this.usersByWeight, this.weightOf(user), 1);
  }

  remove(session: Session, execution: Execution): void {
    const user = fairShareUserOf(session);
    this.notRunning.delete(execution);
    if (count(this.cellsByUser, user, -1) === 0) count(this.usersByWeight, this.weightOf(user), -1);
  }

  /**
   * Updates the total weight for a user's new weight. Call this while `shares` still has the old
   * one.
   */
  changeWeight(user: number, weight: number): void {
    if (!this.cellsByUser.has(user)) return;
    count(this.usersByWeight, this.weightOf(user), -1);
    count(this.usersByWeight, weight, 1);
  }

  /** The number of the user's kernels that have a cell in progress. */
  cellsOf(user: number): number {
    return this.cellsByUser.get(user) ?? 0;
  }

  /** The sum of the fair-share weights of the users who have a running or waiting cell. */
  totalWeight(): number {
    if (this.usersByWeight.size === 1)
      for (const [weight, users] of this.usersByWeight) return weight * users;
    const weights = [...this.usersByWeight.keys()].sort((a, b) => a - b);
    return weights.reduce((sum, weight) => sum + weight * this.usersByWeight.get(weight)!, 0);
  }

  private weightOf(user: number): number {
    return this.shares.get(user)?.weight ?? 1;
  }
}

/** Adds `change` to the count for `key` and returns the new count. A count of 0 is deleted. */
function count(counts: Map<number, number>, key: number, change: 1 | -1): number {
  const sum = (counts.get(key) ?? 0) + change;
  if (sum === 0) counts.delete(key);
  else counts.set(key, sum);
  return sum;
}
