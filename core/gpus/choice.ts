import type { Execution } from '../state/execution.ts';
import { bitsOf, devicesIn, hasCuda, processIn, type TrackedProcess } from '../state/gpu.ts';
import { ANY_GPU, allowedGpus } from '../state/gpu-types.ts';
import { countBits, type Host } from '../state/host.ts';
import { holdDevices } from '../state/ledger.ts';
import { markHost } from '../state/marks.ts';
import type { State } from '../state/state.ts';
import { survey, wayOut } from './giving-way.ts';
import { displaced } from './parking.ts';

/** Decides whether a cell shares a GPU, and which GPUs of a host it gets if it does not. */

/** Whether the cell is to share a GPU. A process that is bound to several never does. */
export function sharesGpu(state: State, { mayShare, need, session }: Execution): boolean {
  if (!mayShare || need.gpuMillis === 0 || need.gpuMillis > 1000) return false;
  return state.sessions[session]!.replicas.every(({ host, container }) => {
    const proc = host === -1 ? undefined : processIn(state.hosts[host]!, container);
    return !hasCuda(proc) || proc!.cards.length === 1;
  });
}

/** The number of GPUs that a cell needs. A fraction of a GPU counts as one. */
export function gpusFor(gpuMillis: number): number {
  return Math.ceil(gpuMillis / 1000);
}

/**
 * Whether the process already uses at least as many GPUs as the cell needs. A process cannot get
 * more GPUs once it has started CUDA.
 */
export function suits(proc: TrackedProcess | undefined, gpuMillis: number): proc is TrackedProcess {
  return proc !== undefined && gpuMillis > 0 && proc.cards.length >= gpusFor(gpuMillis);
}

/**
 * Bit set of the process's GPUs that a cell of this size needs, but that are unavailable now. The
 * caller must have checked with `suits` that the process has enough GPUs.
 */
export function takenGpus(host: Host, proc: TrackedProcess, gpuMillis: number): number {
  const usable = host.freeDevices | host.heldDevices;
  // A process whose GPU state is in host memory must be restored to all its former GPUs, even if
  // the cell asks for fewer.
  const needed = proc.state === 'parked' ? proc.devices : bitsOf(proc.cards, gpusFor(gpuMillis));
  const used = gpuMillis < 1000 ? (host.sharedMillis[proc.cards[0]!] ?? 0) : 0;
  const sharable = used > 0 && used + gpuMillis <= 1000 ? 1 << proc.cards[0]! : 0;
  return needed & ~(usable | sharable);
}

/**
 * Whether the process's GPU state is in host memory, and may be restored to other GPUs of the host.
 */
export function isMovable({ config }: State, proc: TrackedProcess, gpuMillis: number): boolean {
  return config.parkedMoves && proc.state === 'parked' && proc.cards.length === gpusFor(gpuMillis);
}

/**
 * Chooses the devices for a cell in this container, as a bit set: those of its process, else empty
 * ones, else those whose processes have been idle longest. Returns 0 to let `allocateOn` choose.
 * Also releases the GPUs held for this process, so that the cell can lease them.
 */
export function chooseGpus(state: State, host: Host, container: number, cell: Execution) {
  const { gpuMillis } = cell.need;
  if (!state.keepsGpus || gpuMillis === 0) return 0;
  const allowed = allowedGpus(state, host, cell);
  const own = processIn(host, container);
  if (own !== undefined && own.held !== 0) {
    // Free the GPUs booked for this process, including any that are booked for another immovable
    // process on the same GPU.
    const held = own.held | (host.heldDevices & own.devices);
    holdDevices(state, host, host.heldDevices & ~held);
    markHost(state, host.id);
  }
  const count = gpusFor(gpuMillis);
  if (suits(own, gpuMillis) && takenGpus(host, own, gpuMillis) === 0) {
    const gpus = bitsOf(own.cards, count);
    const isHeld = ((own.state === 'parked' ? own.devices : gpus) & host.heldDevices) !== 0;
    if (!isHeld && (gpus & ~allowed) === 0) return gpus;
  }
  if (
    gpuMillis < 1000 &&
    allowed === ANY_GPU &&
    host.sharedMillis.some((used) => used > 0 && used + gpuMillis <= 1000)
  )
    return 0;
  if (countBits(host.freeDevices) === count) return host.freeDevices;
  const { effort, turn } = survey(host.spec.gpuMillis / 1000, host.processes, (proc) => {
    if (proc === own || !hasCuda(proc)) return 'stays';
    return proc.isBusy ? undefined : wayOut(proc, displaced(state, host, proc) !== undefined);
  });
  const free = devicesIn(host.freeDevices & allowed);
  const awaited = state.isFairShare ? awaitedGpus(state, host) : 0;
  const isAwaited = (gpu: number): number => (awaited >>> gpu) & 1;
  const isSmall = (gpu: number): number => Number(state.lendsMemory && isSmallGpu(host, gpu));
  free.sort(
    (a, b) =>
      isSmall(a) - isSmall(b) ||
      isAwaited(a) - isAwaited(b) ||
      effort[a]! - effort[b]! ||
      turn[a]! - turn[b]! ||
      a - b,
  );
  return bitsOf(free, count);
}

/** Whether the GPU has under half the memory of its host's largest, as one for a display has. */
export function isSmallGpu({ gpus }: Host, gpu: number): boolean {
  return gpus.some(({ memoryMb }) => memoryMb > 2 * gpus[gpu]!.memoryMb);
}

/** The host's GPUs that suspended cells wait for, as a bit set. */
export function awaitedGpus(state: State, host: Host): number {
  let awaited = 0;
  for (const { isBusy, session } of host.processes) {
    const active = isBusy ? state.executions.slots[state.sessions[session]!.active] : undefined;
    if (active?.state === 'suspended') awaited |= active.turn!.devices;
  }
  return awaited;
}

/**
 * Chooses a cell's GPUs again, because they were allocated before its replica migrated. Returns
 * false if a busy or stuck process occupies the chosen GPUs.
 */
export function chooseAgain(state: State, host: Host, execution: Execution): boolean {
  if (!state.keepsGpus || execution.devices === 0) return true;
  host.freeDevices |= execution.devices;
  execution.devices = chooseGpus(state, host, execution.container, execution);
  host.freeDevices &= ~execution.devices;
  markHost(state, host.id);
  return !host.processes.some(
    ({ devices, state: at, isBusy }) =>
      (devices & execution.devices) !== 0 && at !== 'parked' && (isBusy || at === 'stuck'),
  );
}
