// time-limit: 900 s
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { pythons, runPython } from './python.ts';

const CASES = join(PROJECT_ROOT, 'test', 'live', 'helper', 'plain_cell_cases.py');
const LIMIT_MS = 400_000;
const OUTCOMES = {
  skipped: [
    'pass',
    'x = 1',
    'x += 2.5',
    'x',
    'print(text * 2, len(rows))',
    'del x',
    'y = [each for each in rows if each]; y[0]["a"]',
    'for i in range(3): number = i',
  ],
  checked: [
    'no pause',
    'flush',
    'change in place',
    'item',
    'large value',
    'error',
    'method of a stream',
    'profiler',
    'open socket',
    'small shared memory',
    'shared memory',
  ],
  'checked, found': [
    'operator',
    'operator of a part',
    'repr',
    'subclass',
    'function',
    'key function',
    'finalizer',
    'finalizer of a key',
    'weak reference',
    'finalizer of an output',
    'garbage',
    'replaced builtin',
    'event',
    'event that ends',
    'formatter',
    'transformer',
    'stream',
    'patch',
    'signal handler',
    'thread',
    'thread without threading',
    'completion',
    'help',
    'expression',
    'audit hook',
  ],
};

const found = (await pythons()).filter(({ packages }) => packages.includes('numpy'));
const missing = found.length > 0 ? '' : 'no Python with ipykernel and NumPy';

testWithPart(
  test,
  missing,
  'a pause skips its check only if nothing else can have run',
  async () => {
    const expected = Object.entries(OUTCOMES).flatMap(([outcome, names]) =>
      names.map((name) => [name, outcome]),
    );
    for (const { path } of found)
      assert.equal(
        JSON.parse(await runPython(path, [CASES], LIMIT_MS)),
        Object.fromEntries(expected),
      );
  },
);

test.run();
