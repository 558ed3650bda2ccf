import { NbosError } from '../errors.ts';
import { startEstimateMs } from '../gpus/gpu-affinity.ts';
import { aheadPolicy } from '../policies/ahead.ts';
import { sharedPolicy } from '../policies/shared.ts';
import type { GpuOffer, GpuRequest, TargetRequest } from '../policies/views.ts';
import { CELL_STEP_INDEX, type Execution, startDelayMs } from '../state/execution.ts';
import { freeMillisPerGpu, type Host } from '../state/host.ts';
import type { Session } from '../state/session.ts';
import { executionViewOf, type SchedulerState } from '../state/state.ts';
import { clusterView, hostViews, notebookView } from './view-builders.ts';

/** Calls the policy's optional hooks. An undefined result leaves the choice to the scheduler. */

/**
 * Asks the policy which of the replicas in `able` should run the cell. Returns that replica's
 * index, or undefined to leave the choice to the scheduler.
 */
export function askPolicyForExecutor(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  able: readonly number[],
): number | undefined {
  if (able.length < 2) return undefined;
  const ids = able.map((index) => session.replicas[index]!.host);
  const executor = state.policy.executor!;
  const candidates = hostViews(state, ids, executor).map((host, at) =>
    Object.assign(host, {
      isLast: able[at] === session.lastReplica,
      startMs: startEstimateMs(state, session, able[at]!, execution.need.gpuMillis),
    }),
  );
  const view = clusterView(state, executor);
  const chosen = state.policy.executor!(
    candidates,
    executionViewOf(execution),
    view,
    state.policyState,
  );
  return chosen === undefined ? undefined : able[placeIn(state, 'executor', ids, chosen)];
}

/**
 * Asks the policy's `target` hook which of the hosts that pass `admits` should get a replica of the
 * session. Undefined leaves the choice to the scheduler.
 */
export function askPolicyForReplicaHost(
  state: SchedulerState,
  session: Session,
  purpose: TargetRequest['purpose'],
  admits: (host: Host) => boolean,
): Host | undefined {
  const { target } = state.policy;
  if (target === undefined) return undefined;
  const isAdmitted = (id: number) => admits(state.hosts[id]!);
  const first = state.up.find(isAdmitted);
  if (first === undefined || first === state.up.findLast(isAdmitted)) return undefined;
  const notebook = notebookView(state, session, target);
  // Testing every host costs more than ranking them, so `aheadPolicy` tests only its best
  // candidates.
  const isLazy = target === aheadPolicy.target;
  const ids = isLazy ? state.up : state.up.filter(isAdmitted);
  const request = isLazy ? { notebook, purpose, isAdmitted } : { notebook, purpose };
  const view = clusterView(state, target);
  const chosen = target(hostViews(state, ids, target), request, view, state.policyState);
  return chosen === undefined
    ? undefined
    : state.hosts[ids[placeIn(state, 'target', ids, chosen)]!];
}

/**
 * Asks the policy where to start a container for this one cell. Returns the host and a bit set of
 * its GPUs (0 for any), 'wait' to keep the cell queued, or undefined if no host was chosen.
 */
export function askPolicyForPlace(
  state: SchedulerState,
  execution: Execution,
  admits: (host: Host) => boolean,
): { host: Host; devices: number } | 'wait' | undefined {
  const { place } = state.policy;
  if (place === undefined) return undefined;
  const ids = state.up.filter((id) => admits(state.hosts[id]!));
  if (ids.length === 0) return undefined;
  const view = clusterView(state, place);
  const chosen = place(
    hostViews(state, ids, place),
    executionViewOf(execution),
    view,
    state.policyState,
  );
  if (typeof chosen !== 'object') return chosen;
  const host = state.hosts[ids[placeIn(state, 'place', ids, chosen.host)]!]!;
  const { gpus } = chosen;
  if (gpus === undefined) return { host, devices: 0 };
  const { gpuMillis } = execution.need;
  const [count, each] = [Math.ceil(gpuMillis / 1000), Math.min(1000, gpuMillis)];
  const free = state.config.deviceIds ? freeMillisPerGpu(host) : [];
  if (new Set(gpus).size === count && gpus.every((gpu) => free[gpu]! >= each))
    return { host, devices: gpus.reduce((set, gpu) => set | (1 << gpu), 0) };
  throw new NbosError(
    'policy-failed',
    `place() of policy ${state.policy.name} chose the GPUs [${gpus}] of host ${host.id}, whose freeGpuMillis are [${free}]`,
    `Choose ${count} with at least ${each} free, or leave \`gpus\` out.`,
  );
}

/** Asks the policy which shared GPU the cell gets. Returns an index of `offers`, or 'wait'. */
export function askPolicyForGpu(
  state: SchedulerState,
  offers: readonly GpuOffer[],
  cell: GpuRequest,
): number | 'wait' {
  const { gpu, name } = state.policy;
  // The policy may sort its list in place.
  const chosen =
    gpu?.([...offers], cell, clusterView(state, gpu), state.policyState) ??
    sharedPolicy.gpu(offers, cell);
  if (chosen === 'wait') return chosen;
  const at = offers.findIndex((each) => each.host === chosen.host && each.gpu === chosen.gpu);
  if (at !== -1) return at;
  throw new NbosError(
    'policy-failed',
    `gpu() of policy ${name} chose GPU ${chosen.gpu} of host ${chosen.host}, which was not offered`,
    "Return one of the offers that it is given, 'wait' or undefined.",
  );
}

function placeIn(
  state: SchedulerState,
  name: string,
  ids: readonly number[],
  chosen: number,
): number {
  const at = ids.indexOf(chosen);
  if (at !== -1) return at;
  throw new NbosError(
    'policy-failed',
    `${name}() of policy ${state.policy.name} chose host ${chosen}, which was not offered`,
    `Return the id of one of the hosts that it is given (${ids.join(', ')}), or undefined.`,
  );
}

/** The fewest hosts that the policy wants, and the most that it would keep. */
export function askPolicyForHostRange(
  state: SchedulerState,
): readonly [min: number, max: number] | undefined {
  const wanted = state.policy.hosts?.(clusterView(state, state.policy.hosts), state.policyState);
  return typeof wanted === 'number' ? [wanted, wanted] : wanted;
}

/** Tells the policy of a cell that has been completed. */
export function notifyPolicyOfOutcome(state: SchedulerState, execution: Execution): void {
  const { onCell } = state.policy;
  if (onCell === undefined) return;
  const { session, cell, need, reason, idleMs, steps, slowedMs } = execution;
  const outcome = {
    session,
    cell,
    gpuMillis: need.gpuMillis,
    delayMs: startDelayMs(execution),
    ownDelayMs: Math.max(0, -idleMs),
    lostMs: steps.reduce((sum, ms) => sum + ms, slowedMs - steps[CELL_STEP_INDEX.run]!),
    reason,
    idleMs: Math.max(0, idleMs),
    isFirst: state.sessions[session]!.executed === 1,
  };
  onCell(outcome, state.policyState, state.policyOptions);
}
