import type { GpusKept, GpusMeasured, GpuVacated } from '../events.ts';
import { peakMbOf } from '../gpus/kept.ts';
import { endProcess } from '../gpus/processes.ts';
import { processIn } from '../state/gpu.ts';
import { markHost } from '../state/marks.ts';
import type { State } from '../state/state.ts';
import { observePeak } from './need.ts';

/** Handles what hosts report about the memory of shared GPUs. */

export function gpusMeasured(state: State, { host: id, gpus, parkableMb }: GpusMeasured): void {
  const host = state.hosts[id];
  if (host === undefined || host.state === 'gone') return;
  for (const [at, gpu] of host.gpus.entries()) Object.assign(gpu, gpus[at]);
  host.parkableMb = parkableMb;
  markHost(state, id);
}

/** Learns a notebook's need from a report on its process. */
export function observeKept(state: State, { container, kept }: GpusKept): void {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processIn(host, container);
  if (proc === undefined || kept === undefined) return;
  proc.isWorking = kept.isWorking;
  observePeak(state, proc, peakMbOf(kept));
}

export function gpuVacated(state: State, { container }: GpuVacated): void {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processIn(host, container);
  if (proc === undefined || proc.isBusy) return;
  endProcess(proc, 'ended');
  state.totals.gpuMoves++;
  markHost(state, host!.id);
}
