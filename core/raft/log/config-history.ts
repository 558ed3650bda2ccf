import { assert } from '../../errors.ts';
import { type Configuration, NO_CONFIGURATION } from './configuration.ts';
import type { RaftEntry } from './entry.ts';

interface Since {
  /** index of the entry (or the snapshot's last entry) at which the configuration takes effect */
  readonly index: number;
  readonly config: Configuration;
}

/**
 * The membership configurations in a log, back to the snapshot. A member uses the newest one,
 * committed or not, and reverts to the previous one if that entry is truncated (thesis, section
 * 4.1).
 */
export class MembershipHistory {
  #since: Since[] = [{ index: 0, config: NO_CONFIGURATION }];

  get latest(): Configuration {
    return this.#since[this.#since.length - 1]!.config;
  }

  /** Index of the entry that introduced the latest configuration. */
  get latestIndex(): number {
    return this.#since[this.#since.length - 1]!.index;
  }

  /** The configuration in effect at `index`; undefined if it has been compacted away. */
  at(index: number): Configuration | undefined {
    for (let at = this.#since.length - 1; at >= 0; at--) {
      if (this.#since[at]!.index <= index) return this.#since[at]!.config;
    }
    return undefined;
  }

  reset(index: number, config: Configuration): void {
    this.#since = [{ index, config }];
  }

  add(entries: readonly RaftEntry[]): void {
    for (const { index, config } of entries) {
      if (config === undefined) continue;
      assert(index > this.latestIndex, 'configurations come in the order of the log');
      this.#since.push({ index, config });
    }
  }

  /** Drops the configurations introduced at or after `index`. */
  cutFrom(index: number): void {
    while (this.#since.length > 1 && this.latestIndex >= index) this.#since.pop();
    assert(this.latestIndex < index || index === 0, 'the first configuration is never cut');
  }

  /** Drops the configurations that were superseded at or before `index`. */
  compact(index: number): void {
    let superseded = 0;
    while (superseded + 1 < this.#since.length && this.#since[superseded + 1]!.index <= index)
      superseded++;
    if (superseded > 0) this.#since = this.#since.slice(superseded);
  }
}
