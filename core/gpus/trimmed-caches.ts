import { withMarginMb } from './memory-booking.ts';

/** Memory that this many GPU cells of a notebook have not taken back is no longer owed. */
const OWED_CELLS = 3;

interface Debt {
  /** the process's size before and after its cache was emptied */
  readonly beforeMb: number;
  readonly afterMb: number;
  cells: number;
}

/**
 * Remembers the caches that processes have emptied for neighbours, so that they get the
 * room back. Agents and simulated hosts keep these records, and report them as `owedMb`.
 * They do so only where an allocation cannot wait for its turn, because a debt also delays the
 * cells that would not have grown.
 */
export class TrimmedCacheLedger<Kernel> {
  readonly #debts = new Map<Kernel, Debt>();
  /** The kernels whose cache was filled by a cell that ran out of memory, and so shows no need. */
  readonly #overfilled = new Set<Kernel>();

  ranOutOfMemory(kernel: Kernel): void {
    this.#overfilled.add(kernel);
  }

  givesCache(kernel: Kernel, keptMb: number, cacheMb: number): void {
    if (cacheMb === 0 || this.#overfilled.delete(kernel)) return;
    const beforeMb = Math.max(keptMb, this.owedMb(kernel));
    this.#debts.set(kernel, { beforeMb, afterMb: keptMb - cacheMb, cells: OWED_CELLS });
  }

  /** Emptied cache is no longer owed to a process that has regrown, or has freed memory itself. */
  cellEnded(kernel: Kernel, keptMb: number): void {
    const debt = this.#debts.get(kernel);
    if (debt === undefined) return;
    if (--debt.cells === 0 || keptMb >= debt.beforeMb || withMarginMb(keptMb) < debt.afterMb)
      this.#debts.delete(kernel);
  }

  /** The size to which the kernel's process may grow back, or 0. */
  owedMb(kernel: Kernel): number {
    return this.#debts.get(kernel)?.beforeMb ?? 0;
  }

  forget(kernel: Kernel): void {
    this.#debts.delete(kernel);
    this.#overfilled.delete(kernel);
  }
}
