import * as assert from 'uvu/assert';

/** A small batch of seeds may meet a rare excuse this often by chance. */
const BY_CHANCE = 3;
/** One seed may need an excuse many times, so fewer chances than this say nothing about a rate. */
const MIN_CHANCES = 50;

/**
 * Counts how often a random test lets something pass because of a documented limit. Each excuse has
 * a cap, so that a fault cannot hide behind it.
 */
export class Excuses<Name extends string> {
  readonly #caps: Readonly<Record<Name, number>>;
  readonly #counts = new Map<Name, number>();

  /** @param caps for each excuse, how often it may apply in 100 chances */
  constructor(caps: Readonly<Record<Name, number>>) {
    this.#caps = caps;
  }

  /** Counts the first of the excuses that holds. Returns false if none does. */
  applies(holds: Partial<Record<Name, boolean>>): boolean {
    const name = (Object.keys(holds) as Name[]).find((each) => holds[each]);
    if (name !== undefined) this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    return name !== undefined;
  }

  reset(): void {
    this.#counts.clear();
  }

  /** Prints every count, and fails if one is above its cap. `unit` names the chances. */
  check(chances: number, unit: string): void {
    const rows = (Object.keys(this.#caps) as Name[]).map((name) => ({
      name,
      count: this.#counts.get(name) ?? 0,
      cap: Math.ceil((this.#caps[name] * chances) / 100) + BY_CHANCE,
    }));
    const text = ({ name, count, cap }: (typeof rows)[number]): string =>
      `  ${count} of at most ${cap}: ${name}`;
    console.log([`excuses in ${chances} ${unit}:`, ...rows.map(text)].join('\n'));
    if (chances < MIN_CHANCES) return;
    assert.equal(rows.filter(({ count, cap }) => count > cap).map(text), [], 'excused too often');
  }
}
