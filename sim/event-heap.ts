import { assert } from '../core/errors.ts';

/** Highest priority number. Its 7 bits and a 46-bit sequence number fit exactly into one double. */
export const MAX_PRIORITY = 127;
const SEQUENCES = 2 ** 46;
const FIRST_CAPACITY = 64;

/**
 * Pending events in the total order (time, priority, push order): of two events at the same time
 * the lower priority comes first, and equal ones leave in the order in which they came.
 *
 * A flat binary heap of typed arrays (measured against 4-ary: 1.1 to 1.5 times as fast, because its
 * choice between siblings needs no branch). The heap moves three numbers an event: its time, its
 * rank (priority and sequence folded into one double, compared only when times tie) and the slot of
 * its payload, which stays where it is. A pop leaves the root open, and the next push fills it from
 * the top: the usual step of a simulation, an event that schedules another, costs one descent, not
 * two.
 */
export class EventHeap {
  /** Time of the last popped event, ms. */
  atMs = 0;
  /**
   * Kind of the last popped event (see `SIM_EVENT_KIND`). The fields `a` and `b` hold that event's
   * arguments.
   */
  kind = 0;
  a = 0;
  b = 0;

  /** Number of heap positions in use, counting the root even while a pop has left it vacant. */
  #used = 0;
  /** Whether the root was popped and not yet filled. */
  #open = false;
  #sequence = 0;
  #times = new Float64Array(FIRST_CAPACITY);
  #ranks = new Float64Array(FIRST_CAPACITY);
  /**
   * For each heap position, the event's slot in `#payloads`. Positions from `#used` on list free
   * slots.
   */
  #slots = Int32Array.from({ length: FIRST_CAPACITY }, (_, i) => i);
  /**
   * Three integers for each event: the one in slot s has `kind`, `a` and `b` at 3s, 3s + 1 and 3s +
   * 2.
   */
  #payloads = new Int32Array(3 * FIRST_CAPACITY);

  get size(): number {
    return this.#open ? this.#used - 1 : this.#used;
  }

  /** Time of the next event, in ms; Infinity if the heap is empty. */
  peekAtMs(): number {
    if (!this.#open) return this.#used > 0 ? this.#times[0]! : Infinity;
    const left = this.#used > 1 ? this.#times[1]! : Infinity;
    return this.#used > 2 ? Math.min(left, this.#times[2]!) : left;
  }

  /** Priority of the next event. The heap must not be empty. */
  peekPriority(): number {
    let min = 0;
    if (this.#open) {
      const [left, right] = [this.#times[1]!, this.#times[2]!];
      const earlier = right < left || (right === left && this.#ranks[2]! < this.#ranks[1]!);
      min = this.#used > 2 && earlier ? 2 : 1;
    }
    return Math.floor(this.#ranks[min]! / SEQUENCES);
  }

  /**
   * Adds an event.
   * @param atMs time, ms: not negative, need not be whole; Infinity sorts last
   * @param priority integer, 0 … MAX_PRIORITY
   * @param kind integer of 32 bits, like `a` and `b`
   */
  push(atMs: number, priority: number, kind: number, a: number, b: number): void {
    if (!(atMs >= 0)) assert(false, `an event at ${atMs} ms`);
    const rank = priority * SEQUENCES + this.#sequence++;
    const slot = this.#open ? this.#slots[0]! : this.#freeSlot();
    const payloads = this.#payloads;
    payloads[3 * slot] = kind;
    payloads[3 * slot + 1] = a;
    payloads[3 * slot + 2] = b;
    if (this.#open) {
      this.#open = false;
      this.#sink(atMs, rank, slot);
    } else {
      this.#rise(this.#used++, atMs, rank, slot);
    }
  }

  /**
   * Removes the next event and stores it in `atMs`, `kind`, `a` and `b`. Returns false if there is
   * none.
   */
  pop(): boolean {
    if (this.#open) this.#fillRoot();
    if (this.#used === 0) return false;
    const slot = this.#slots[0]!;
    const payloads = this.#payloads;
    this.atMs = this.#times[0]!;
    this.kind = payloads[3 * slot]!;
    this.a = payloads[3 * slot + 1]!;
    this.b = payloads[3 * slot + 2]!;
    this.#open = true;
    return true;
  }

  #freeSlot(): number {
    if (this.#used === this.#slots.length) this.#grow();
    return this.#slots[this.#used]!;
  }

  /**
   * Fills the root that a pop left vacant with the heap's last event, and restores the heap order.
   */
  #fillRoot(): void {
    this.#open = false;
    const last = --this.#used;
    const free = this.#slots[0]!;
    const slot = this.#slots[last]!;
    this.#slots[last] = free;
    if (last > 0) this.#sink(this.#times[last]!, this.#ranks[last]!, slot);
  }

  /** Inserts an event at the vacant root and sifts it down to its place in the heap. */
  #sink(atMs: number, rank: number, slot: number): void {
    const times = this.#times;
    const ranks = this.#ranks;
    const slots = this.#slots;
    const used = this.#used;
    let at = 0;
    for (let child = 1; child < used; child = 2 * at + 1) {
      if (child + 1 < used) {
        // The comparison is unpredictable, so add it as a number to avoid a mispredicted branch.
        const leftMs = times[child]!;
        const rightMs = times[child + 1]!;
        if (leftMs === rightMs) child += Number(ranks[child + 1]! < ranks[child]!);
        else child += Number(rightMs < leftMs);
      }
      const ms = times[child]!;
      if (atMs < ms || (atMs === ms && rank < ranks[child]!)) break;
      times[at] = ms;
      ranks[at] = ranks[child]!;
      slots[at] = slots[child]!;
      at = child;
    }
    times[at] = atMs;
    ranks[at] = rank;
    slots[at] = slot;
  }

  /** Inserts an event at position `at` and sifts it up to its place in the heap. */
  #rise(at: number, atMs: number, rank: number, slot: number): void {
    const times = this.#times;
    const ranks = this.#ranks;
    const slots = this.#slots;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const ms = times[parent]!;
      if (ms < atMs || (ms === atMs && ranks[parent]! < rank)) break;
      times[at] = ms;
      ranks[at] = ranks[parent]!;
      slots[at] = slots[parent]!;
      at = parent;
    }
    times[at] = atMs;
    ranks[at] = rank;
    slots[at] = slot;
  }

  #grow(): void {
    const capacity = this.#slots.length;
    const times = new Float64Array(2 * capacity);
    const ranks = new Float64Array(2 * capacity);
    const slots = Int32Array.from({ length: 2 * capacity }, (_, i) => i);
    const payloads = new Int32Array(6 * capacity);
    times.set(this.#times);
    ranks.set(this.#ranks);
    slots.set(this.#slots);
    payloads.set(this.#payloads);
    this.#times = times;
    this.#ranks = ranks;
    this.#slots = slots;
    this.#payloads = payloads;
  }
}
