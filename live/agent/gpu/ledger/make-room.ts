import { setTimeout as sleep } from 'node:timers/promises';
import { shouldQueueFailedAllocation } from '../../../../core/allocation/handover.ts';
import {
  availableGpuMb,
  cudaContextMbOf,
  NEIGHBOUR_CELL_WAIT_MS,
  UNALLOCATABLE_GPU_MB,
} from '../../../../core/gpus/memory-booking.ts';
import type { GpuMemoryRequest } from '../../kernel/memory-requests/request.ts';
import type { HostGpuLedger } from './host-gpu-ledger.ts';
import { type NeighbourDependencies, sharedGpuOf } from './neighbour-memory.ts';

const POLL_MS = 200;
/** The room stays booked until the repeated allocation shows in a reading. */
const BOOKED_MS = 2_000;
/** The longest wait for idle neighbours to give way. One that must end first saves its variables. */
const MAX_GIVING_WAY_MS = 300_000;

export interface MakeRoomDependencies extends NeighbourDependencies {
  /** Sends a heartbeat now. */
  announce(): void;
}

export interface FailedAllocation extends GpuMemoryRequest {
  /** Whether the allocation belongs to a cell that is still in progress, and so can be queued. */
  isInCell?(): boolean;
}

/**
 * The answer to a process whose GPU allocation has failed.
 * - `made`: the allocation should be tried again
 * - `too-large`: it would also fail without other kernels on the GPU
 * - `refused`: other kernels keep the memory, or the request was withdrawn
 */
export type MakeRoomResult = 'made' | 'too-large' | 'refused';

/** `soon`: a neighbour's short cell has the memory, or the driver has yet to free it. */
type Progress = MakeRoomResult | 'giving-way' | 'soon' | 'short';

/**
 * Makes room for an allocation that has failed in one of the kernel's processes. Idle neighbours
 * give way. If other cells hold the memory, the kernel's cell waits for its turn.
 */
export async function freeMemoryForAllocation(
  parts: MakeRoomDependencies,
  kernel: string,
  asked: FailedAllocation,
): Promise<MakeRoomResult> {
  const { gpus } = parts;
  try {
    for (let hasQueued = false; ; hasQueued = true) {
      const room = await askIdleNeighbours(parts, kernel, asked, hasQueued);
      gpus.requests.withdraw(kernel);
      if (room !== 'short') return room;
      const needMb = (gpus.keptBy(kernel)?.keptMb ?? 0) + sizeMb(parts, asked);
      if (!gpus.isSuspended(kernel) && !mayQueue(gpus, kernel, asked, needMb, hasQueued))
        return 'refused';
      await awaitTurn(parts, kernel, asked, needMb + (asked.extraMb ?? 0));
    }
  } finally {
    gpus.requests.withdraw(kernel);
    if (gpus.endWait(kernel)) parts.announce();
  }
}

function sizeMb({ meter }: MakeRoomDependencies, { mb }: FailedAllocation): number {
  return mb || cudaContextMbOf(meter) + UNALLOCATABLE_GPU_MB;
}

async function askIdleNeighbours(
  parts: MakeRoomDependencies,
  kernel: string,
  asked: FailedAllocation,
  hasQueued: boolean,
): Promise<MakeRoomResult | 'short'> {
  const { gpus } = parts;
  const giveUpAt = performance.now() + MAX_GIVING_WAY_MS;
  let patientUntil = performance.now() + (hasQueued ? BOOKED_MS : NEIGHBOUR_CELL_WAIT_MS);
  let previous: Progress | undefined;
  for (let looks = 0; !asked.signal.aborted && performance.now() < giveUpAt; looks++) {
    await parts.read();
    if (asked.signal.aborted) break;
    if (gpus.isSuspended(kernel)) return 'short';
    // A process that waits here holds its allocator's lock, and so cannot give way between cells.
    // Two such processes would wait for each other, so the first to be asked takes the error.
    if (gpus.requests.wayOut(kernel) !== undefined && gpus.leasedTo(kernel).length === 0) break;
    const progress = advance(parts, kernel, asked, looks === 0 && !hasQueued);
    // A neighbour may have freed memory while the driver was read, so one reading is no proof.
    const isDoubtful = progress === 'short' && previous !== 'short';
    previous = progress;
    if (isDoubtful) continue;
    if (progress === 'giving-way')
      patientUntil = Math.max(patientUntil, performance.now() + BOOKED_MS);
    else if (progress !== 'soon') return progress;
    else if (performance.now() >= patientUntil) return 'short';
    await sleep(POLL_MS);
  }
  return 'refused';
}

function advance(
  parts: MakeRoomDependencies,
  kernel: string,
  asked: FailedAllocation,
  isFirstLook: boolean,
): Progress {
  const { gpus, meter } = parts;
  const lease = gpus.leases.find((each) => each.kernel === kernel);
  const gpu = sharedGpuOf(gpus, meter, kernel);
  if (gpu === undefined) return 'refused';
  // A suspended cell has its lease back, and is being restored.
  if (lease !== undefined && gpus.keptBy(kernel)?.state === 'parked') return 'giving-way';
  const heldMb = meter.heldMb(kernel, gpu);
  const usableMb = availableGpuMb({ gpus: meter.gpus(), processes: [] }, gpu);
  const { extraMb = 0 } = asked;
  // Without neighbours, only the allocator's own overhead can have caused another failure.
  const hasFailedAlone = extraMb > 0 && isFirstLook && heldMb + meter.freeMb(gpu) >= usableMb;
  if (heldMb + sizeMb(parts, asked) > usableMb || hasFailedAlone) return 'too-large';
  const needMb = Math.min(usableMb, heldMb + sizeMb(parts, asked) + extraMb);
  const claim = { needMb, spareMb: 0 };
  const forAll = gpus.plan(kernel, [gpu], claim);
  const { steps, isShort } = forAll.isShort
    ? gpus.plan(kernel, [gpu], claim, gpus.certainView(kernel, gpu))
    : forAll;
  gpus.requests.withdraw(kernel);
  if (isShort) return fitsAfterShortCells(gpus, kernel, gpu, needMb) ? 'soon' : 'short';
  // Work between cells has passed no queue, so no process is ended for it.
  if (lease === undefined && steps.some(({ kind }) => kind === 'end')) return 'refused';
  if (lease !== undefined) lease.room = { needMb, until: performance.now() + BOOKED_MS };
  gpus.requests.perform(kernel, steps);
  if (steps.length > 0) return 'giving-way';
  if (heldMb + meter.freeMb(gpu) >= needMb) return 'made';
  return meter.awaitsExit(gpu) ? 'giving-way' : 'soon';
}

function fitsAfterShortCells(
  gpus: HostGpuLedger,
  kernel: string,
  gpu: number,
  needMb: number,
): boolean {
  const others = gpus.leases.filter(
    (each) =>
      each.kernel !== kernel && each.devices.includes(gpu) && gpus.awaitedMb(each.kernel) === 0,
  );
  const long = others.filter(({ at }) => performance.now() - at >= NEIGHBOUR_CELL_WAIT_MS);
  const host = gpus.certainView(kernel, gpu);
  const processes = host.processes.filter((proc) =>
    long.some((each) => each.kernel === proc.kernel),
  );
  return long.length < others.length && availableGpuMb({ ...host, processes }, gpu) >= needMb;
}

function mayQueue(
  gpus: HostGpuLedger,
  kernel: string,
  { isInCell }: FailedAllocation,
  needMb: number,
  hasQueued: boolean,
): boolean {
  const lease = gpus.leases.find((each) => each.kernel === kernel);
  if (!lease?.claim?.mayQueue || !isInCell?.()) return false;
  const gpu = lease.devices[0]!;
  const host = gpus.certainView(kernel, gpu);
  const own = host.processes.find((each) => each.kernel === kernel)!;
  return shouldQueueFailedAllocation(host, own, gpu, needMb, hasQueued);
}

/** Waits in the scheduler's queue until the cell is resumed, or has ended. */
async function awaitTurn(
  { gpus, announce }: MakeRoomDependencies,
  kernel: string,
  { signal, isInCell }: FailedAllocation,
  needMb: number,
): Promise<void> {
  gpus.beginWait(kernel, needMb);
  announce();
  const isWaiting = (): boolean => gpus.awaitedMb(kernel) > 0 && isInCell?.() === true;
  while (!signal.aborted && (isWaiting() || gpus.isSuspended(kernel))) await sleep(POLL_MS);
  gpus.endWait(kernel);
}
