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
): number {
  // A cell has all of a GPU that cannot be shared, whether it uses it or not.
  if (proc.claim !== undefined && !isShareable(host.gpus[proc.cards[0]!])) return 1000;
  if (!isAtWork(state, proc)) return 0;
  let gpuMillis = 0;
  for (const gpu of proc.cards) {
    let users = 0;
    for (const each of host.processes)
      if ((each.devices & (1 << gpu)) !== 0 && isAtWork(state, each)) users++;
    gpuMillis += Math.floor(1000 / users);
  }
  return gpuMillis;
}

function isAtWork({ executions, sessions }: SchedulerState, proc: TrackedProcess): boolean {
  if (proc.claim !== undefined) return hasCudaStarted(proc);
  if (proc.isWorking !== true || !isOnGpu(proc)) return false;
  // A cell with whole GPUs is already charged for them.
  return (executions.slots[sessions[proc.session]!.active]?.devices ?? 0) === 0;
}

/** Updates what the host's shared GPUs add to their users' fair-share usage. */
export function chargeSharedGpuUsers(state: SchedulerState, host: Host): void {
  for (const proc of host.processes) {
    if (!proc.charged && proc.claim === undefined && !proc.isWorking) continue;
    const session = state.sessions[proc.session]!;
    const gpuMillis = sharedGpuChargeMillis(state, host, proc);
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
