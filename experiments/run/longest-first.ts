import { POLICIES } from '../../core/policies/index.ts';
import { policyReadsCluster } from '../../core/state/state.ts';
import type { PlannedRun } from '../matrix/plan.ts';

type Estimated = Pick<PlannedRun, 'policy'>;

/**
 * Sorts the runs that are likely to take longest first, so that no long run starts when the other
 * workers are nearly done. The estimate is coarse on purpose: runs with equal estimates keep their
 * order, in which consecutive runs share a cached trace.
 */
export function longestFirst<Run extends Estimated>(runs: readonly Run[]): Run[] {
  return runs.toSorted((a, b) => costRank(b) - costRank(a));
}

function costRank(run: Estimated): number {
  const policy = typeof run.policy === 'string' ? POLICIES[run.policy] : run.policy;
  // A policy that is not built in comes from a user's file. Rank it as slowest: its speed is
  // unknown, and the scheduler's state is copied for each call into it.
  if (policy === undefined) return 3;
  if (policy.onTimer !== undefined) return 2;
  return policyReadsCluster(policy) ? 1 : 0;
}
