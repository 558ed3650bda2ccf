import { serveOrders } from '../../experiments/run/worker-loop.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { runPolicyCheck } from '../../sim/policy-suite.ts';
import { policyWarnings } from '../../sim/policy-warnings.ts';
import type { CheckAnswer, CheckOrder } from './check-policy.ts';

/** The worker process of `nbos policy check`: runs each requested check on the policy file. */
serveOrders(async ({ file, check }: CheckOrder): Promise<CheckAnswer> => {
  const { policy } = await resolvePolicy(file);
  const outcome = await runPolicyCheck(policy, check);
  return { policy: policy.name, outcome, warnings: policyWarnings(policy, {}) };
});
