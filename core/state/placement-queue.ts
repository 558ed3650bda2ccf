import { avoidsHosts, type Session } from './session.ts';

interface Entry {
  readonly session: Session;
  /** higher for later arrivals */
  readonly arrival: number;
  group: Group;
  previous: Entry | undefined;
  next: Entry | undefined;
}

/** A linked list of kernels, oldest first. */
interface Group {
  readonly isOverLimit: boolean;
  first: Entry | undefined;
  last: Entry | undefined;
}

/** The waiting kernels with one `waitingAs`. */
interface Need {
  count: number;
  readonly withinLimit: Group;
  /** those that may exceed the subscription limit */
  readonly overLimit: Group;
}

/**
 * The kernels whose replicas wait for hosts, oldest first. Kernels that would find the same hosts
 * form a group, so that a pass can skip all of them once one has found none.
 */
export class PlacementQueue {
  readonly #entries = new Map<number, Entry>();
  readonly #needs = new Map<string, Need>();
  /** the kernels that might find a host where others of their group find none, or the reverse */
  readonly #exceptions = new Set<Entry>();
  #arrivals = 0;
  /** false only if no waiting kernel has a waiting cell that needs less than the kernel does */
  hasSmallCells = false;

  get size(): number {
    return this.#entries.size;
  }

  /** How many different resource requests the waiting kernels have. */
  get needCount(): number {
    return this.#needs.size;
  }

  /** The number of waiting kernels with this one's `waitingAs`. */
  countLike({ waitingAs }: Session): number {
    return this.#needs.get(waitingAs)?.count ?? 0;
  }

  has({ id }: Session): boolean {
    return this.#entries.has(id);
  }

  add(session: Session, isOverLimit: boolean): void {
    let need = this.#needs.get(session.waitingAs);
    if (need === undefined) {
      need = { count: 0, withinLimit: newGroup(false), overLimit: newGroup(true) };
      this.#needs.set(session.waitingAs, need);
    }
    need.count++;
    const group = isOverLimit ? need.overLimit : need.withinLimit;
    const arrival = this.#arrivals++;
    const entry = { session, arrival, group, previous: undefined, next: undefined };
    this.#entries.set(session.id, entry);
    link(entry);
    // A kernel that already has containers may come to avoid their hosts while it waits.
    const hasContainers =
      session.migrations.length > 0 || session.replicas.some(({ state }) => state !== 'missing');
    if (hasContainers || avoidsHosts(session) || session.reserved.length > 0)
      this.#exceptions.add(entry);
  }

  remove({ id, waitingAs }: Session): void {
    const entry = this.#entries.get(id)!;
    unlink(entry);
    this.#entries.delete(id);
    this.#exceptions.delete(entry);
    if (--this.#needs.get(waitingAs)!.count === 0) this.#needs.delete(waitingAs);
    if (this.size === 0) this.hasSmallCells = false;
  }

  /** Makes every pass visit this waiting kernel, even when the rest of its group is skipped. */
  markException({ id }: Session): void {
    this.#exceptions.add(this.#entries.get(id)!);
  }

  /** Records whether the kernel, if it waits, may exceed the subscription limit. */
  setOverLimit({ id, waitingAs }: Session, isOverLimit: boolean): void {
    const entry = this.#entries.get(id);
    if (entry === undefined || entry.group.isOverLimit === isOverLimit) return;
    const need = this.#needs.get(waitingAs)!;
    unlink(entry);
    entry.group = isOverLimit ? need.overLimit : need.withinLimit;
    link(entry);
  }

  oldest(): Session | undefined {
    let oldest: Entry | undefined;
    for (const first of this.#firsts())
      if (oldest === undefined || first.arrival < oldest.arrival) oldest = first;
    return oldest?.session;
  }

  *[Symbol.iterator](): IterableIterator<Session> {
    for (const { session } of this.#entries.values()) yield session;
  }

  /**
   * Calls `visit` for the kernels, oldest first. It may remove or regroup the kernel that it gets.
   * After `skip-group`, only the exceptions in that kernel's group are still visited.
   */
  pass(visit: (session: Session, isOverLimit: boolean) => 'next' | 'skip-group' | 'stop'): void {
    // The oldest comes last, so that taking it is cheap.
    const due: Entry[] = [];
    const schedule = (entry: Entry): void => {
      let at = due.length;
      for (; at > 0 && due[at - 1]!.arrival < entry.arrival; at--) due[at] = due[at - 1]!;
      due[at] = entry;
    };
    if (this.#exceptions.size > 0)
      for (const entry of [...this.#exceptions].sort((a, b) => b.arrival - a.arrival))
        due.push(entry);
    for (const first of this.#firsts()) if (!this.#exceptions.has(first)) schedule(first);
    for (let entry = due.pop(); entry !== undefined; entry = due.pop()) {
      const { next, session, group } = entry;
      const outcome = visit(session, group.isOverLimit);
      if (outcome === 'stop') return;
      if (outcome === 'next' && next !== undefined && !this.#exceptions.has(next)) schedule(next);
    }
  }

  #firsts(): Entry[] {
    const firsts: Entry[] = [];
    for (const { withinLimit, overLimit } of this.#needs.values()) {
      if (withinLimit.first !== undefined) firsts.push(withinLimit.first);
      if (overLimit.first !== undefined) firsts.push(overLimit.first);
    }
    return firsts;
  }
}

function newGroup(isOverLimit: boolean): Group {
  return { isOverLimit, first: undefined, last: undefined };
}

/** Inserts the entry into its group, at the place of its arrival. That is nearly always the end. */
function link(entry: Entry): void {
  const { group } = entry;
  let previous = group.last;
  while (previous !== undefined && previous.arrival > entry.arrival) previous = previous.previous;
  entry.previous = previous;
  entry.next = previous === undefined ? group.first : previous.next;
  if (previous === undefined) group.first = entry;
  else previous.next = entry;
  if (entry.next === undefined) group.last = entry;
  else entry.next.previous = entry;
}

function unlink({ group, previous, next }: Entry): void {
  if (previous === undefined) group.first = next;
  else previous.next = next;
  if (next === undefined) group.last = previous;
  else next.previous = previous;
}
