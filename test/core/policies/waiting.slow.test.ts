import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder, works } from '../../cli/nbos.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';

const PACK = `import { POLICIES } from '${join(PROJECT_ROOT, 'dist/core/policies/index.js')}';
export default {
  ...POLICIES.shared,
  name: 'pack',
  gpu(offers) {
    const offer = offers.find(({ isHome }) => isHome)
      ?? offers.toSorted((a, b) => b.gpu - a.gpu)[0];
    return offer.processes.filter(({ state }) => state === 'running').length >= 2 ? 'wait' : offer;
  },
  giveWay: (a, b) => b.memoryMb - a.memoryMb,
};`;

test('cells that a policy lets wait do not pass a reservation back and forth for ever', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'pack.mjs'), PACK);
    const day = 'trace synthesize --profile class-run-all --sessions 12 --hours 24 --out day';
    works(day.split(' '), dir);
    const plan = 'plan --trace day --hosts 1 --gpus-per-host 2 --policies ./pack.mjs --seeds 1';
    assert.match(works(plan.split(' '), dir), '12 sessions with 501 cells');
  }));

test.run();
