import {
  defaultCellResources,
  type KernelMeta,
  type SubmitEntry,
} from '../../protocol/log/entries.ts';
import type { GpuLeaseResult, GpuRequirements } from '../gpu/ledger/lease-and-usage-records.ts';
import { hasProcessStartedCuda, type SupervisorContext } from './context.ts';
import type { SupervisedCell } from './state.ts';

/**
 * The functions in this file change a cell's GPU lease. They update the supervisor's state and the
 * host's GPU bookkeeping together, so that the two agree.
 */

export const MILLIS_PER_GPU = 1_000;

/** Tries to lease GPUs for a cell. Returns their ids, or the reason why the cell got none. */
export function takeLease(context: SupervisorContext, cell: SupervisedCell): GpuLeaseResult {
  const { state, ledger } = context;
  const { devices: allocated } = cell.start;
  const taken = ledger.take(cell.start.cell, allocated, askedOf(context, cell, allocated.length));
  if (typeof taken !== 'string') state.lease = { cell, gpus: taken, allowsLoading: false };
  return taken;
}

/** Makes a running cell without GPUs wait for those of its parked process, until `reclaimLease`. */
export function markCellWaitingForGpus(
  context: SupervisorContext,
  cell: SupervisedCell,
  gpus: readonly number[],
): void {
  context.state.lease = undefined;
  cell.lateGpus = gpus;
  context.ledger.awaitLease(cell.start.cell, gpus, askedOf(context, cell, gpus.length));
}

function askedOf(
  { replica, ledger }: SupervisorContext,
  { submit, start, lateGpus }: SupervisedCell,
  gpus: number,
): GpuRequirements {
  if (start.claim !== undefined) return { shared: true, vramMb: 0, claim: start.claim };
  const { gpuMillis, vramMb } = needOf(submit, gpus, replica.log().meta);
  const shared = gpuMillis < MILLIS_PER_GPU;
  const [gpu = -1] = lateGpus ?? start.devices;
  const partMb = shared ? ledger.partMb(gpu, gpuMillis / MILLIS_PER_GPU) : undefined;
  return { shared, vramMb: partMb ?? vramMb / Math.max(1, gpus), isAssigned: start.isAssigned };
}

/**
 * The GPU share and memory to lease for a cell. If the cell got more GPUs than it asked for, that
 * is its kernel's default request if the number of GPUs matches, and otherwise whole GPUs.
 */
function needOf({ need }: SubmitEntry, allocated: number, meta: KernelMeta | undefined) {
  if (Math.ceil(need.gpuMillis / MILLIS_PER_GPU) >= allocated) return need;
  const usual = meta && defaultCellResources(meta);
  const isUsual = usual !== undefined && Math.ceil(usual.gpuMillis / MILLIS_PER_GPU) === allocated;
  return isUsual ? usual : { gpuMillis: allocated * MILLIS_PER_GPU, vramMb: 0 };
}

/**
 * Releases a suspended cell's GPUs until `reclaimLease`. `parkedMb` is the size of the GPU state
 * that was moved to host memory, or undefined if none was.
 */
export function suspendLease(
  context: SupervisorContext,
  cell: SupervisedCell,
  parkedMb: number | undefined,
) {
  context.state.lease = undefined;
  return context.ledger.suspend(cell.start.cell, parkedMb);
}

/** Takes a suspended cell's own GPUs back. Undefined while they are occupied. */
export function reclaimLease({ state, ledger }: SupervisorContext, cell: SupervisedCell) {
  const [request] = cell.requests;
  const gpus = ledger.reclaim(
    cell.start.cell,
    request?.to === 'resume' ? request.claim : undefined,
  );
  if (gpus !== undefined) state.lease = { cell, gpus, allowsLoading: false };
  return gpus;
}

/** Records the leased GPUs as the process's own. Once CUDA has started, they cannot change. */
export function bindGpusToProcess(context: SupervisorContext): void {
  const { lease } = context.state;
  if (lease !== undefined && hasProcessStartedCuda(context)) context.ledger.bind(lease.gpus);
}

/**
 * A child or thread that outlives its cell may have started CUDA since the last poll. The GPUs
 * count as occupied until the driver has been asked, so that no neighbour leases them meanwhile.
 */
export function presumeGpusOccupied({ state, ledger, hasDevices }: SupervisorContext): void {
  if (state.lease !== undefined && hasDevices) ledger.bind(state.lease.gpus, true);
}

/** Releases the GPUs of a cell that is over, but not while variables are being moved onto them. */
export function releaseFinishedLease(context: SupervisorContext): void {
  const { state, ledger } = context;
  const { lease } = state;
  if (lease === undefined || lease.cell === state.cell || lease.cell === state.task?.cell) return;
  bindGpusToProcess(context);
  state.lease = undefined;
  ledger.release(lease.cell.start.cell);
}
