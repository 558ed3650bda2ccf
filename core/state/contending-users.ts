import type { Execution } from './execution.ts';
import type { Session } from './session.ts';
import { fairShareUserOf, type UserShare } from './user-fair-share.ts';

/** Which of a user's work may jump the queue: jobs and notebook cells, only cells, or none. */
export type QueueJumpCredit = 'all' | 'cells' | 'none';

/** The urgencies of a user's cells hold before the time `until`, while `credit` stays the same. */
interface RankValidity {
  readonly credit: QueueJumpCredit;
  readonly until: number;
}

const OUTDATED: RankValidity = { credit: 'none', until: -1 };

/**
 * Tracks each user's cells in progress, so that a change in one user's usage ranks only that user's
 * cells again. The data is rebuilt when a snapshot is restored, so no result may depend on the
 * order of insertion.
 */
export class ContendingUsers {
  /** the users with queued cells whose rank may change without an event */
  readonly watched = new Map<number, RankValidity>();
  private readonly cellsByUser = new Map<number, Execution[]>();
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
    const cells = this.cellsByUser.get(user);
    if (cells !== undefined) cells.push(execution);
    else {
      this.cellsByUser.set(user, [execution]);
      count(this.usersByWeight, this.weightOf(user), 1);
    }
  }

  remove(session: Session, execution: Execution): void {
    const user = fairShareUserOf(session);
    const cells = this.cellsByUser.get(user)!;
    cells.splice(cells.indexOf(execution), 1);
    if (this.watched.has(user)) this.watch(session);
    if (cells.length > 0) return;
    this.watched.delete(user);
    this.cellsByUser.delete(user);
    count(this.usersByWeight, this.weightOf(user), -1);
  }

  /** Makes the next timer rank the cells of the session's user. */
  watch(session: Session): void {
    this.watched.set(fairShareUserOf(session), OUTDATED);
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

  /** The current cell of each of the user's kernels that has one. */
  cellsOf(user: number): readonly Execution[] {
    return this.cellsByUser.get(user) ?? [];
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

/** Adds `change` to the count for `key`. A count of 0 is deleted. */
function count(counts: Map<number, number>, key: number, change: 1 | -1): void {
  const sum = (counts.get(key) ?? 0) + change;
  if (sum === 0) counts.delete(key);
  else counts.set(key, sum);
}
