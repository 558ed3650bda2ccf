import { hasCudaStarted, isOnGpu, isShareable, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { setProcessUsageCharge } from '../state/user-fair-share.ts';

/**
 * The thousandths of a GPU that a process is charged for shared GPUs. Each GPU is split equally
 * among the processes that work on it, also between cells. The charge is 0 until CUDA has started.
 */
export function sharedGpuChargeMillis(
  state: SchedulerState,
  host: Host,
  proc: TrackedProcess,
  workers = countWorkersByGpu(state, host),
): number {
  // A cell has all of a GPU that cannot be shared, whether it uses it or not.
  if (proc.claim !== undefined && !isShareable(host.gpus[proc.cards[0]!])) return 1000;
  if (!isAtWork(state, proc)) return 0;
  let gpuMillis = 0;
  for (const gpu of proc.cards) gpuMillis += Math.floor(1000 / workers[gpu]!);
  return gpuMillis;
}

function countWorkersByGpu(state: SchedulerState, { gpus, processes }: Host): number[] {
  const workers = gpus.map(() => 0);
  for (const proc of processes)
    if (isAtWork(state, proc)) for (const gpu of proc.cards) workers[gpu] = (workers[gpu] ?? 0) + 1;
  return workers;
}

function isAtWork({ executions, sessions }: SchedulerState, proc: TrackedProcess): boolean {
  if (proc.claim !== undefined) return hasCudaStarted(proc);
  if (proc.isWorking !== true || !isOnGpu(proc)) return false;
  // A cell with whole GPUs is already charged for them.
  return (executions.slots[sessions[proc.session]!.active]?.devices ?? 0) === 0;
}

/** Updates what the host's shared GPUs add to their users' fair-share usage. */
export function chargeSharedGpuUsers(state: SchedulerState, host: Host): void {
  const workers = countWorkersByGpu(state, host);
  for (const proc of host.processes) {
    if (!proc.charged && proc.claim === undefined && !proc.isWorking) continue;
    const session = state.sessions[proc.session]!;
    const gpuMillis = sharedGpuChargeMillis(state, host, proc, workers);
    const isBackground =
      gpuMillis > 0 && state.executions.slots[session.active]?.turn?.isBackground;
    setProcessUsageCharge(
      state,
      session,
      proc,
      gpuMillis * (isBackground ? state.config.backgroundCharge : 1),
    );
  }
}
