import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED } from '../../support/seeds.ts';
import { PROJECT_ROOT, skipAloud, testWithPart } from '../../support/skip.ts';
import { pythons, runPython } from './python.ts';

const CASES = join(PROJECT_ROOT, 'test', 'live', 'helper', 'tracker_cases.py');
const SEEDS = 5;

/** c for a poll that found a change, . for one that did not. */
const SEEN = {
  plain: 'c.c.cc.',
  same_bytes_written: '.',
  read_into: 'c.c',
  forked: '.c.',
  mapped_again: 'c.ccc',
  freed_and_given_anew: 'cccc',
  neighbours: 'ccc..c..',
  shared: 'cc.',
  blob_map: '..c.',
  mapped_weights: 'c.c.c.c.',
  manyMaps: 200,
  refusals: ['damaged', 'forged', 'short'],
  written_between: '.cc',
  hot: 'cccccccc..',
  cancelled: '.c.c',
  givesWay: [false, false, true],
  together: true,
  drawn: 0,
};

const found = await pythons();
const missing = found.length > 0 ? '' : 'no Python with ipykernel';

async function cases(how: 'pages' | 'hash', seed: number): Promise<Record<string, unknown>> {
  return JSON.parse(await runPython(found[0]!.path, [CASES, how, String(seed)]));
}

const hashed = missing === '' ? await cases('hash', FIRST_SEED) : {};
const first = missing === '' ? await cases('pages', FIRST_SEED) : {};

testWithPart(test, missing, 'the change tracker finds changed buffers by hashing', () => {
  const { pages, reason, unchangedReads, ...seen } = hashed;
  assert.is(pages, 'hash');
  assert.equal(seen, SEEN);
  assert.is(unchangedReads, 9);
});

// Linux decides whether pages can be tracked, so CI cannot install what is missing.
if (first['pages'] === 'hash')
  skipAloud(test, 'pages find what changed', `no page tracking here: ${first['reason']}`);
else
  testWithPart(test, missing, 'pages find what changed', async () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
      const { pages, reason, unchangedReads, ...seen } =
        seed === FIRST_SEED ? first : await cases('pages', seed);
      assert.equal(seen, SEEN, `NBOS_SEED=${seed} repeats it`);
      assert.is(unchangedReads, 0, 'an unchanged buffer is not read');
    }
  });

test.run();
