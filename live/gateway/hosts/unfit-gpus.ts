import { devicesIn } from '../../../core/books/keeper-book.ts';
import { awaitedCards } from '../../../core/cards/keeping.ts';
import type { UnfitGpu } from '../../wire/unfit-gpu.ts';
import type { Uses } from '../shared.ts';
import type { LiveHost } from './hosts.ts';

type Parts = Uses<'loop' | 'table' | 'log'>;

/**
 * Takes GPUs that agents find unfit out of core's books, and puts them back. The books say how many
 * GPUs a cell has, and the agent chooses which. So the gateway can take any free GPU of the host
 * out of the books, and no cell is lost. Only a dead GPU that a cell has takes that cell with it.
 */
export function excludeUnfit(parts: Parts, host: LiveHost, unfit: readonly UnfitGpu[]): void {
  const { loop, log } = parts;
  const { id, number, unfit: known } = host;
  // Core does not use this host at the moment, so there is nothing to exclude.
  if (number === -1) known.clear();
  if (number === -1) return;
  for (const [gpu, { device }] of known) {
    if (unfit.some((each) => each.gpu === gpu)) continue;
    known.delete(gpu);
    log.info({ host: id, gpu }, 'a GPU is in use again');
    if (device !== -1) loop.post({ kind: 'device-restored', host: number, device });
  }
  for (const each of unfit) {
    const before = known.get(each.gpu);
    if (before === undefined)
      log.warn({ host: id, gpu: each.gpu, reason: each.reason }, 'a GPU is out of use');
    const isOut = before !== undefined && before.device !== -1;
    const device = isOut ? before.device : deviceFor(parts, number, each);
    known.set(each.gpu, { ...each, device });
    if (isOut || device === -1) continue;
    const reason = each.cause === 'foreign' ? 'foreign' : 'fault';
    loop.post({ kind: 'device-excluded', host: number, device, reason });
  }
}

function deviceFor({ loop, table }: Parts, host: number, { gpu, cause, cells }: UnfitGpu): number {
  const { state } = loop.core;
  // Where kernels keep their GPUs between cells, core would end the kernel and not only its cell.
  if (cause === 'dead' && !state.reserves)
    for (const { kernel, cell: number } of cells) {
      const cell = table.get(kernel)?.running;
      if (cell?.cell === number && cell.ticket > 0 && cell.devices.length > 0)
        return cell.devices[0]!;
    }
  const booked = state.hosts[host];
  if (booked === undefined) return -1;
  // Core ends a suspended cell with its card.
  const awaited = awaitedCards(state, booked);
  const spared = cause === 'dead' ? awaited & ~(1 << gpu) : awaited;
  const free = devicesIn(booked.freeDevices & ~spared);
  return free.includes(gpu) ? gpu : (free.at(-1) ?? -1);
}

/** What has ended a cell when core's books lost this device of the host. */
export function lossOf({ id, unfit }: LiveHost, device: number): string {
  const found = [...unfit.values()].find((each) => each.device === device);
  return found === undefined ? '' : `GPU ${found.gpu} of ${id} failed (${found.reason})`;
}

/** For people who look at the host. */
export function unfitNote({ unfit }: LiveHost): string {
  return Array.from(unfit.values(), ({ gpu, device, reason }) =>
    device === -1
      ? `GPU ${gpu} goes out of use as soon as a cell leaves one: ${reason}`
      : `GPU ${gpu} is out of use: ${reason}`,
  ).join('; ');
}
