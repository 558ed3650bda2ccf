import { deviceIdsInBits } from './gpu.ts';
import { devicesAreFree, devicesCanHold, type Host, isGpuOpenForSharing } from './host.ts';
import { fitsIn, type ResourceVector } from './resources.ts';

/** Whether a host still has the devices and resources free that an already running cell uses. */
export function hasRoomToAdopt(
  host: Host,
  need: Readonly<ResourceVector>,
  devices: number,
  isShared = false,
): boolean {
  if (isShared) return isGpuOpenForSharing(host, deviceIdsInBits(devices)[0] ?? -1);
  // The cell started without GPUs, and was then found to need some. It is tied to no particular
  // GPU, so the host only needs enough free ones.
  if (devices === 0 && need.gpuMillis > 0) return hasRoomToReserve(host, need);
  const unheld = devices & ~host.heldDevices;
  const others = { ...need, gpuMillis: 0, vramMb: 0 };
  return devicesAreFree(host, need.gpuMillis, unheld) && fitsIn(others, host.idle);
}

/** Whether a host can reserve the resources of one more kernel. */
export function hasRoomToReserve(host: Host, need: Readonly<ResourceVector>): boolean {
  return fitsIn(need, host.idle) && devicesCanHold(host, need.gpuMillis);
}

/** Whether the scheduler accepts replicas on this host: not once it has begun to release it. */
export function isInService(host: Host | undefined): boolean {
  return host?.state === 'up' || host?.state === 'draining';
}
