import { type Execution, mayShareGpu } from '../state/execution.ts';
import {
  deviceBitsOf,
  hasCudaStarted,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';

/** Decides whether a cell shares a GPU, and which GPUs of a host it gets if it does not. */

/** Whether the cell is to share a GPU. A process that is bound to several never does. */
export function sharesGpu(state: SchedulerState, cell: Execution): boolean {
  if (!mayShareGpu(cell)) return false;
  return state.sessions[cell.session]!.replicas.every(({ host, container }) => {
    const proc = host === -1 ? undefined : processInContainer(state.hosts[host]!, container);
    return !hasCudaStarted(proc) || proc!.cards.length === 1;
  });
}

/** The number of GPUs that a cell needs. A fraction of a GPU counts as one. */
export function wholeGpuCount(gpuMillis: number): number {
  return Math.ceil(gpuMillis / 1000);
}

/**
 * Whether the process already uses at least as many GPUs as the cell needs. A process cannot get
 * more GPUs once it has started CUDA.
 */
export function processHasEnoughGpus(
  proc: TrackedProcess | undefined,
  gpuMillis: number,
): proc is TrackedProcess {
  return proc !== undefined && gpuMillis > 0 && proc.cards.length >= wholeGpuCount(gpuMillis);
}

/**
 * Bit set of the process's GPUs that a cell of this size needs, but that are unavailable now. The
 * caller must have checked with `processHasEnoughGpus` that the process has enough GPUs.
 */
export function unavailableProcessGpuBits(
  host: Host,
  proc: TrackedProcess,
  gpuMillis: number,
): number {
  const usable = host.freeDevices | host.heldDevices;
  // A process whose GPU state is in host memory must be restored to all its former GPUs, even if
  // the cell asks for fewer.
  const needed =
    proc.state === 'parked' ? proc.devices : deviceBitsOf(proc.cards, wholeGpuCount(gpuMillis));
  const used = gpuMillis < 1000 ? (host.sharedMillis[proc.cards[0]!] ?? 0) : 0;
  const sharable = used > 0 && used + gpuMillis <= 1000 ? 1 << proc.cards[0]! : 0;
  return needed & ~(usable | sharable);
}

/**
 * Whether the process's GPU state is in host memory, and may be restored to other GPUs of the host.
 */
export function canRestoreToOtherGpus(
  { config }: SchedulerState,
  proc: TrackedProcess,
  gpuMillis: number,
): boolean {
  return (
    config.parkedMoves && proc.state === 'parked' && proc.cards.length === wholeGpuCount(gpuMillis)
  );
}

/** Whether the GPU has under half the memory of its host's largest, as one for a display has. */
export function isSmallGpu({ gpus }: Host, gpu: number): boolean {
  return gpus.some(({ memoryMb }) => memoryMb > 2 * gpus[gpu]!.memoryMb);
}

/** The host's GPUs that suspended cells wait for, as a bit set. */
export function gpuBitsAwaitedBySuspended(state: SchedulerState, host: Host): number {
  let awaited = 0;
  for (const { isBusy, session } of host.processes) {
    const active = isBusy ? state.executions.slots[state.sessions[session]!.active] : undefined;
    if (active?.state === 'suspended') awaited |= active.turn!.pause!.devices;
  }
  return awaited;
}

/**
 * Bit set of the GPUs that a suspended cell needs in order to resume: those that the cell leased,
 * and any others that its process uses.
 */
export function gpuBitsNeededToResume(
  state: SchedulerState,
  { turn, ranOn, container }: Execution,
): number {
  const proc = processInContainer(state.hosts[ranOn]!, container);
  return hasCudaStarted(proc) ? proc!.devices | turn!.pause!.devices : turn!.pause!.devices;
}
