import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from './skip.ts';

/**
 * Makes a test of each text file in a folder of `test`. `run` gets a file and returns the same text
 * with what really came out.
 */
export function testScenarios(test: Test, folder: string, run: (text: string) => string): void {
  const whole = join(PROJECT_ROOT, 'test', folder);
  for (const name of readdirSync(whole).sort()) {
    if (!name.endsWith('.txt')) continue;
    test(name.slice(0, -'.txt'.length), () => {
      const path = join(whole, name);
      assertScenario(path, run(readFileSync(path, 'utf8')));
    });
  }
}

/** Compares a file with what came out. With NBOS_REWRITE=1 the file is written anew instead. */
export function assertScenario(path: string, given: string): void {
  if (process.env['NBOS_REWRITE'] === '1') writeFileSync(path, given);
  else assert.fixture(given, readFileSync(path, 'utf8'));
}
