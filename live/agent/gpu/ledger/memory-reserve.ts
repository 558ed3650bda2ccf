import { availableGpuMb, DRIVER_RESERVE_MB } from '../../../../core/gpus/memory-booking.ts';
import type { GpuMemoryMeter } from './gpu-meter.ts';
import type { HostGpuLedger } from './host-gpu-ledger.ts';
import type { SharedGpuArbiter } from './shared-gpu-arbiter.ts';

/**
 * Asks idle processes to empty their caches, and then to park, on each GPU where a running cell has
 * less than the reserve free. No process is ended for it, and no cell waits.
 * Call after a reading during which no process was parked or restored.
 */
export function enforceMemoryReserve(
  gpus: HostGpuLedger,
  shared: SharedGpuArbiter,
  meter: GpuMemoryMeter,
): void {
  for (let gpu = 0; gpu < gpus.count; gpu++) {
    const asker = `the reserve of GPU ${gpu}`;
    gpus.requests.withdraw(asker);
    const lacksMb = DRIVER_RESERVE_MB - meter.freeMb(gpu);
    if (lacksMb <= 0) continue;
    const isWaiting = (id: string): boolean => gpus.awaitedMb(id) > 0;
    const kernel = gpus
      .leasing(gpu)
      .find((id) => shared.leaseOf(id) && meter.heldMb(id, gpu) > 0 && !isWaiting(id));
    // A process that is already giving way may free enough.
    const isChanging = gpus.residentsOn(gpu).some((id) => gpus.requests.wayOut(id) !== undefined);
    if (kernel === undefined || isChanging) continue;
    const all = gpus.view([gpu]);
    // Parking would stall a thread that works, and the process would return at once. It would also
    // delay a cell that waits for memory.
    const processes = all.processes.map((each) =>
      shared.hasActivity(each.kernel) || isWaiting(each.kernel)
        ? { ...each, canPark: false }
        : each,
    );
    const host = { ...all, processes };
    const own = processes.find((each) => each.kernel === kernel);
    const spareMb = availableGpuMb(host, gpu, own) + lacksMb;
    gpus.requests.keepsReserveFor(asker, kernel);
    gpus.requests.perform(asker, gpus.plan(kernel, [gpu], { needMb: 0, spareMb }, host).steps);
  }
}
