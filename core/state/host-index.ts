import type { Host } from './host.ts';
import type { ResourceVector } from './resources.ts';

/** Orders hosts: negative if `a` comes before `b`. Must break all ties, finally by host id. */
export type HostComparator = (a: Host, b: Host) => number;

/** The conditions that a host must meet in a search of the host index. */
export interface HostQuery {
  /** only hosts with at least these idle resources match; null for no minimum */
  readonly need: Readonly<ResourceVector> | null;
  /** the caller's own filter, called for each candidate host */
  readonly accept: (host: Host) => boolean;
  /**
   * GPUs, in thousandths, that the new replica would add to the total requested by a host's
   * replicas
   */
  readonly claim: number;
  /**
   * highest allowed ratio of the GPUs that a host's replicas request, including the new replica's
   * `claim`, to the GPUs that the host has
   */
  readonly maxClaimed: number;
}

/**
 * Offsets into a tree node's entries in `bounds`. The first four entries hold the largest idle
 * amount of each resource among the hosts below the node.
 */
const IDLE_GPU = 0;
const IDLE_CPU = 1;
const IDLE_MEMORY = 2;
const IDLE_VRAM = 3;
/**
 * Offsets of the fewest subscribed GPUs and the most total GPUs among the hosts below a tree node.
 * Their quotient is a lower bound on those hosts' subscription ratios.
 */
const MIN_SUBSCRIBED = 4;
const LARGEST_SPEC = 5;
const BOUNDS = 6;

/**
 * The index groups hosts by their count of idle GPUs. Counts from this one up form a single group.
 */
const TOP_LEVEL = 31;

/** A set of leaf numbers that allocates no memory as it changes. */
class LeafSet {
  private readonly members: Int32Array;
  private readonly isMember: Uint8Array;
  private size = 0;

  constructor(capacity: number) {
    this.members = new Int32Array(capacity);
    this.isMember = new Uint8Array(capacity);
  }

  add(leaf: number): void {
    if (this.isMember[leaf] !== 0) return;
    this.isMember[leaf] = 1;
    this.members[this.size++] = leaf;
  }

  /** Removes and returns any leaf; -1 if the set is empty. */
  take(): number {
    if (this.size === 0) return -1;
    const leaf = this.members[--this.size]!;
    this.isMember[leaf] = 0;
    return leaf;
  }
}

/**
 * A tournament tree for finding hosts. The leaves are the hosts that are up, in id order. Each node
 * stores resource bounds of its subtree for pruning, and the best host for each search order. For
 * best fit, it also stores which levels (counts of idle GPUs) occur in the subtree, separately for
 * hosts with and without a prewarmed container.
 *
 * A change only marks the host, and the next search updates the tree, so repeated changes between
 * searches cost nothing extra. Search and update take O(log hosts), plus the hosts that the
 * caller's filter rejects.
 */
export class HostIndex {
  private readonly comparators: readonly HostComparator[];
  private capacity = 16;
  /** the host assigned to each leaf of the tree, up or not; undefined once the host is gone */
  private owners: (Host | undefined)[] = [];
  /** the searchable host at each leaf of the tree; undefined while that host is not up */
  private leaves: (Host | undefined)[] = [];
  private winners: (Host | undefined)[][] = [];
  private bounds = new Float64Array(0);
  private warmLevels = new Int32Array(0);
  private coldLevels = new Int32Array(0);
  /**
   * tree leaves whose host has changed since `bounds`, `warmLevels` and `coldLevels` were updated
   */
  private staleBounds = new LeafSet(0);
  /**
   * tree leaves whose host has changed since `winners`, the best host of each subtree, was updated
   */
  private staleWinners = new LeafSet(0);
  /** number of changes to each host, by host id */
  private readonly revisions: number[] = [];

  constructor(comparators: readonly HostComparator[]) {
    this.comparators = comparators;
    this.clear();
  }

  /**
   * Assigns a leaf of the tree to a new host. Hosts must be registered in ascending order of id.
   */
  expect(host: Host): void {
    if (this.owners.length === this.capacity) this.compact();
    host.leaf = this.owners.length;
    this.owners.push(host);
    while (this.revisions.length <= host.id) this.revisions.push(0);
  }

  /** Makes a host that is up visible to searches. */
  add(host: Host): void {
    this.leaves[host.leaf] = host;
    this.mark(host);
  }

  /** Hides a host from searches. The host keeps its leaf, so that `add` can bring it back. */
  remove(host: Host): void {
    this.leaves[host.leaf] = undefined;
    this.mark(host);
  }

  /** Removes a host permanently, so that its leaf of the tree can be reused. */
  retire(host: Host): void {
    this.remove(host);
    this.owners[host.leaf] = undefined;
    host.leaf = -1;
  }

  /** Marks the host for re-indexing. Call this after changing its resources or its pool. */
  touch(host: Host): void {
    if (host.leaf !== -1) this.mark(host);
  }

  /** A number that grows whenever the host is added, removed or touched, for validating caches. */
  revisionOf(host: number): number {
    return this.revisions[host]!;
  }

  /**
   * A quick test that is false only if no host has `need` idle. Each resource is checked
   * separately, so true does not guarantee that a single host has them all.
   */
  mayFit(need: Readonly<ResourceVector>): boolean {
    this.settle();
    return this.covers(1, need);
  }

  /** The first host in the given order that matches the query, if any. */
  find(order: number, query: HostQuery): Host | undefined {
    this.settle();
    for (let leaf = this.staleWinners.take(); leaf !== -1; leaf = this.staleWinners.take())
      this.updateWinners(leaf);
    return this.search(order, query, 1, undefined);
  }

  /**
   * The matching host with the fewest idle GPUs, then the lowest id. With `warmFirst`, hosts with a
   * prewarmed container come before all others.
   */
  bestFit(query: HostQuery, warmFirst: boolean): Host | undefined {
    this.settle();
    if (!warmFirst) return this.searchLevels(query, undefined);
    return this.searchLevels(query, true) ?? this.searchLevels(query, false);
  }

  private searchLevels(query: HostQuery, warm: boolean | undefined): Host | undefined {
    const min = query.need === null ? 0 : levelOf(query.need.gpuMillis);
    for (let levels = this.levelsOf(1, warm) & (-1 << min); levels !== 0; levels &= levels - 1) {
      const lowest = TOP_LEVEL - Math.clz32(levels & -levels);
      const found = this.searchLevel(query, lowest, warm, 1, undefined);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  private search(
    order: number,
    query: HostQuery,
    node: number,
    best: Host | undefined,
  ): Host | undefined {
    const winners = this.winners[order]!;
    const winner = winners[node];
    if (winner === undefined) return best;
    if (best !== undefined && this.comparators[order]!(winner, best) >= 0) return best;
    if (!this.mayHold(node, query)) return best;
    if (node >= this.capacity) return query.accept(winner) ? winner : best;
    const left = 2 * node;
    const first = winners[left] === winner ? left : left + 1;
    const found = this.search(order, query, first, best);
    return this.search(order, query, first === left ? left + 1 : left, found);
  }

  /**
   * Finds the best fit among the hosts with `level` whole idle GPUs. `warm` selects hosts with
   * (true) or without (false) a prewarmed container, or both (undefined).
   */
  private searchLevel(
    query: HostQuery,
    level: number,
    warm: boolean | undefined,
    node: number,
    best: Host | undefined,
  ): Host | undefined {
    if ((this.levelsOf(node, warm) & (1 << level)) === 0) return best;
    // `best` cannot be beaten: no remaining host has fewer idle GPUs, and ties go to the lower id.
    if (best !== undefined && best.idle.gpuMillis === level * 1000) return best;
    if (!this.mayHold(node, query)) return best;
    if (node >= this.capacity) {
      const host = this.leaves[node - this.capacity]!;
      const worse = best !== undefined && host.idle.gpuMillis >= best.idle.gpuMillis;
      return worse || !query.accept(host) ? best : host;
    }
    const found = this.searchLevel(query, level, warm, 2 * node, best);
    return this.searchLevel(query, level, warm, 2 * node + 1, found);
  }

  private levelsOf(node: number, warm: boolean | undefined): number {
    if (warm === undefined) return this.warmLevels[node]! | this.coldLevels[node]!;
    return warm ? this.warmLevels[node]! : this.coldLevels[node]!;
  }

  private mayHold(node: number, query: HostQuery): boolean {
    if (query.need !== null && !this.covers(node, query.need)) return false;
    // Return early: Infinity * 0 below would reject hosts without GPUs.
    if (query.maxClaimed === Number.POSITIVE_INFINITY) return true;
    const at = node * BOUNDS;
    const claimed = this.bounds[at + MIN_SUBSCRIBED]! + query.claim;
    // Rounded up, so that a rounding error cannot hide a host that `accept` would take.
    return claimed <= query.maxClaimed * this.bounds[at + LARGEST_SPEC]! * (1 + 1e-9);
  }

  private covers(node: number, need: Readonly<ResourceVector>): boolean {
    const { bounds } = this;
    const at = node * BOUNDS;
    return (
      bounds[at + IDLE_GPU]! >= need.gpuMillis &&
      bounds[at + IDLE_CPU]! >= need.cpuMillis &&
      bounds[at + IDLE_MEMORY]! >= need.memoryMb &&
      bounds[at + IDLE_VRAM]! >= need.vramMb
    );
  }

  private mark({ id, leaf }: Host): void {
    this.revisions[id]!++;
    this.staleBounds.add(leaf);
    this.staleWinners.add(leaf);
  }

  /** Updates the bounds of each changed leaf and its ancestors, up to the first unaffected one. */
  private settle(): void {
    for (let leaf = this.staleBounds.take(); leaf !== -1; leaf = this.staleBounds.take()) {
      let node = this.capacity + leaf;
      this.setLeaf(node, this.leaves[leaf]);
      do node >>= 1;
      while (node >= 1 && this.combineBounds(node));
    }
  }

  /**
   * Updates the best hosts above a changed leaf. Stops at a node whose best host is still the same
   * other host, because the change cannot affect that node's ancestors.
   */
  private updateWinners(leaf: number): void {
    const host = this.leaves[leaf];
    for (let order = 0; order < this.winners.length; order++) {
      const tree = this.winners[order]!;
      tree[this.capacity + leaf] = host;
      for (let node = (this.capacity + leaf) >> 1; node >= 1; node >>= 1) {
        const a = tree[2 * node];
        const b = tree[2 * node + 1];
        const winner =
          a === undefined ? b : b === undefined || this.comparators[order]!(a, b) < 0 ? a : b;
        if (winner === tree[node] && winner !== host) break;
        tree[node] = winner;
      }
    }
  }

  private setLeaf(node: number, host: Host | undefined): void {
    const { bounds } = this;
    const at = node * BOUNDS;
    const { idle } = host ?? { idle: NONE_IDLE };
    bounds[at + IDLE_GPU] = idle.gpuMillis;
    bounds[at + IDLE_CPU] = idle.cpuMillis;
    bounds[at + IDLE_MEMORY] = idle.memoryMb;
    bounds[at + IDLE_VRAM] = idle.vramMb;
    bounds[at + MIN_SUBSCRIBED] = host?.subscribed.gpuMillis ?? Number.POSITIVE_INFINITY;
    bounds[at + LARGEST_SPEC] = host?.spec.gpuMillis ?? 0;
    const level = host === undefined ? 0 : 1 << levelOf(idle.gpuMillis);
    const warm = host !== undefined && host.pool.length > 0;
    this.warmLevels[node] = warm ? level : 0;
    this.coldLevels[node] = warm ? 0 : level;
  }

  /**
   * Recomputes a node's resource bounds and sets of idle-GPU counts from its children. Returns true
   * if any changed.
   */
  private combineBounds(node: number): boolean {
    const left = 2 * node;
    const { bounds, warmLevels, coldLevels } = this;
    let differs = false;
    for (let bound = 0; bound < BOUNDS; bound++) {
      const a = bounds[left * BOUNDS + bound]!;
      const b = bounds[(left + 1) * BOUNDS + bound]!;
      const value = bound === MIN_SUBSCRIBED ? Math.min(a, b) : Math.max(a, b);
      if (value === bounds[node * BOUNDS + bound]) continue;
      bounds[node * BOUNDS + bound] = value;
      differs = true;
    }
    const warm = warmLevels[left]! | warmLevels[left + 1]!;
    const cold = coldLevels[left]! | coldLevels[left + 1]!;
    if (warm !== warmLevels[node] || cold !== coldLevels[node]) differs = true;
    warmLevels[node] = warm;
    coldLevels[node] = cold;
    return differs;
  }

  /**
   * Makes room for another leaf: drops hosts that are gone, and doubles the capacity if the tree is
   * still more than half full.
   */
  private compact(): void {
    const kept = this.owners.filter((host) => host !== undefined);
    if (kept.length * 2 > this.capacity) this.capacity *= 2;
    const wasUp = new Set(this.leaves);
    this.clear();
    for (const host of kept) {
      this.expect(host);
      if (wasUp.has(host)) this.add(host);
    }
  }

  private clear(): void {
    this.owners = [];
    this.leaves = new Array(this.capacity).fill(undefined);
    this.winners = this.comparators.map(() => new Array(2 * this.capacity).fill(undefined));
    this.bounds = new Float64Array(2 * this.capacity * BOUNDS);
    this.warmLevels = new Int32Array(2 * this.capacity);
    this.coldLevels = new Int32Array(2 * this.capacity);
    this.staleBounds = new LeafSet(this.capacity);
    this.staleWinners = new LeafSet(this.capacity);
    for (let node = 0; node < 2 * this.capacity; node++) this.setLeaf(node, undefined);
  }
}

const NONE_IDLE: Readonly<ResourceVector> = {
  cpuMillis: -1,
  memoryMb: -1,
  gpuMillis: -1,
  vramMb: -1,
};

/** A host's level: its number of whole idle GPUs, capped at `TOP_LEVEL`. */
function levelOf(gpuMillis: number): number {
  return Math.min(TOP_LEVEL, Math.floor(gpuMillis / 1000));
}
