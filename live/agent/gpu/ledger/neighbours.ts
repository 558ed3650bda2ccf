import { setTimeout as sleep } from 'node:timers/promises';
import { occupiedMb, occupies } from '../../../../core/gpus/booking.ts';
import { isShareable } from '../../../../core/state/gpu.ts';
import type { Neighbours } from '../../kernel/room/request.ts';
import type { GpuMeter } from './gpu-meter.ts';
import type { HostGpus } from './host-gpus.ts';

const NONE: Neighbours = { idleMb: 0, busyMb: 0 };
const POLL_MS = 100;
/** The longest wait for a neighbouring kernel that is already giving up its GPU memory. */
const MAX_SETTLING_MS = 10_000;

/**
 * How much memory other kernels hold on this kernel's shared GPU, and how much of that memory
 * `makeRoom` could free without queueing. The kernel adds the latter to the free memory that the
 * driver reports.
 */
export async function neighboursOf(
  gpus: HostGpus,
  meter: GpuMeter,
  kernel: string,
): Promise<Neighbours> {
  // Wait for kernels that are giving up their GPU memory. The driver already reports part of that
  // memory as free, so it would be counted twice.
  const isLeaving = (other: string): boolean =>
    other !== kernel && gpus.requests.wayOut(other) !== undefined;
  const giveUpAt = performance.now() + MAX_SETTLING_MS;
  const gpuOf = (): number | undefined => sharedGpuOf(gpus, meter, kernel);
  while (gpus.residentsOn(gpuOf() ?? -1).some(isLeaving) && performance.now() < giveUpAt)
    await sleep(POLL_MS);
  const gpu = gpuOf();
  if (gpu === undefined) return NONE;

  const host = gpus.certainView(kernel, gpu);
  const others = host.processes.filter((each) => each.kernel !== kernel && occupies(each, gpu));
  // Without a lease the kernel is between cells and has not been through the queue, so no other
  // process may be ended to make room.
  const needMb = gpus.leasedTo(kernel).length > 0 ? host.gpus[gpu]!.memoryMb : 0;
  const { steps } = gpus.plan(kernel, [gpu], { needMb, spareMb: Infinity }, host);
  let heldMb = 0;
  let idleMb = 0;
  for (const other of others.filter((each) => !isLeaving(each.kernel))) {
    const mb = other.keptMb / other.cards.length;
    const kinds = steps.filter(({ of }) => of === other).map(({ kind }) => kind);
    heldMb += mb;
    if (other.claim !== undefined) idleMb -= occupiedMb(other) - mb;
    else if (other.isBusy) continue;
    else if (kinds.includes('park') || kinds.includes('end')) idleMb += mb;
    else if (kinds.includes('trim')) idleMb += other.cacheMb ?? 0;
  }
  idleMb = Math.max(0, idleMb);
  return { idleMb, busyMb: heldMb - idleMb };
}

/** The shared GPU on which the kernel can ask for room. Undefined unless there is exactly one. */
export function sharedGpuOf(gpus: HostGpus, meter: GpuMeter, kernel: string): number | undefined {
  const lease = gpus.leases.find((each) => each.kernel === kernel);
  const [gpu = -1, another] = lease?.devices ?? gpus.occupiedBy(kernel);
  const isShared = another === undefined && (lease === undefined || lease.claim !== undefined);
  return isShared && meter.isCurrent && isShareable(meter.gpus()[gpu]) ? gpu : undefined;
}
