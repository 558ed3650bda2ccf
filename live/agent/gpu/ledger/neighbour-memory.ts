import { setTimeout as sleep } from 'node:timers/promises';
import { occupiedMb, occupiesGpu } from '../../../../core/gpus/memory-booking.ts';
import { isShareable } from '../../../../core/state/gpu.ts';
import type { NeighbourGpuMemory } from '../../kernel/memory-requests/request.ts';
import type { GpuMemoryMeter } from './gpu-meter.ts';
import type { HostGpuLedger } from './host-gpu-ledger.ts';
import type { KernelGpuUsage, NeighbourMemoryView } from './lease-and-usage-records.ts';

const NONE: NeighbourGpuMemory = { idleMb: 0, busyMb: 0 };
const POLL_MS = 100;
/** The longest wait for a neighbouring kernel that is already giving up its GPU memory. */
const MAX_SETTLING_MS = 10_000;

export interface NeighbourDependencies {
  readonly gpus: HostGpuLedger;
  readonly meter: GpuMemoryMeter;
  /** Resolves after a fresh reading of the driver. */
  read(): Promise<void>;
}

/**
 * How much memory other kernels hold on this kernel's shared GPU, and how much of that counts as
 * idle. The kernel adds the latter to the free memory that the driver reports.
 *
 * A cell's first call decides who counts as idle. Otherwise the free memory would jump whenever a
 * neighbour's cell starts or ends, and libraries such as vLLM compare two readings.
 */
export async function neighbourMemoryOf(
  parts: NeighbourDependencies,
  kernel: string,
): Promise<NeighbourGpuMemory> {
  const { gpus } = parts;
  const gpu = await settledGpuOf(parts, kernel);
  if (gpu === undefined) return NONE;

  const lease = gpus.leases.find((each) => each.kernel === kernel);
  const earlier = lease?.shown;
  const shown =
    earlier && !earlier.isOutdated
      ? earlier
      : { ...sortNeighbours(gpus, kernel, gpu), takenMb: earlier?.takenMb ?? 0 };
  let heldMb = 0;
  let idleMb = 0;
  for (const other of stayingNeighbours(gpus, kernel, gpu)) {
    const mb = heldMbOf(other);
    heldMb += mb;
    idleMb += Math.max(0, mb - (shown.idleKeepsMb.get(other.kernel) ?? mb));
    idleMb -= Math.max(0, (shown.bookedMb.get(other.kernel) ?? mb) - mb);
  }
  idleMb = Math.max(0, idleMb);
  const busyMb = heldMb - idleMb;
  shown.takenMb = Math.max(shown.takenMb, busyMb);
  if (lease !== undefined) lease.shown = shown;
  return { idleMb, busyMb };
}

/** All memory that other kernels hold on this kernel's shared GPU. */
export async function neighboursHeldMb(
  parts: NeighbourDependencies,
  kernel: string,
): Promise<number> {
  const gpu = await settledGpuOf(parts, kernel);
  const others = gpu === undefined ? [] : stayingNeighbours(parts.gpus, kernel, gpu);
  return others.reduce((sum, other) => sum + heldMbOf(other), 0);
}

/** Finds the neighbours whose memory `makeRoom` could free now without queueing. */
function sortNeighbours(
  gpus: HostGpuLedger,
  kernel: string,
  gpu: number,
): Pick<NeighbourMemoryView, 'idleKeepsMb' | 'bookedMb'> {
  const host = gpus.certainView(kernel, gpu);
  // Without a lease the kernel is between cells and has not been through the queue, so no other
  // process may be ended to make room.
  const needMb = gpus.leasedTo(kernel).length > 0 ? host.gpus[gpu]!.memoryMb : 0;
  const { steps } = gpus.plan(kernel, [gpu], { needMb, spareMb: Infinity }, host);
  const idleKeepsMb = new Map<string, number>();
  const bookedMb = new Map<string, number>();
  for (const other of stayingNeighbours(gpus, kernel, gpu)) {
    const kinds = steps.filter(({ of }) => of.kernel === other.kernel).map(({ kind }) => kind);
    if (other.claim !== undefined) bookedMb.set(other.kernel, occupiedMb(other));
    else if (other.isBusy) continue;
    else if (kinds.includes('park') || kinds.includes('end')) idleKeepsMb.set(other.kernel, 0);
    else if (kinds.includes('trim'))
      idleKeepsMb.set(other.kernel, heldMbOf(other) - (other.cacheMb ?? 0));
  }
  return { idleKeepsMb, bookedMb };
}

/**
 * Waits for kernels that are giving up their GPU memory, and returns the kernel's shared GPU. The
 * driver already reports part of that memory as free, so it would be counted twice.
 */
async function settledGpuOf(
  { gpus, meter, read }: NeighbourDependencies,
  kernel: string,
): Promise<number | undefined> {
  const isLeaving = (other: string): boolean =>
    other !== kernel && gpus.requests.wayOut(other) !== undefined;
  const giveUpAt = performance.now() + MAX_SETTLING_MS;
  const gpuOf = (): number | undefined => sharedGpuOf(gpus, meter, kernel);
  while (gpus.residentsOn(gpuOf() ?? -1).some(isLeaving) && performance.now() < giveUpAt)
    await sleep(POLL_MS);
  // A running neighbour may have grown since the last reading.
  if (gpus.leasing(gpuOf() ?? -1).some((other) => other !== kernel)) await read();
  return gpuOf();
}

function stayingNeighbours(gpus: HostGpuLedger, kernel: string, gpu: number): KernelGpuUsage[] {
  const stays = (other: KernelGpuUsage): boolean =>
    other.kernel !== kernel && occupiesGpu(other, gpu) && !gpus.requests.wayOut(other.kernel);
  return gpus.certainView(kernel, gpu).processes.filter(stays);
}

function heldMbOf({ keptMb, cards }: KernelGpuUsage): number {
  return keptMb / cards.length;
}

/** The shared GPU on which the kernel can ask for room. Undefined unless there is exactly one. */
export function sharedGpuOf(
  gpus: HostGpuLedger,
  meter: GpuMemoryMeter,
  kernel: string,
): number | undefined {
  const lease = gpus.leases.find((each) => each.kernel === kernel);
  const [gpu = -1, another] = lease?.devices ?? gpus.occupiedBy(kernel);
  const isShared = another === undefined && (lease === undefined || lease.claim !== undefined);
  return isShared && meter.isCurrent && isShareable(meter.gpus()[gpu]) ? gpu : undefined;
}
