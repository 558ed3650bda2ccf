import { setTimeout as sleep } from 'node:timers/promises';
import { contextMbOf, roomMb, SHORT_CELL_MS } from '../../../../core/gpus/booking.ts';
import { isShareable } from '../../../../core/state/gpu.ts';
import type { GpuMeter } from './gpu-meter.ts';
import type { HostGpus } from './host-gpus.ts';

const POLL_MS = 200;
/** The room stays booked until the repeated allocation shows in a reading. */
const BOOKED_MS = 2_000;
/** The longest wait for neighbours to give way. One that must end first saves its variables. */
const MAX_GIVING_WAY_MS = 300_000;

export interface RoomParts {
  readonly gpus: HostGpus;
  readonly meter: GpuMeter;
  /** Resolves after a fresh reading of the driver. */
  read(): Promise<void>;
}

/** `soon`: a neighbour's short cell has the memory, or the driver has yet to free it. */
type Progress = 'free' | 'giving-way' | 'soon' | 'never';

/**
 * Makes room for an allocation of `neededMb` that has failed in one of the kernel's processes.
 * With 0, the room is for a CUDA context that one of them is about to create.
 * Resolves true if the allocation should be tried again. Never rejects for an abort.
 */
export async function makeRoom(
  parts: RoomParts,
  kernel: string,
  neededMb: number,
  signal: AbortSignal,
): Promise<boolean> {
  const giveUpAt = performance.now() + MAX_GIVING_WAY_MS;
  let patientUntil = performance.now() + SHORT_CELL_MS;
  try {
    while (!signal.aborted && performance.now() < giveUpAt) {
      await parts.read();
      if (signal.aborted) return false;
      // The process stands still now, and asks again if the allocation fails after it has resumed.
      if (parts.gpus.isSuspended(kernel)) return true;
      // A process that waits here holds its allocator's lock, and so cannot give way. Two such
      // processes would wait for each other, so the one that was asked first takes the error.
      const isInTheWay = parts.gpus.requests.wayOut(kernel) !== undefined;
      if (isInTheWay && parts.gpus.leasedTo(kernel).length === 0) return false;
      const progress = advance(parts, kernel, neededMb || contextMbOf(parts.meter));
      if (progress === 'free') return true;
      if (progress === 'giving-way')
        patientUntil = Math.max(patientUntil, performance.now() + BOOKED_MS);
      else if (progress === 'never' || performance.now() >= patientUntil) return false;
      await sleep(POLL_MS);
    }
    return false;
  } finally {
    parts.gpus.requests.withdraw(kernel);
  }
}

function advance({ gpus, meter }: RoomParts, kernel: string, neededMb: number): Progress {
  const lease = gpus.leases.find((each) => each.kernel === kernel);
  const [gpu = -1, another] = lease?.devices ?? gpus.occupiedBy(kernel);
  const isShared = another === undefined && (lease === undefined || lease.claim !== undefined);
  if (!isShared || !meter.isCurrent || !isShareable(meter.gpus()[gpu])) return 'never';
  const needMb = meter.heldMb(kernel, gpu) + neededMb;
  const claim = { needMb, spareMb: 0 };
  const forAll = gpus.plan(kernel, [gpu], claim);
  const { steps, isShort } = forAll.isShort
    ? gpus.plan(kernel, [gpu], claim, gpus.certainView(kernel, gpu))
    : forAll;
  gpus.requests.withdraw(kernel);
  if (isShort) return fitsAfterShortCells(gpus, kernel, gpu, needMb) ? 'soon' : 'never';
  // Work between cells has passed no queue, so no process is ended for it.
  if (lease === undefined && steps.some(({ kind }) => kind === 'end')) return 'never';
  if (lease !== undefined) lease.room = { needMb, until: performance.now() + BOOKED_MS };
  gpus.requests.perform(kernel, steps);
  if (steps.length > 0) return 'giving-way';
  return meter.freeMb(gpu) >= neededMb ? 'free' : 'soon';
}

function fitsAfterShortCells(gpus: HostGpus, kernel: string, gpu: number, needMb: number): boolean {
  const others = gpus.leases.filter((each) => each.kernel !== kernel && each.devices.includes(gpu));
  const long = others.filter(({ at }) => performance.now() - at >= SHORT_CELL_MS);
  const host = gpus.certainView(kernel, gpu);
  const processes = host.processes.filter((proc) =>
    long.some((each) => each.kernel === proc.kernel),
  );
  return long.length < others.length && roomMb({ ...host, processes }, gpu) >= needMb;
}
