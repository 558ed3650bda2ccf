import { serveOrders } from '../../experiments/run/worker-loop.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { runPolicyCheck } from '../../sim/policy-suite.ts';
import type { CheckAnswer, CheckOrder } from './check-policy.ts';

/** The worker process of `nbos policy check`: runs each requested check on the policy file. */
serveOrders(async ({ file, check }: CheckOrder): Promise<CheckAnswer> => {
  const { policy } = await resolvePolicy(file);
  return { policy: policy.name, outcome: await runPolicyCheck(policy, check) };
});
