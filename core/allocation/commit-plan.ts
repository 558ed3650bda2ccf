import type { GpuHandoverPlan } from '../effects.ts';
import { wholeGpuCount } from '../gpus/gpu-choice.ts';
import { occupiesGpu } from '../gpus/memory-booking.ts';
import {
  newTrackedProcess,
  recordCudaStarted,
  recordProcessEnded,
  setProcessGpus,
} from '../gpus/process-tracking.ts';
import { bookStuckGpus } from '../gpus/stuck-gpus.ts';
import type { CellPlan } from '../state/cell-plan-types.ts';
import { markHostDirty, markSharedGpusDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import {
  deviceBitsOf,
  deviceIdsInBits,
  hasCudaStarted,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import { type Host, leasedDeviceBits } from '../state/host.ts';
import {
  allocate,
  allocateShared,
  exchangeDevices,
  holdDevices,
} from '../state/resource-ledger.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { type HandoverPlan, type HandoverStep, planHandover } from './handover.ts';
import { hostParkedProcessesToEnd, hostViewForHandover } from './handover-host-view.ts';
import { gpuBitsHeldByProcess } from './plan-whole-gpus.ts';

/** Carries out the planner's decisions in the scheduler's state. */

const AS_IT_IS: GpuHandoverPlan = { start: 'kept', steps: [] };

/** Allocates the planned GPUs to the cell. The caller then starts, resumes or migrates it. */
export function commitPlan(state: SchedulerState, cell: Execution, plan: CellPlan): void {
  const host = state.hosts[plan.host]!;
  const session = state.sessions[cell.session]!;
  if (cell.host !== -1) {
    // The host's resources were allocated to the cell when its migration began. Only the choice of
    // GPUs may still change.
    if (!state.keepsGpus || plan.devices === 0) return;
    releaseHeldGpus(state, host, cell.container);
    exchangeDevices(state, cell, plan.devices);
    return;
  }
  if (plan.claim === undefined) {
    if (cell.need.gpuMillis > 0 || cell.state === 'suspended')
      releaseHeldGpus(state, host, session.replicas[plan.replica]?.container ?? -1);
    allocate(state, cell, host, plan.devices);
    return;
  }
  allocateShared(state, cell, host, deviceIdsInBits(plan.devices)[0]!, plan.claim);
  if (cell.state === 'suspended') return;
  if (plan.isOverflow) host.overflowedAt = state.now;
  const { container } = session.replicas[plan.replica]!;
  state.memory.started?.(gpuUseOf(session), processInContainer(host, container));
}

/** Frees the GPUs that are held for the container's process, so that its cell gets them. */
function releaseHeldGpus(state: SchedulerState, host: Host, container: number): void {
  const held =
    host.heldDevices === 0 ? 0 : gpuBitsHeldByProcess(host, processInContainer(host, container));
  if (held === 0) return;
  holdDevices(state, host, host.heldDevices & ~held);
  markHostDirty(state, host.id);
}

/**
 * Records that a cell starts on its GPUs. Returns which other kernels must leave those GPUs, and
 * whether the cell's kernel still has its data on them or must load it again.
 */
export function takeGpus(state: SchedulerState, host: Host, execution: Execution): GpuHandoverPlan {
  const own = processInContainer(host, execution.container);
  const hasMore = own !== undefined && own.devices !== leasedDeviceBits(execution);
  const plan = enterRun(state, host, own, execution);
  if (state.sharesGpus) {
    markSharedGpusDirty(state, host.id);
    state.crowds.delete(host);
  }
  // Recompute now which GPUs processes cannot give up, because the next cell may start in the same
  // pass. Parking has used host memory, so another process may no longer be parkable.
  if (hasMore || plan.steps.some(({ of }) => of !== execution.session)) {
    bookStuckGpus(state, host);
    markHostDirty(state, host.id, execution.claim === undefined ? -1 : leasedDeviceBits(execution));
  }
  return plan;
}

function enterRun(
  state: SchedulerState,
  host: Host,
  known: TrackedProcess | undefined,
  execution: Execution,
): GpuHandoverPlan {
  const { container, session, need } = execution;
  let own = known;
  const leased = leasedDeviceBits(execution);
  if (own !== undefined) own.isBusy = true;
  if (leased === 0) return AS_IT_IS;
  if (own === undefined) {
    own = newTrackedProcess(container, session);
    own.isBusy = true;
    host.processes.push(own);
  }
  const isHome = deviceBitsOf(own.cards, wholeGpuCount(need.gpuMillis)) === leased;
  const stays =
    isHome && (own.state !== 'parked' || (own.devices & ~leased & ~host.freeDevices) === 0);
  const gpus = deviceIdsInBits(stays && hasCudaStarted(own) ? own.devices : leased);
  const view = hostViewForHandover(state, host);
  const { claim } = execution;
  if (claim !== undefined && view.order !== undefined) {
    const neighbours = host.processes.filter((each) => each !== own && occupiesGpu(each, gpus[0]!));
    execution.sharing!.givingWay = neighbours.sort(view.order).map((each) => each.session);
  }
  // Plain sharing evicts no process. For a fixed fraction of a GPU, only the host's agent checks
  // whether the cell's memory fits beside the other processes.
  const isUnchecked = claim ? state.config.gpuSharing === 'plain' : need.gpuMillis < 1000;
  const handover = planHandover(isUnchecked ? { ...view, processes: [] } : view, own, gpus, claim);
  const plan = assumeHandover(state, host, own, gpus, handover);
  own.claim = claim;
  if (claim === undefined) return plan;
  own.claimedAt = state.now;
  state.memory.rebook(state, execution, own);
  return { start: plan.start, steps: plan.steps, claim };
}

/** Changes the records of the host's processes as the handover will change the processes. */
function assumeHandover(
  state: SchedulerState,
  host: Host,
  own: TrackedProcess,
  gpus: readonly number[],
  { steps, blockers }: HandoverPlan<TrackedProcess>,
): GpuHandoverPlan {
  own.usedAt = -1;
  own.turn = ++host.turns;
  if (steps.length + blockers.length === 0) return AS_IT_IS;
  const start = startOf(own, steps);
  // The cell has its lease, so a blocker's record is outdated. The host's next report renews it.
  const outdated = blockers.filter(({ claim }) => claim === undefined);
  const all = [...outdated.map((of) => ({ kind: 'end' as const, of })), ...steps];
  for (const { kind, of } of all) {
    if (kind === 'trim') assumeTrimmed(state, of);
    else if (kind === 'park') of.state = 'parked';
    else if (kind === 'end') recordProcessEnded(of, 'ended');
    else if (kind === 'restore') of.state = 'resident';
    else if (kind === 'load') of.state = 'unbound';
    else if (of !== own && of.savingAt !== undefined)
      of.savingAt = Math.min(of.savingAt, state.now);
  }
  if (own.devices !== deviceBitsOf(gpus)) setProcessGpus(own, gpus);
  return { start, steps: all.map(({ kind, of }) => ({ kind, of: of.session })) };
}

function assumeTrimmed({ sessions }: SchedulerState, proc: TrackedProcess): void {
  const use = gpuUseOf(sessions[proc.session]!);
  use.neededMb = Math.max(use.neededMb ?? 0, proc.keptMb);
  proc.keptMb -= proc.cacheMb!;
  proc.cacheMb = undefined;
}

function startOf(
  own: TrackedProcess,
  steps: readonly HandoverStep<TrackedProcess>[],
): GpuHandoverPlan['start'] {
  if (!hasCudaStarted(own)) return own.state === 'ended' ? 'reloaded' : 'new';
  if (steps.some(({ kind }) => kind === 'load')) return 'rebuilt';
  return own.state === 'parked' ? 'restored' : 'kept';
}

/**
 * Records that a suspended cell's GPU state has moved to host memory. If that memory is short,
 * records the end of idle processes that also keep their GPU state there.
 */
export function recordSuspendedCellParked(
  state: SchedulerState,
  host: Host,
  execution: Execution,
  usedMb: number,
) {
  const proc = processInContainer(host, execution.container);
  if (proc === undefined) return;
  const { devices } = execution.turn!.pause!;
  if ((proc.devices & devices) !== devices) setProcessGpus(proc, deviceIdsInBits(devices));
  recordCudaStarted(state, host, proc.container, { usedMb, canPark: true, canRestart: false });
  for (const each of hostParkedProcessesToEnd(state, host, proc) ?? []) {
    recordProcessEnded(each, 'ended');
    state.totals.restarts++;
  }
  proc.state = 'parked';
  state.totals.parkings++;
}
