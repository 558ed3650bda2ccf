import type {
  ExecutionReleased,
  GpusMeasured,
  GpuVacated,
  IdleGpuStateReported,
} from '../events.ts';
import { recordProcessEnded } from '../gpus/process-tracking.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/** Handles what hosts report about the memory of shared GPUs. */

export function handleGpusMeasured(
  state: SchedulerState,
  { host: id, gpus, parkableMb }: GpusMeasured,
): void {
  const host = state.hosts[id];
  if (host === undefined || host.state === 'gone') return;
  for (const [at, gpu] of host.gpus.entries()) Object.assign(gpu, gpus[at]);
  host.parkableMb = parkableMb;
  markHostDirty(state, id);
}

/** Learns a notebook's need from a report on its process. */
export function learnMemoryNeedFromReport(
  state: SchedulerState,
  { container, kept }: IdleGpuStateReported,
): void {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processInContainer(host, container);
  if (proc === undefined || kept === undefined) return;
  proc.isWorking = kept.isWorking;
  state.memory.observed(state, proc, kept);
}

/** Learns from the end of a cell with GPUs. */
export function learnGpuUseFromCellEnd(
  state: SchedulerState,
  cell: Execution,
  { keeps, runMs }: ExecutionReleased,
): void {
  const use = gpuUseOf(state.sessions[cell.session]!);
  use.usualRunMs = Math.min(use.lastRunMs, runMs);
  use.lastRunMs = runMs;
  state.memory.ended(use, processInContainer(state.hosts[cell.ranOn]!, cell.container), keeps);
}

export function handleSessionReset(state: SchedulerState, session: number): void {
  const use = state.sessions[session]?.gpuUse;
  if (use !== undefined) state.memory.reset(use);
}

export function handleGpuVacated(state: SchedulerState, { container }: GpuVacated): void {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processInContainer(host, container);
  if (proc === undefined || proc.isBusy) return;
  recordProcessEnded(proc, 'ended');
  state.totals.gpuMoves++;
  markHostDirty(state, host!.id);
}
