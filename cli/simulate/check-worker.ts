import { serveWorkerRequests } from '../../experiments/run/worker-loop.ts';
import { runPolicyCheck } from '../../sim/policy-conformance.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { policyWarnings } from '../../sim/policy-warnings.ts';
import type { PolicyCheckRequest, PolicyCheckResult } from './check-policy.ts';

/** The worker process of `nbos policy check`: runs each requested check on the policy file. */
serveWorkerRequests(async ({ file, check }: PolicyCheckRequest): Promise<PolicyCheckResult> => {
  const { policy } = await resolvePolicy(file);
  const outcome = await runPolicyCheck(policy, check);
  return { policy: policy.name, outcome, warnings: policyWarnings(policy, {}) };
});
