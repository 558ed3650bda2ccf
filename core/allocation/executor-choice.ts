import { processBlockedFromItsGpus, replicaHostHasRoom } from '../gpus/gpu-affinity.ts';
import { warmGpuMillis } from '../gpus/save-and-move-estimates.ts';
import { hasBusyGpus, wouldDepleteBuffer } from '../hosts/buffer-hosts.ts';
import { subscriptionRatioWith } from '../hosts/subscription-ratio.ts';
import { minBy } from '../min-by.ts';
import { sharedPolicy } from '../policies/shared.ts';
import { askPolicyForExecutor } from '../policy-calls/policy-hooks.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, processInContainer } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { mustStayOnReplica } from '../state/replica-pinning.ts';
import { fitsIn, ZERO_RESOURCES } from '../state/resources.ts';
import { isReplicaAvailable, type KernelReplicaSlot, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/**
 * Chooses which replica of a kernel runs a cell. The scheduler picks a replica, and one commit in
 * the kernel's Raft log confirms the choice. If that replica turns out to be unable to run the
 * cell, the others are tried in turn. If none can, one replica moves to another host (see `migrate`
 * in serve.ts).
 */

/** Whether the replica can run the cell on whole GPUs now. `host` may be a trial copy. */
export function canReplicaRunCell(
  state: SchedulerState,
  session: Session,
  index: number,
  execution: Execution,
  host?: Host,
): boolean {
  const replica = session.replicas[index]!;
  return (
    isReplicaAvailable(session, index, execution.yielded) &&
    replicaHostHasRoom(state, replica, execution, host) &&
    // Skip a replica whose process has lost its GPUs and cannot be restarted on others, because
    // that replica would decline to run the cell.
    processBlockedFromItsGpus(state, replica, execution.need.gpuMillis, host)?.canRestart !== false
  );
}

/** Whether the replica's process would have to be restarted on other GPUs. */
function mustRebuild(
  state: SchedulerState,
  session: Session,
  index: number,
  { need }: Execution,
): boolean {
  return processBlockedFromItsGpus(state, session.replicas[index]!, need.gpuMillis) !== undefined;
}

/**
 * Chooses the replica that runs the cell: the last executor if it has room now, else the one whose
 * host has the most spare GPUs, then the lowest subscription ratio, then the lowest host id. A
 * replica whose process has lost its GPUs to a running cell ranks last, and one on the idle buffer
 * host before it. -1 if none is able.
 */
export function chooseExecutor(
  state: SchedulerState,
  session: Session,
  execution: Execution,
): number {
  const last = session.lastReplica;
  const lastCan = last !== -1 && canReplicaRunCell(state, session, last, execution);
  if (lastCan && (session.pinned || staysWithModel(state, session, execution))) return last;
  if (state.policy.executor !== undefined && !execution.moves) {
    const chosen = policyExecutor(state, session, execution);
    if (chosen !== undefined) return chosen;
  }
  if (lastCan && !execution.moves && !mustRebuild(state, session, last, execution)) return last;
  let best = -1;
  let bestRebuilds = false;
  for (let index = 0; index < session.replicas.length; index++) {
    if (index === last || !canReplicaRunCell(state, session, index, execution)) continue;
    const rebuilds = mustRebuild(state, session, index, execution);
    if (best !== -1) {
      const [replica, rival] = [session.replicas[index]!, session.replicas[best]!];
      if (rebuilds === bestRebuilds ? !leadsBefore(state, replica, rival) : rebuilds) continue;
    }
    best = index;
    bestRebuilds = rebuilds;
  }
  return lastCan && (best === -1 || (bestRebuilds && !execution.moves)) ? last : best;
}

/**
 * Whether the cell needs no GPU, and the last executor has GPU state. Running the cell elsewhere
 * would discard that state and free nothing.
 */
function staysWithModel(
  state: SchedulerState,
  session: Session,
  { need, moves }: Execution,
): boolean {
  if (need.gpuMillis > 0 || moves) return false;
  const { host, container } = session.replicas[session.lastReplica]!;
  return hasCudaStarted(processInContainer(state.hosts[host]!, container));
}

function policyExecutor(
  state: SchedulerState,
  session: Session,
  execution: Execution,
): number | undefined {
  const { replicas, lastReplica, lastContainer } = session;
  const able = [...replicas.keys()].filter((index) =>
    canReplicaRunCell(state, session, index, execution),
  );
  const host = able.includes(lastReplica) ? state.hosts[replicas[lastReplica]!.host] : undefined;
  const isPinned =
    host !== undefined && processInContainer(host, lastContainer)?.canRestart === false;
  if (isPinned) return lastReplica;
  const chosen = askPolicyForExecutor(state, session, execution, able);
  if (chosen === undefined || !spreadsNotebook(state, session, execution)) return chosen;
  const loadOf = (index: number): number => notebooksPerGpu(state, replicas[index]!.host);
  return loadOf(chosen) < 1 ? chosen : minBy(able, (index) => [loadOf(index)]);
}

/**
 * Whether this is a notebook's first cell, and takes no GPU. It may tie the notebook to its host,
 * and a class would then have the GPUs of one server. Rented hosts are kept full instead.
 */
function spreadsNotebook(
  { config, policy }: SchedulerState,
  { lastReplica }: Session,
  { need }: Execution,
): boolean {
  const isBuiltIn = config.gpuSharing === 'managed' && policy.executor === sharedPolicy.executor;
  return lastReplica === -1 && need.gpuMillis === 0 && config.fixed && isBuiltIn;
}

/** Counts the notebooks whose present or last cell has run on the host. */
function notebooksPerGpu(state: SchedulerState, id: number): number {
  const { containers, gpus } = state.hosts[id]!;
  const used = containers.filter((container) => {
    const session = state.sessions[state.containers.get(container)!.session];
    if (session === undefined) return false;
    const { lastContainer, active } = session;
    return lastContainer === container || state.executions.slots[active]?.container === container;
  });
  return gpus.length === 0 ? Infinity : used.length / gpus.length;
}

/**
 * Whether the cell should keep waiting for the replica that ran the previous cell. That applies if
 * the replica holds state that cannot move, and is ready but cannot take the cell now.
 */
export function awaitsPinnedReplica(
  state: SchedulerState,
  session: Session,
  execution: Execution,
): boolean {
  const last = session.lastReplica;
  if (!session.pinned || last === -1 || canReplicaRunCell(state, session, last, execution))
    return false;
  const replica = session.replicas[last]!;
  if (replica.state !== 'ready' || (execution.yielded & (1 << last)) !== 0) return false;
  if (mustStayOnReplica(state, session) && fitsIn(execution.need, state.hosts[replica.host]!.spec))
    return true;
  const { waitingSince } = execution;
  return waitingSince === -1 || state.now - waitingSince < state.config.pinWaitMs;
}

function leadsBefore(state: SchedulerState, a: KernelReplicaSlot, b: KernelReplicaSlot): boolean {
  const left = state.hosts[a.host]!;
  const right = state.hosts[b.host]!;
  if (hasBusyGpus(left) !== hasBusyGpus(right) && wouldDepleteBuffer(state))
    return hasBusyGpus(left);
  const spare = left.idle.gpuMillis - warmGpuMillis(state, left, 0);
  const otherSpare = right.idle.gpuMillis - warmGpuMillis(state, right, 0);
  if (spare !== otherSpare) return spare > otherSpare;
  const difference =
    subscriptionRatioWith(state, left, ZERO_RESOURCES) -
    subscriptionRatioWith(state, right, ZERO_RESOURCES);
  return difference !== 0 ? difference < 0 : left.id < right.id;
}
