import { deterministicKernelId } from '../../../protocol/log/deterministic-kernel-id.ts';
import { schedulingUserName } from '../../../protocol/log/entries.ts';
import type { User } from '../../users/known-users.ts';
import type { LiveKernel } from './kernel.ts';

const REMOVED_KEPT = 100_000;

/** All kernels, indexed by id, by user and by the scheduler's session number. */
export class KernelTable {
  readonly #byId = new Map<string, LiveKernel>();
  readonly #bySession = new Map<number, LiveKernel>();
  readonly #byUser = new Map<string, Set<LiveKernel>>();
  /** the kernel that each of the scheduler's containers was given to last */
  readonly owners = new Map<number, LiveKernel>();
  #nextSession = 0;
  readonly #userNumbers = new Map<string, number>();
  /** ids of the most recently deleted kernels */
  readonly #removed = new Set<string>();
  readonly #onRemoved: (id: string) => void;
  readonly #ownerOf: (user: string) => string;

  /** `ownerOf` maps a user name in an older kernel's log to the user's current name. */
  constructor(onRemoved: (id: string) => void, ownerOf = (user: string): string => user) {
    this.#onRemoved = onRemoved;
    this.#ownerOf = ownerOf;
  }

  add(kernel: LiveKernel): void {
    const userId = this.#ownerOf(kernel.meta.userId);
    if (userId !== kernel.meta.userId) kernel.mutable.life.meta = { ...kernel.meta, userId };
    const replaced = this.#byId.get(kernel.id);
    if (replaced !== undefined) this.#removeFromUser(replaced);
    this.#byUser.set(userId, (this.#byUser.get(userId) ?? new Set()).add(kernel));
    this.#byId.set(kernel.id, kernel);
    this.#bySession.set(kernel.session, kernel);
  }

  /** Forgets a kernel without marking it removed, so a host's report can bring it back. */
  drop(kernel: LiveKernel): void {
    this.#removeFromUser(this.#byId.get(kernel.id) ?? kernel);
    this.#byId.delete(kernel.id);
    this.#bySession.delete(kernel.session);
  }

  #removeFromUser(kernel: LiveKernel): void {
    const own = this.#byUser.get(kernel.meta.userId);
    own?.delete(kernel);
    if (own?.size === 0) this.#byUser.delete(kernel.meta.userId);
  }

  delete(kernel: LiveKernel): void {
    this.drop(kernel);
    this.markRemoved(kernel.id);
    this.#onRemoved(kernel.id);
  }

  /** Remembers that the kernel was deleted, whether by this gateway or by an earlier one. */
  markRemoved(id: string): void {
    this.#removed.add(id);
    if (this.#removed.size > REMOVED_KEPT)
      this.#removed.delete(this.#removed.values().next().value!);
  }

  /** Whether the kernel was deleted, so that its data on any host is stale. */
  wasRemoved(id: string): boolean {
    return this.#removed.has(id);
  }

  /** Remembers, with the deleted kernels, that a kernel went on without this member's log. */
  disown(kernel: string, member: number): void {
    const id = deterministicKernelId('log', kernel, member);
    this.markRemoved(id);
    this.#onRemoved(id);
  }

  isDisowned(kernel: string, member: number): boolean {
    return this.wasRemoved(deterministicKernelId('log', kernel, member));
  }

  get(id: string): LiveKernel | undefined {
    return this.#byId.get(id);
  }

  /** A user's kernels, including those that are shut down and retained. */
  ofUser(user: string): LiveKernel[] {
    return [...(this.#byUser.get(user) ?? [])];
  }

  /** All kernels for an administrator, and otherwise the user's own. */
  seenBy({ id, admin }: User): LiveKernel[] {
    return admin ? [...this] : this.ofUser(id);
  }

  bySession(session: number): LiveKernel | undefined {
    return this.#bySession.get(session);
  }

  /** The number by which the scheduling policy knows the session's user. */
  userNumberOf(session: number): number | undefined {
    const meta = this.#bySession.get(session)?.meta;
    return meta && this.numberOfUser(schedulingUserName(meta));
  }

  numberOfUser(user: string): number {
    if (!this.#userNumbers.has(user)) this.#userNumbers.set(user, this.#userNumbers.size);
    return this.#userNumbers.get(user)!;
  }

  /**
   * Allocates a scheduler session number that no kernel of this gateway has had. The numbers in
   * kernels' logs are not reused: earlier gateways chose them, so a host that reports late could
   * bring one that is taken.
   */
  newSession(): number {
    return this.#nextSession++;
  }

  [Symbol.iterator](): IterableIterator<LiveKernel> {
    return this.#byId.values();
  }
}
