import { devicesAreFree, type Host } from './host.ts';
import { fitsIn, type ResourceVector } from './resources.ts';

/** Whether no other cell has what a cell needs that already runs on these devices of the host. */
export function hasRoomToAdopt(
  host: Host,
  need: Readonly<ResourceVector>,
  devices: number,
): boolean {
  const unheld = devices & ~host.heldDevices;
  const others = { ...need, gpuMillis: 0, vramMb: 0 };
  return devicesAreFree(host, need.gpuMillis, unheld) && fitsIn(others, host.idle);
}
