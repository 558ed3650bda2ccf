import { sharedPolicy } from '../policies/shared.ts';
import type { GpuView, ProcessView } from '../policies/views.ts';
import { hasCudaStarted, type TrackedProcess } from '../state/gpu.ts';
import { type Host, isGpuOpenForSharing, leasedDeviceBits } from '../state/host.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { availableGpuMb, occupiedMb } from './memory-booking.ts';

/** Shared GPUs and their processes as a policy sees them. Every view is a copy. */

/** The load of a notebook that no host has measured yet: about the mean of published trainings. */
const UNMEASURED_LOAD = 0.5;

export function sessionGpuLoad({ gpuUse }: Session): number {
  return gpuUse?.load ?? UNMEASURED_LOAD;
}

/** The memory of the GPU that the process `own`, or else a new one, could take at once. */
export function freeGpuMbForProcess(host: Host, gpu: number, own?: TrackedProcess): number {
  return isGpuOpenForSharing(host, gpu) ? Math.max(0, availableGpuMb(host, gpu, own)) : 0;
}

/** The view of one GPU, without the process `own`. */
export function gpuView(
  state: SchedulerState,
  host: Host,
  gpu: number,
  own?: TrackedProcess,
): GpuView {
  const processes = host.processes
    .filter((each) => each !== own && each.cards.includes(gpu))
    .filter((each) => hasCudaStarted(each) || activityOf(state, each) !== 'idle')
    .map((each) => processView(state, each));
  return {
    host: host.id,
    gpu,
    memoryMb: host.gpus[gpu]!.memoryMb,
    outsideMb: host.gpus[gpu]!.outsideMb,
    freeMb: freeGpuMbForProcess(host, gpu, own),
    load: processes.reduce((sum, each) => sum + (each.state === 'running' ? each.load : 0), 0),
    processes,
  };
}

/** The policy's comparator for evicting idle processes; undefined for the built-in order. */
export function policyEvictionOrder(
  state: SchedulerState,
): ((a: TrackedProcess, b: TrackedProcess) => number) | undefined {
  const { giveWay } = state.policy;
  if (
    giveWay === undefined ||
    giveWay === sharedPolicy.giveWay ||
    state.config.gpuSharing === 'plain'
  )
    return undefined;
  return (a, b) =>
    giveWay(processView(state, a), processView(state, b), state.policyState) ||
    sharedPolicy.giveWay(a, b);
}

function processView(state: SchedulerState, proc: TrackedProcess): ProcessView {
  const session = state.sessions[proc.session]!;
  return {
    session: session.id,
    user: session.user,
    state: activityOf(state, proc),
    memoryMb: occupiedMb(proc),
    cacheMb: proc.cacheMb ?? 0,
    load: sessionGpuLoad(session),
    idleSinceMs: session.lastActiveAt,
    turn: proc.turn,
    canPark: proc.canPark,
    canRestart: proc.canRestart,
  };
}

function activityOf(
  { executions, sessions }: SchedulerState,
  proc: TrackedProcess,
): ProcessView['state'] {
  const cell = proc.isBusy ? executions.slots[sessions[proc.session]!.active] : undefined;
  if (cell?.state === 'suspended') return 'suspended';
  if (proc.state === 'parked') return 'parked';
  return proc.isWorking || (cell !== undefined && leasedDeviceBits(cell) !== 0)
    ? 'running'
    : 'idle';
}
