import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { DEFAULT_SERVER, serverConfig } from '../../experiments/builtin/one-server-setup.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

const SEEDS = [901, 902, 903];

async function meanOf(name: string): Promise<{ lost: number; restarts: number }> {
  const policy = POLICIES[name]!;
  const mean = { lost: 0, restarts: 0 };
  for (const seed of SEEDS) {
    const trace = synthesize({ profile: 'class', sessions: 20, hours: 24, seed });
    const options = { parking: false, seed };
    const config = buildRunConfig(policy, serverConfig(DEFAULT_SERVER), options);
    const { summary } = await simulateToFolder({ trace, policy, config });
    assert.is(summary['completed'], summary['cells']);
    mean.lost += Number(summary['daily_lost_minutes']) / SEEDS.length;
    mean.restarts += Number(summary['restarts']) / SEEDS.length;
  }
  return mean;
}

test('without parking, a full class does not thrash', async () => {
  const ours = await meanOf('shared');
  const plain = await meanOf('plain-sharing');
  assert.ok(ours.lost <= 1.2 * plain.lost, `${ours.lost} minutes against ${plain.lost}`);
  assert.ok(ours.restarts < 45, `${ours.restarts} restarts`);
});

test.run();
