import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Writes the package `large`, whose many modules are worth preloading, into `packages`. Returns a
 * function that lists the processes that have imported it: their pids, and their `large.TOKEN`.
 */
export function installLargeLibrary(packages: string): () => { pid: string; token: string }[] {
  const names = Array.from({ length: 400 }, (_, at) => `a_part_of_a_large_library_${at}`);
  const importers = join(packages, 'large', 'importers.txt');
  mkdirSync(join(packages, 'large'), { recursive: true });
  for (const name of names) writeFileSync(join(packages, 'large', `${name}.py`), '');
  writeFileSync(importers, '');
  writeFileSync(
    join(packages, 'large/__init__.py'),
    `import os
from . import ${names.join(', ')}
FLAVOUR, TOKEN = os.environ.get('FLAVOUR'), os.urandom(8).hex()
with open(os.path.join(__path__[0], 'importers.txt'), 'a') as file:
    print(os.getpid(), TOKEN, file=file)
del file`,
  );
  chmodSync(importers, 0o666);
  return () =>
    Array.from(readFileSync(importers, 'utf8').matchAll(/(\d+) (\w+)\n/g), ([, pid, token]) => ({
      pid: pid!,
      token: token!,
    }));
}
