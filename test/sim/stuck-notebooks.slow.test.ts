import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { DEFAULT_SERVER, serverConfig } from '../../experiments/builtin/one-server-setup.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

const STUDENTS_PER_SERVER = 24;
/** The goal is 1.1. Over a few days without parking or moves, the ratio can be higher than that. */
const MAX_MINUTES_RATIO = 1.25;

/** Sums over the days. Fails unless every cell completes. */
async function classOn(name: string, hosts: number, options: PartialConfig, seeds: number[]) {
  const policy = POLICIES[name]!;
  const sum = { minutes: 0, errors: 0 };
  for (const seed of seeds) {
    const sessions = hosts * STUDENTS_PER_SERVER;
    const trace = synthesize({ profile: 'class-lesson', sessions, hours: 24, seed });
    const site = { ...serverConfig(DEFAULT_SERVER), hosts };
    const config = buildRunConfig(policy, site, { ...options, seed });
    const { summary } = await simulateToFolder({ trace, policy, config });
    assert.is(summary['completed'], summary['cells'], `${name}, seed ${seed}`);
    sum.minutes += Number(summary['daily_lost_minutes']);
    sum.errors += Number(summary['oom_errors']);
  }
  return sum;
}

for (const [hosts, seeds] of [
  [1, [701, 702, 703, 704]],
  [3, [705, 706]],
] as const)
  for (const parking of [true, false])
    for (const stayingShare of [0.6, 1])
      test(`a class on ${hosts} servers, with parking=${parking} and stayingShare=${stayingShare}`, async () => {
        const options = { parking, stayingShare };
        const ours = await classOn('shared', hosts, options, [...seeds]);
        const plain = await classOn('plain-sharing', hosts, options, [...seeds]);
        const figures = JSON.stringify({ ours, plain });
        assert.ok(ours.errors < plain.errors, figures);
        assert.ok(ours.minutes <= MAX_MINUTES_RATIO * plain.minutes, figures);
      });

test.run();
