/** Divides a budget of time among random tests, which run their seeds in batches. */

/** A longer batch would report failures late, and overrun the budget by more. */
const MAX_BATCH_MS = 60_000;
/** One quick batch says little about the next, so batches grow gradually. */
const MAX_GROWTH = 16;

export interface RandomTest {
  readonly name: string;
  /** its part of the time, relative to the others */
  readonly weight: number;
  /** false if one run of the file tries only one seed */
  readonly takesCount: boolean;
}

export interface Batch {
  readonly name: string;
  readonly firstSeed: number;
  readonly count: number;
}

interface Account extends RandomTest {
  state: 'ready' | 'running' | 'stopped';
  seeds: number;
  usedMs: number;
  last?: { count: number; ms: number };
}

export class SeedBudget {
  readonly accounts: readonly Account[];
  readonly #firstSeed: number;

  constructor(tests: readonly RandomTest[], firstSeed: number) {
    this.accounts = tests.map((test) => ({ ...test, state: 'ready', seeds: 0, usedMs: 0 }));
    this.#firstSeed = firstSeed;
  }

  /** The next seeds of the test that is furthest behind its part; undefined when all is done. */
  take(leftMs: number): Batch | undefined {
    const [account] = this.accounts
      .filter(({ state, last }) => state === 'ready' && (last ? last.ms / last.count : 0) < leftMs)
      .sort((a, b) => a.usedMs / a.weight - b.usedMs / b.weight || b.weight - a.weight);
    if (account === undefined) return undefined;
    account.state = 'running';
    const { name, last, seeds, takesCount } = account;
    const growth = last && Math.min(MAX_GROWTH, Math.min(MAX_BATCH_MS, leftMs / 4) / last.ms);
    const count = takesCount && growth ? Math.ceil(last.count * growth) : 1;
    return { name, firstSeed: this.#firstSeed + seeds, count };
  }

  /** Books a finished batch. A test that does not go on leaves its time to the others. */
  settle({ name, count }: Batch, ms: number, goesOn: boolean): void {
    const account = this.accounts.find((each) => each.name === name)!;
    account.state = goesOn ? 'ready' : 'stopped';
    account.seeds += count;
    account.usedMs += ms;
    account.last = { count, ms };
  }
}

/** The variables that repeat each failure of a batch: the seeds that its output names, or all. */
export function failingSeeds({ firstSeed, count }: Batch, output: string): string[] {
  const named = [...new Set(output.match(/NBOS_SEED=\d+/g))];
  if (count === 1) return [`NBOS_SEED=${firstSeed}`];
  return named.length > 0 ? named : [`NBOS_SEED=${firstSeed} NBOS_SEEDS=${count}`];
}
