import { devicesAreFree, type Host } from './host.ts';
import { fitsIn, type ResourceVector } from './resources.ts';

/** Whether a host still has the devices and resources free that an already running cell uses. */
export function hasRoomToAdopt(
  host: Host,
  need: Readonly<ResourceVector>,
  devices: number,
): boolean {
  const unheld = devices & ~host.heldDevices;
  const others = { ...need, gpuMillis: 0, vramMb: 0 };
  return devicesAreFree(host, need.gpuMillis, unheld) && fitsIn(others, host.idle);
}
