import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../../core/policies/batch-fcfs.ts';
import { POLICIES } from '../../../core/policies/index.ts';
import type { Policy, PolicyParts } from '../../../core/policies/policy.ts';
import { reservationPolicy } from '../../../core/policies/reservation.ts';
import { sharedPolicy } from '../../../core/policies/shared.ts';
import {
  policyCheckNames,
  runPolicyCheck,
  runPolicySuite,
} from '../../../sim/policy-conformance.ts';

for (const policy of Object.values(POLICIES))
  test(`${policy.name} passes the shared suite`, async () => {
    const outcomes = await runPolicySuite(policy);
    assert.ok(outcomes.length >= 10);
    assert.equal(
      outcomes.filter(({ fault }) => fault !== ''),
      [],
    );
  });

for (const replicas of [1, 5])
  test(`notebookos with ${replicas} replicas passes too`, async () => {
    const base = POLICIES['notebookos']!;
    const policy: Policy = { ...base, defaults: { ...base.defaults, replicas } };
    const outcomes = await runPolicySuite(policy);
    assert.equal(
      outcomes.filter(({ fault }) => fault !== ''),
      [],
    );
  });

/** Names of the checks that a changed policy fails. */
async function failedChecks(change: Partial<PolicyParts>): Promise<string[]> {
  const policy: Policy = { ...batchFcfsPolicy, name: 'broken', ...change };
  const outcomes = await runPolicySuite(policy);
  return outcomes.filter(({ fault }) => fault !== '').map(({ check }) => check);
}

test('the compiler refuses traits that do not go together', () => {
  const { name, summary, defaults, ...traits } = reservationPolicy;
  assert.is(traits.migrates, false);
  // @ts-expect-error: a kernel that reserves its GPUs stays where it is
  const moving: Policy = { ...traits, name, summary, defaults, migrates: true };
  assert.ok(moving);
});

test('the suite finds an order that contradicts itself', async () => {
  const found = await failedChecks({ order: () => 1, defaults: { queueOrder: 'policy' } });
  assert.ok(found.includes('order compares consistently'), found.join('; '));
});

test('the suite finds a rate at which nothing ever ends', async () => {
  const found = await failedChecks({ rate: () => 0 });
  assert.ok(found.includes('rate is a positive number'), found.join('; '));
});

test('the suite finds functions that throw', async () => {
  const found = await failedChecks({
    rate: () => {
      throw new Error('out of order');
    },
  });
  assert.ok(found.length >= 2, found.join('; '));
});

test('the suite finds defaults under which nothing can run', async () => {
  const found = await failedChecks({ defaults: { queueLimit: 1, placementQueueLimit: 1 } });
  assert.ok(found.length >= 1);
});

test('the suite finds thresholds that a heavy cell can never meet', async () => {
  const check = policyCheckNames().find((name) => name.includes('starves'))!;
  const faultOf = async (gpu: NonNullable<Policy['gpu']>) =>
    (await runPolicyCheck({ ...sharedPolicy, gpu }, check)).fault;
  assert.match(
    await faultOf((offers, cell) => offers.find(({ load }) => load + cell.load <= 0.8) ?? 'wait'),
    /100 % load.* 20 of 25 cells are unfinished/,
  );
  assert.match(
    await faultOf(
      (offers, cell) => offers.find(({ freeMb }) => freeMb > 1.2 * cell.neededMb) ?? 'wait',
    ),
    /23 GB models.* of 25 cells are unfinished/,
  );
});

test.run();
