import type { ExecutionReleased, GpusKept, GpusMeasured, GpuVacated } from '../events.ts';
import { endProcess } from '../gpus/processes.ts';
import type { Execution } from '../state/execution.ts';
import { processIn } from '../state/gpu.ts';
import { markHost } from '../state/marks.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';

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
  state.memory.observed(state, proc, kept);
}

/** Learns from the end of a cell with GPUs. */
export function observeEnd(
  state: State,
  cell: Execution,
  { keeps, runMs }: ExecutionReleased,
): void {
  const use = gpuUseOf(state.sessions[cell.session]!);
  use.usualRunMs = Math.min(use.lastRunMs, runMs);
  use.lastRunMs = runMs;
  state.memory.ended(use, processIn(state.hosts[cell.ranOn]!, cell.container), keeps);
}

export function sessionReset(state: State, session: number): void {
  const use = state.sessions[session]?.gpuUse;
  if (use !== undefined) state.memory.reset(use);
}

export function gpuVacated(state: State, { container }: GpuVacated): void {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processIn(host, container);
  if (proc === undefined || proc.isBusy) return;
  endProcess(proc, 'ended');
  state.totals.gpuMoves++;
  markHost(state, host!.id);
}
