import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { test } from 'uvu';
import { assertCountsHold } from '../support/counts.ts';

/**
 * Optimised code allocates less, and a background thread decides when it takes over. Without the
 * compilers, background threads and timed garbage collection, the same program allocates the same
 * bytes under any load.
 */
const V8_FLAGS = [
  '--expose-gc',
  '--no-opt',
  '--no-maglev',
  '--no-sparkplug',
  '--single-threaded',
  '--no-flush-bytecode',
  '--no-allocation-site-pretenuring',
  '--no-incremental-marking',
  '--predictable',
  '--predictable-gc-schedule',
];

test('events and allocated bytes per cell have not risen for any built-in policy', () => {
  const child = fileURLToPath(new URL('./costs-child.js', import.meta.url));
  const printed = execFileSync(process.execPath, [...V8_FLAGS, child], { encoding: 'utf8' });
  assertCountsHold('simulated-cell', JSON.parse(printed));
});

test.run();
