import { avoidsHosts, type Session } from './session.ts';

interface Entry {
  readonly session: Session;
  /** higher for later arrivals */
  readonly arrival: number;
  /** the neighbours among the kernels with the same `waitingAs` */
  previous: Entry | undefined;
  next: Entry | undefined;
}

interface Group {
  first: Entry;
  last: Entry;
  size: number;
}

/**
 * The kernels whose replicas wait for hosts, oldest first. Kernels with the same `waitingAs` form a
 * group, so that a pass can skip all of them once one has found no host.
 */
export class PlacementQueue {
  readonly #entries = new Map<number, Entry>();
  readonly #groups = new Map<string, Group>();
  /** the kernels that might find a host where others of their group find none, or the reverse */
  readonly #exceptions = new Set<Entry>();
  #arrivals = 0;
  /** false only if no waiting kernel has a waiting cell that needs less than the kernel does */
  hasSmallCells = false;

  get size(): number {
    return this.#entries.size;
  }

  get groupCount(): number {
    return this.#groups.size;
  }

  sizeOfGroup({ waitingAs }: Session): number {
    return this.#groups.get(waitingAs)?.size ?? 0;
  }

  has({ id }: Session): boolean {
    return this.#entries.has(id);
  }

  add(session: Session): void {
    const group = this.#groups.get(session.waitingAs);
    const entry = { session, arrival: this.#arrivals++, previous: group?.last, next: undefined };
    this.#entries.set(session.id, entry);
    if (group === undefined)
      this.#groups.set(session.waitingAs, { first: entry, last: entry, size: 1 });
    else {
      group.last.next = entry;
      group.last = entry;
      group.size++;
    }
    // A kernel that already has containers may come to avoid their hosts while it waits.
    const hasContainers =
      session.migrations.length > 0 || session.replicas.some(({ state }) => state !== 'missing');
    if (hasContainers || avoidsHosts(session)) this.#exceptions.add(entry);
  }

  /** Makes every pass visit this kernel, if it waits, even when the rest of its group is skipped. */
  markException({ id }: Session): void {
    const entry = this.#entries.get(id);
    if (entry !== undefined) this.#exceptions.add(entry);
  }

  remove({ id, waitingAs }: Session): void {
    const entry = this.#entries.get(id)!;
    const { previous, next } = entry;
    const group = this.#groups.get(waitingAs)!;
    this.#entries.delete(id);
    this.#exceptions.delete(entry);
    if (this.size === 0) this.hasSmallCells = false;
    if (--group.size === 0) this.#groups.delete(waitingAs);
    if (previous === undefined) group.first = next!;
    else previous.next = next;
    if (next === undefined) group.last = previous!;
    else next.previous = previous;
  }

  oldest(): Session | undefined {
    let oldest: Entry | undefined;
    for (const { first } of this.#groups.values())
      if (oldest === undefined || first.arrival < oldest.arrival) oldest = first;
    return oldest?.session;
  }

  *[Symbol.iterator](): IterableIterator<Session> {
    for (const { session } of this.#entries.values()) yield session;
  }

  /**
   * Calls `visit` for the kernels, oldest first, which may remove its kernel. After `skip-group`,
   * only the exceptions in that kernel's group are still visited.
   */
  pass(visit: (session: Session) => 'next' | 'skip-group' | 'stop'): void {
    // Sorted with the oldest last, so that taking it is cheap.
    const due = [...this.#exceptions];
    for (const { first } of this.#groups.values())
      if (!this.#exceptions.has(first)) due.push(first);
    due.sort((a, b) => b.arrival - a.arrival);
    for (let entry = due.pop(); entry !== undefined; entry = due.pop()) {
      const { next } = entry;
      const outcome = visit(entry.session);
      if (outcome === 'stop') return;
      if (outcome === 'skip-group' || next === undefined || this.#exceptions.has(next)) continue;
      due.splice(due.findLastIndex(({ arrival }) => arrival > next.arrival) + 1, 0, next);
    }
  }
}
