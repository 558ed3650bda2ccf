import { mayMigrate } from '../allocation/candidates.ts';
import { commitPlan } from '../allocation/commit-plan.ts';
import { planFor } from '../allocation/plan.ts';
import { migrationDueAt } from '../allocation/plan-shared-gpu.ts';
import { planCellOnNewHost } from '../allocation/plan-whole-gpus.ts';
import { backfillProtectedStart, delaysStart } from '../hosts/backfill.ts';
import { addContainerToHost, startContainer } from '../hosts/containers.ts';
import { obtainContainer } from '../hosts/prewarm-pool.ts';
import {
  admitsExecution,
  admitsMigration,
  chooseHost,
  isHostBarredForSession,
} from '../hosts/replica-admission.ts';
import { maxSubscriptionRatio } from '../hosts/subscription-ratio.ts';
import {
  canBeginMove,
  chooseDrainTargetHost,
  startMigration,
  whyReplicaCannotMove,
} from '../kernels/migrations.ts';
import { askPolicyForPlace, askPolicyForReplicaHost } from '../policy-calls/policy-hooks.ts';
import type { CellPlan } from '../state/cell-plan-types.ts';
import { CELL_STEP_INDEX, type Execution, enterStep, mayShareGpu } from '../state/execution.ts';
import { allowedGpuBits } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import { allocate, countCellGpusAsBound } from '../state/resource-ledger.ts';
import { fitsIn } from '../state/resources.ts';
import { avoidsHosts, canKernelRunCell, type Session } from '../state/session.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { rejectBackfill, type StartAttemptResult, type WaitClass } from '../state/wait-queue.ts';
import { beginRun } from './begin-and-end-run.ts';
import { tryStartGang } from './gang.ts';
import { checkDueOrScheduleReplan, recordWait } from './replanning.ts';
import { recordDelayReason } from './reply-or-retry.ts';
import { resumeSuspendedCell } from './suspension.ts';

/**
 * Makes one attempt to bind GPUs to an execution, on its kernel or in a container of its own.
 * `only` is the single host that has changed since the last attempt, or null to consider all hosts.
 * `group` caches, for one pass over the queue, that no migration target exists.
 */
export function tryStartExecution(
  state: SchedulerState,
  execution: Execution,
  only: Host | null,
  group: WaitClass | null = null,
): StartAttemptResult {
  const session = state.sessions[execution.session]!;
  if (execution.state === 'suspended') return serveOnKernel(state, session, execution, only, group);
  if (execution.parts !== undefined) return tryStartGang(state, session, execution, group);
  if (!state.keepsKernels) return serveInContainer(state, session, execution, only, group);
  if (!canKernelRunCell(session)) return 'blocked-self';
  if (state.reserves) {
    const replica = session.replicas[0]!;
    execution.host = replica.host;
    countCellGpusAsBound(state, execution, replica.host);
    beginRun(state, session, execution, 0, state.containers.get(replica.container)!);
    return 'served';
  }
  if (execution.gpuType !== session.gpuType && movesToItsType(state, session, execution))
    return 'blocked-self';
  const served = serveOnKernel(state, session, execution, only, group);
  // A cell of the same size may still fit on a shared GPU.
  return served === 'blocked-class' && mayShareGpu(execution) ? 'blocked-self' : served;
}

/**
 * Moves a replica to a host with the cell's type of GPU, if the kernel has none there. Unlike
 * `migrate`, this needs no idle GPU: once there, the cell shares one or waits for its turn.
 */
function movesToItsType(state: SchedulerState, session: Session, execution: Execution): boolean {
  const suits = (host: Host | undefined): boolean =>
    host?.state === 'up' && allowedGpuBits(state, host, execution) !== 0;
  if (execution.need.gpuMillis === 0 || session.pinned || !canBeginMove(state, session))
    return false;
  if (session.replicas.some(({ host }) => suits(state.hosts[host]))) return false;
  const replica = replicaToMove(state, session);
  const from = state.hosts[session.replicas[replica]!.host];
  if (from === undefined || whyReplicaCannotMove(state, session, replica) !== '') return false;
  const target = chooseDrainTargetHost(state, from, session, suits);
  if (target !== undefined) startMigration(state, session, replica, target, null);
  return target !== undefined;
}

/** Starts or resumes the cell where the planner says, or moves its kernel to idle GPUs. */
function serveOnKernel(
  state: SchedulerState,
  session: Session,
  cell: Execution,
  only: Host | null,
  group: WaitClass | null,
): StartAttemptResult {
  const plan = planFor(state, cell);
  const at = state.sharesGpus ? migrationDueAt(state, cell, plan) : Infinity;
  recordWait(state, cell, plan.kind === 'wait' ? plan : undefined, at);
  if (plan.kind === 'wait' && plan.reason === 'no-gpus')
    return mayMigrate(state, session) ? migrate(state, session, cell, only, group) : 'blocked-self';
  if (
    at !== Infinity &&
    checkDueOrScheduleReplan(state, session, at) &&
    migrate(state, session, cell, null, null) === 'served'
  )
    return 'served';
  if (plan.kind === 'wait') return 'blocked-self';
  startAsPlanned(state, cell, plan);
  return 'served';
}

/** Commits the plan, and starts or resumes the cell, or the migration that it waits for. */
export function startAsPlanned(state: SchedulerState, cell: Execution, plan: CellPlan): void {
  const session = state.sessions[cell.session]!;
  const replica = plan.replica === -1 ? replicaToMove(state, session) : plan.replica;
  commitPlan(state, cell, plan);
  if (cell.state === 'suspended') resumeSuspendedCell(state, cell);
  else if (plan.replica === -1) awaitMigration(state, cell, replica, state.hosts[plan.host]!);
  else {
    const container = state.containers.get(session.replicas[replica]!.container)!;
    beginRun(state, session, cell, replica, container);
  }
}

/** Moves a replica to a host that can run the execution now, if there is one. */
function migrate(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  only: Host | null,
  group: WaitClass | null,
): StartAttemptResult {
  if (!canBeginMove(state, session)) return 'blocked-self';
  const { need, reserved } = execution;
  const unmovable = group?.unmovable ?? null;
  const isLikeOthers = reserved.length === 0 && !execution.isOverLimit;
  if (unmovable !== null && isLikeOthers && fitsIn(unmovable, session.need)) return 'blocked-self';
  let isBarred = false;
  const accept = (host: Host) => {
    const admits = admitsMigration(state, host, session, execution);
    isBarred ||= !admits && isHostBarredForSession(state, host, session);
    return admits;
  };
  const query = {
    need,
    accept,
    claim: session.need.gpuMillis,
    maxClaimed: maxSubscriptionRatio(state, session),
  };
  const found = only === null ? state.index.bestFit(query, true) : accept(only) ? only : undefined;
  if (found === undefined) {
    if (group !== null && !isBarred) group.unmovable = session.need;
    return state.index.mayFit(need) ? 'blocked-self' : 'blocked-class';
  }
  const target = askPolicyForReplicaHost(state, session, 'cell', accept) ?? found;
  startAsPlanned(state, execution, planCellOnNewHost(state, execution, target));
  return 'served';
}

function awaitMigration(
  state: SchedulerState,
  execution: Execution,
  replica: number,
  target: Host,
): void {
  const session = state.sessions[execution.session]!;
  enterStep(execution, CELL_STEP_INDEX.container_start, state.now);
  execution.state = 'container-wait';
  execution.container = -1;
  execution.immediate = false;
  execution.migrations++;
  recordDelayReason(execution, 'migrated');
  startMigration(state, session, replica, target, execution);
  const gpus = execution.need.gpuMillis;
  emitFact(state, 'migrate', target.id, session.id, execution.cell, gpus, `replica ${replica}`);
}

/**
 * Chooses the replica to migrate: a missing one if any, else the ready one whose host has the
 * fewest idle GPUs, then the lowest id. The last executor moves only if no other replica can.
 */
function replicaToMove(state: SchedulerState, session: Session): number {
  let chosen = -1;
  for (const [index, replica] of session.replicas.entries()) {
    if (replica.state === 'missing') return index;
    if (replica.state !== 'ready') continue;
    if (index === session.lastReplica && session.replicas.length > 1) continue;
    if (chosen === -1) {
      chosen = index;
      continue;
    }
    const host = state.hosts[replica.host]!;
    const best = state.hosts[session.replicas[chosen]!.host]!;
    const less = host.idle.gpuMillis - best.idle.gpuMillis || host.id - best.id;
    if (less < 0) chosen = index;
  }
  return chosen === -1 ? Math.max(0, session.lastReplica) : chosen;
}

function serveInContainer(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  only: Host | null,
  group: WaitClass | null,
): StartAttemptResult {
  const { need } = execution;
  // Working out the first job's start is costly, and of no use while no host has room.
  const isWorthAsking = state.policy.backfills === true && state.index.mayFit(need);
  const promised = isWorthAsking ? backfillProtectedStart(state, execution) : undefined;
  let wouldDelay = false;
  const accept = (host: Host): boolean => {
    if (!admitsExecution(state, host, session, execution)) return false;
    if (
      promised === undefined ||
      !delaysStart(state, promised, execution, [{ host: host.id, need }])
    )
      return true;
    wouldDelay = true;
    return false;
  };
  if (only !== null && !accept(only)) return 'blocked-self';
  const attempt = execution.attempt + execution.suspensions;
  const chosen = askPolicyForPlace(state, execution, accept);
  if (chosen === 'wait') return 'blocked-self';
  const host =
    chosen?.host ??
    only ??
    chooseHost(state, session, {
      query: { need, accept, claim: 0, maxClaimed: Number.POSITIVE_INFINITY },
      commits: true,
      gpuMillis: execution.need.gpuMillis,
      session: execution.session,
      replica: execution.cell,
      attempt,
    });
  if (host === undefined) {
    if (avoidsHosts(session)) return 'blocked-self';
    return wouldDelay ? rejectBackfill(execution, group) : 'blocked-class';
  }
  allocate(state, execution, host, chosen?.devices);
  const { container, start } = obtainContainer(state, host, session.id, 'execution');
  container.execution = execution.slot;
  addContainerToHost(state, host, container);
  if (start === 'same') {
    container.state = 'ready';
    beginRun(state, session, execution, 0, container);
    return 'served';
  }
  startContainer(state, container, start, execution.cell, attempt);
  execution.container = container.id;
  execution.replica = 0;
  execution.state = 'container-wait';
  enterStep(execution, CELL_STEP_INDEX.container_start, state.now);
  // The cell counts as started immediately only if the policy runs cells in pooled containers and a
  // prewarmed one was available.
  if (start === 'cold' || state.policy.container !== 'pool') execution.immediate = false;
  recordDelayReason(execution, start === 'cold' ? 'cold-start' : 'prewarmed');
  return 'served';
}
