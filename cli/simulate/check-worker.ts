import { serveOrders } from '../../experiments/run/worker-loop.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { runPolicyCheck } from '../../sim/policy-suite.ts';
import type { CheckAnswer, CheckOrder } from './check-policy.ts';

serveOrders(async ({ file, check }: CheckOrder): Promise<CheckAnswer> => {
  const { policy } = await resolvePolicy(file);
  return { policy: policy.name, outcome: await runPolicyCheck(policy, check) };
});
