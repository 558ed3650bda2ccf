import { gpuBitsAwaitedBySuspended } from '../../../../core/gpus/gpu-choice.ts';
import { deviceIdsInBits } from '../../../../core/state/gpu.ts';
import type { UnfitGpu } from '../../../protocol/wire/unfit-gpu.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveHost } from './host-registry.ts';

type Parts = PickDependencies<'loop' | 'table' | 'log'>;

const MAX_NAMED = 3;

/**
 * Excludes in the scheduler the GPUs that agents report as unusable, and restores those that
 * recover. The scheduler decides how many GPUs a cell gets and the agent chooses which, so any free
 * device can be excluded without losing a cell. Only a dead GPU that is in use ends its cell.
 */
export function excludeUnusableGpus(
  parts: Parts,
  host: LiveHost,
  unfit: readonly UnfitGpu[],
): void {
  const { loop, log } = parts;
  const { id, number, unfit: known } = host;
  // The scheduler does not use this host at the moment, so there is nothing to exclude.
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
  // A dead GPU ends the cell that uses it. Skip this if the policy reserves GPUs between cells,
  // because the scheduler would then end the whole kernel.
  if (cause === 'dead' && !state.reserves)
    for (const { kernel, cell: number } of cells) {
      const cell = table.get(kernel)?.running;
      if (cell?.cell === number && cell.ticket > 0 && cell.devices.length > 0)
        return cell.devices[0]!;
    }
  const allocated = state.hosts[host];
  if (allocated === undefined) return -1;
  // Excluding a GPU that a suspended cell waits for would end that cell.
  const awaited = gpuBitsAwaitedBySuspended(state, allocated);
  const spared = cause === 'dead' ? awaited & ~(1 << gpu) : awaited;
  const free = deviceIdsInBits(allocated.freeDevices & ~spared);
  return free.includes(gpu) ? gpu : (free.at(-1) ?? -1);
}

/** Describes the GPU failure for which this device was excluded in the scheduler, or ''. */
export function gpuFailureText({ id, unfit }: LiveHost, device: number): string {
  const found = [...unfit.values()].find((each) => each.device === device);
  return found === undefined ? '' : `GPU ${found.gpu} of ${id} failed (${found.reason})`;
}

/** Sentences on the excluded GPUs, for a cell that waits for one. */
export function excludedGpuNotices(hosts: readonly LiveHost[]): string[] {
  const all = hosts.flatMap(({ id, unfit }) =>
    outOfUse([...unfit.values()], ` of ${id}`).map((text) => `${text}.`),
  );
  if (all.length <= MAX_NAMED) return all;
  const count = hosts.reduce((sum, { unfit }) => sum + unfit.size, 0);
  return [...all.slice(0, MAX_NAMED), `In all, ${count} GPUs are out of use.`];
}

/** One clause for each reason, because a broken driver gives all GPUs the same. */
function outOfUse(unfit: readonly { gpu: number; reason: string }[], place: string): string[] {
  return Array.from(new Set(unfit.map(({ reason }) => reason)), (reason) => {
    const gpus = unfit.filter((each) => each.reason === reason).map(({ gpu }) => gpu);
    const subject =
      gpus.length === 1 ? `GPU ${gpus[0]}${place} is` : `GPUs ${gpus.join(', ')}${place} are`;
    return `${subject} out of use: ${reason}`;
  });
}

/** Describes the host's unusable GPUs, for its status. */
export function unusableGpusNote({ unfit }: LiveHost): string {
  const all = [...unfit.values()];
  const excluded = all.filter(({ device }) => device !== -1);
  const pending = all
    .filter(({ device }) => device === -1)
    .map(({ gpu, reason }) => `GPU ${gpu} goes out of use as soon as a cell leaves one: ${reason}`);
  return [...outOfUse(excluded, ''), ...pending].join('; ');
}
