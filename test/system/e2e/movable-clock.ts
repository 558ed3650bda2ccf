import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const DAY_MS = 86_400_000;

/** Lets days pass for the Node processes that are started with `prefix`, with no option changed. */
export class MovableClock {
  readonly prefix: readonly string[];
  readonly #file: string;
  #aheadMs = 0;

  constructor(folder: string) {
    this.#file = join(folder, 'ahead');
    const preload = join(folder, 'clock.cjs');
    this.pass(0);
    writeFileSync(
      preload,
      `const real = Date.now;
let aheadMs = 0;
const look = () => { aheadMs = Number(fs.readFileSync(${JSON.stringify(this.#file)}, 'utf8')); };
const fs = require('node:fs');
look();
setInterval(look, 100).unref();
Date.now = () => real() + aheadMs;`,
    );
    this.prefix = ['env', `NODE_OPTIONS=--require ${preload}`];
  }

  pass(days: number): void {
    this.#aheadMs += days * DAY_MS;
    writeFileSync(`${this.#file}.new`, String(this.#aheadMs));
    renameSync(`${this.#file}.new`, this.#file);
  }
}
