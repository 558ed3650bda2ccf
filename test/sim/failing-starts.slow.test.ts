import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

const TRACE = synthesize({ profile: 'adobe-15s', sessions: 8, hours: 6, seed: 2 });

for (const policy of Object.values(POLICIES)) {
  test(`${policy.name}: when no container ever starts, every cell is rejected and the run ends`, async () => {
    for (const layer of [{}, ZERO_OVERHEAD_OPTIONS]) {
      const config = buildRunConfig(policy, { hosts: 12, containerFailureShare: 1 }, layer);
      const { summary, warnings } = await simulateToFolder({
        trace: TRACE,
        policy,
        config,
        check: true,
      });
      assert.is(summary['completed'], 0);
      assert.is(summary['rejected'], TRACE.cells.count);
      if (policy.name !== 'plain-sharing') assert.equal(warnings, []);
      else assert.match(warnings.join('\n'), /^policy plain-sharing never moves a kernel.*$/);
    }
  });
}

test.run();
