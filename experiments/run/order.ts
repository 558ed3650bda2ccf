import { POLICIES } from '../../core/policies/index.ts';
import { seesCluster } from '../../core/state/state.ts';
import type { PlannedRun } from '../matrix/plan.ts';

type Estimated = Pick<PlannedRun, 'policy'>;

/**
 * Puts the runs that are likely to take longest first, so that no worker starts one while the
 * others run out of work. The estimate is coarse on purpose: runs of one rank keep their order, in
 * which neighbours share a cached trace.
 */
export function longestFirst<Run extends Estimated>(runs: readonly Run[]): Run[] {
  return runs.toSorted((a, b) => costRank(b) - costRank(a));
}

function costRank(run: Estimated): number {
  const policy = typeof run.policy === 'string' ? POLICIES[run.policy] : run.policy;
  // A policy file gets copies of all views, and may do anything with them.
  if (policy === undefined) return 3;
  if (policy.onTimer !== undefined) return 2;
  return seesCluster(policy) ? 1 : 0;
}
