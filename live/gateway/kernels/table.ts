import type { LiveKernel } from './kernel.ts';

const REMOVED_KEPT = 100_000;

/** All kernels by their two names. */
export class KernelTable {
  readonly #byId = new Map<string, LiveKernel>();
  readonly #bySession = new Map<number, LiveKernel>();
  /** the kernel that each of core's containers was given to last */
  readonly owners = new Map<number, LiveKernel>();
  #nextSession = 0;
  readonly #userNumbers = new Map<string, number>();
  /** ids of kernels that were shut down, the latest ones */
  readonly #removed = new Set<string>();
  readonly #onRemoved: (id: string) => void;

  constructor(onRemoved: (id: string) => void) {
    this.#onRemoved = onRemoved;
  }

  add(kernel: LiveKernel): void {
    this.#byId.set(kernel.id, kernel);
    this.#bySession.set(kernel.session, kernel);
  }

  /** Its hosts may still tell of it, and bring it back. */
  drop(kernel: LiveKernel): void {
    this.#byId.delete(kernel.id);
    this.#bySession.delete(kernel.session);
  }

  delete(kernel: LiveKernel): void {
    this.drop(kernel);
    this.markRemoved(kernel.id);
    this.#onRemoved(kernel.id);
  }

  /** Also of a gateway before this one. */
  markRemoved(id: string): void {
    this.#removed.add(id);
    if (this.#removed.size > REMOVED_KEPT)
      this.#removed.delete(this.#removed.values().next().value!);
  }

  /** Shut down here: what a host still has of it is of no use. */
  wasRemoved(id: string): boolean {
    return this.#removed.has(id);
  }

  get(id: string): LiveKernel | undefined {
    return this.#byId.get(id);
  }

  bySession(session: number): LiveKernel | undefined {
    return this.#bySession.get(session);
  }

  /** What the scheduler's policy knows the session's user by. */
  userNumberOf(session: number): number | undefined {
    const user = this.#bySession.get(session)?.meta.userId;
    return user === undefined ? undefined : this.numberOfUser(user);
  }

  numberOfUser(user: string): number {
    if (!this.#userNumbers.has(user)) this.#userNumbers.set(user, this.#userNumbers.size);
    return this.#userNumbers.get(user)!;
  }

  /**
   * A number that no kernel of this gateway had. The numbers in the logs come from earlier
   * gateways, and a host that reports late may bring any of them.
   */
  newSession(): number {
    return this.#nextSession++;
  }

  [Symbol.iterator](): IterableIterator<LiveKernel> {
    return this.#byId.values();
  }
}
