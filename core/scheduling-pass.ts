import { reviewSharedGpus } from './allocation/review-shared-gpus.ts';
import { preemptCells } from './cells/preemption.ts';
import { applyQuotas } from './cells/quota.ts';
import { startCells } from './cells/start.ts';
import { assert } from './errors.ts';
import { armRankingTimer } from './fair-share/ranking-timer.ts';
import { rankCells } from './fair-share/ranks.ts';
import { fillPools } from './hosts/prewarm-pool.ts';
import { scaleCluster } from './kernels/cluster-scaling.ts';
import { releaseDrainedHosts } from './kernels/drains.ts';
import { placeReplicas } from './kernels/place-replicas.ts';
import { announceCells, reportArrivals } from './policy-queue-hooks.ts';
import type { SchedulerState } from './state/state.ts';

/** Limit on the iterations of `runSchedulingPass`, to catch an endless loop. No real event comes near it. */
const MAX_ROUNDS = 1_000_000;

/**
 * Makes all of the scheduler's decisions, in a fixed order. Event handlers only update the state
 * and mark the kernels, cells and hosts to examine. This function repeats until no mark is left.
 */
export function runSchedulingPass(state: SchedulerState): void {
  const { marks, policy } = state;
  const hasQueueHooks = (policy.onQueue ?? policy.onArrival) !== undefined;
  let wasRanked = false;
  for (let round = 0; round === 0 || marks.any; round++) {
    assert(round < MAX_ROUNDS, 'decisions follow from decisions without an end');
    marks.any = false;
    // Kernels get the replicas that they lack, on hosts that can take them.
    placeReplicas(state);
    // Hold back the cells that would exceed their user's limit on GPUs, and release the others.
    if (state.hasQuotas) applyQuotas(state);
    // With fair sharing, order the waiting cells by their users' recent GPU usage.
    const isContested = state.takesTurns && mayTurnsChange(state);
    if (isContested) rankCells(state);
    wasRanked ||= isContested;
    // A policy may order the queue anew before cells are tried, and preempt for those that wait.
    const arrivals = hasQueueHooks ? announceCells(state) : undefined;
    // Cells get GPUs: on a replica's host, by moving a replica, or they wait in the queue.
    startCells(state);
    if (arrivals !== undefined) reportArrivals(state, arrivals);
    // Suspend running cells for waiting cells that outrank them.
    if (isContested) preemptCells(state);
    // Charge the users of shared GPUs, and move idle notebooks away from long cells.
    if (state.sharesGpus) reviewSharedGpus(state);
    // Prewarmed containers that were taken are replaced.
    fillPools(state);
    // Move replicas off draining hosts, and release the hosts that are empty.
    releaseDrainedHosts(state);
    // Scale the cluster out or in to match the load.
    scaleCluster(state);
  }
  if (wasRanked) armRankingTimer(state);
}

/** Whether anything has happened that could give a waiting cell its turn. */
function mayTurnsChange({ marks, rankingAt }: SchedulerState): boolean {
  const { users, cells, hosts, moves } = marks;
  return rankingAt === -1 || moves || users.length + cells.length + hosts.length > 0;
}
