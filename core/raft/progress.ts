import { assert } from '../errors.ts';
import { InflightAppends } from './inflights.ts';

/**
 * How the leader replicates to one member.
 * - `probe`: the match point is unknown, so one append is sent at a time.
 * - `replicate`: the match point is known, and appends are pipelined.
 * - `snapshot`: the member needs compacted entries; appends pause until the snapshot is delivered
 *   or times out.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot';

/** The leader's replication state for one other member. */
export class FollowerProgress {
  state: ProgressState = 'probe';
  /** the member's durable log is known to match the leader's up to this index */
  match = 0;
  /** index of the next entry to send */
  next: number;
  /**
   * in the state `probe`: true while the leader waits for a reply from the member before it sends
   * another append
   */
  probing = false;
  /**
   * in the state `snapshot`: last log index covered by the snapshot that is being sent to the
   * member
   */
  pendingSnapshot = 0;
  /** in the state `snapshot`: ticks since the snapshot was sent to the member */
  snapshotTicks = 0;
  /** the member has responded since the last quorum check */
  active = false;
  /** sequence number of the latest heartbeat that the member has answered */
  round = 0;
  /** the highest commit index sent to the member in an append */
  sentCommit = 0;
  readonly inflights: InflightAppends;

  constructor(next: number, maxInflight: number, maxInflightBytes: number) {
    this.next = next;
    this.inflights = new InflightAppends(maxInflight, maxInflightBytes);
  }

  becomeProbe(): void {
    // Continue after the last acknowledged entry, because an unacknowledged snapshot may be lost.
    this.next = this.match + 1;
    this.#become('probe');
  }

  /**
   * After a snapshot was delivered, goes back to sending one append at a time, starting after the
   * snapshot.
   */
  becomeProbeAfterSnapshot(): void {
    assert(this.state === 'snapshot', 'a snapshot was out');
    this.next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#become('probe');
  }

  becomeReplicate(): void {
    this.next = this.match + 1;
    this.#become('replicate');
  }

  becomeSnapshot(index: number): void {
    this.#become('snapshot');
    this.pendingSnapshot = index;
  }

  #become(state: ProgressState): void {
    this.state = state;
    this.probing = false;
    this.pendingSnapshot = 0;
    this.snapshotTicks = 0;
    this.sentCommit = 0;
    this.inflights.clear();
  }

  get paused(): boolean {
    if (this.state === 'probe') return this.probing;
    return this.state === 'snapshot' || this.inflights.full;
  }

  /** Records a sent append that ends at index `last`. `bytes` is 0 for an empty append. */
  sent(last: number, bytes: number): void {
    if (this.state === 'replicate') {
      if (bytes === 0) return;
      this.next = last + 1;
      this.inflights.add(last, bytes);
    } else {
      this.probing = true;
    }
  }

  /** Records an acknowledgement up to `index`. Returns false if `match` did not advance. */
  acknowledged(index: number): boolean {
    this.next = Math.max(this.next, index + 1);
    if (index <= this.match) return false;
    this.match = index;
    this.probing = false;
    return true;
  }

  /**
   * Records that the member rejected an append with prevIndex `rejected`. `hint` is the last index
   * at which the logs may match. Returns false for a stale reply.
   */
  refused(rejected: number, hint: number): boolean {
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(this.match + 1, Math.min(rejected, hint + 1));
    this.probing = false;
    return true;
  }
}
