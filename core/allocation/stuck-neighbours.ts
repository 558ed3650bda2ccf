import { availableGpuMb, withMarginMb } from '../gpus/memory-booking.ts';
import { parkedBudgetMb } from '../gpus/parking-budget.ts';
import { newTrackedProcess, recordProcessEnded } from '../gpus/process-tracking.ts';
import { countOthersStuckGpus } from '../gpus/stuck-gpus.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, isOnGpu, processInContainer, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { neededMbOf } from '../state/idle-gpu-state.ts';
import { gpuUseOf, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/** Rules for a shared GPU with stuck notebooks, which can be neither parked nor restarted. */

/** Notebooks are expected to grow to a size once this many on their host have reached it. */
const ALIKE = 3;
/** That size is a guess, so a newcomer tries the GPU anyway after this time. */
export const MAX_GROWTH_WAIT_MS = 30 * 60_000;

interface Place {
  readonly host: Host;
  readonly gpu: number;
  readonly proc: TrackedProcess;
}

function isStuck(state: SchedulerState, host: Host, proc: TrackedProcess): boolean {
  // No process can be restarted while its cell waits for memory, but most can once the cell ends.
  if (proc.isBusy && !state.sessions[proc.session]!.pinned) return false;
  if (proc.state !== 'resident' || proc.canRestart) return proc.state === 'stuck';
  if (!proc.canPark) return true;
  let roomMb = parkedBudgetMb(state, host);
  for (const other of host.processes)
    if (other.state === 'parked' && !other.canRestart) roomMb -= other.keptMb;
  return proc.keptMb - (proc.cacheMb ?? 0) > roomMb;
}

function stuckNeighbours(state: SchedulerState, { host, gpu, proc }: Place): TrackedProcess[] {
  return host.processes.filter(
    (each) =>
      each !== proc && isOnGpu(each) && each.cards.includes(gpu) && isStuck(state, host, each),
  );
}

/** The number of cells and jobs near the queue's front that the session's stuck process holds up. */
export function countCellsHeldUpBy(state: SchedulerState, { replicas }: Session): number {
  let count = 0;
  for (const { host: id, container } of replicas) {
    const host = state.hosts[id];
    const proc = host && processInContainer(host, container);
    if (proc === undefined || !isOnGpu(proc) || !isStuck(state, host!, proc)) continue;
    for (const cell of state.queue.front())
      if (cell.session !== proc.session && isHeldUpBy(state, cell, host!, proc)) count++;
  }
  return count;
}

/** Whether stuck processes such as `stuck` would leave the cell too little on an otherwise idle host. */
function isHeldUpBy(
  state: SchedulerState,
  { wait, need, session }: Execution,
  host: Host,
  stuck: TrackedProcess,
): boolean {
  const { replicas } = state.sessions[session]!;
  const replica = replicas.findIndex((each) => each.host === host.id);
  if (replica === -1 || need.gpuMillis === 0) return false;
  if (wait?.reason !== 'memory')
    return need.gpuMillis > host.spec.gpuMillis - 1000 * countOthersStuckGpus(host, session);
  const { cause, shortage, gpus } = wait;
  const { container } = replicas[replica]!;
  const proc = processInContainer(host, container) ?? newTrackedProcess(container, session);
  const isForStuck = cause === 'stuck' || cause === 'stuck-growing';
  return stuck.cards.some(
    (gpu) =>
      (isForStuck && shortage.host === host.id && shortage.gpu === gpu) ||
      (((gpus[replica] ?? 0) & (1 << gpu)) !== 0 &&
        freeableMb(state, { host, gpu, proc }) < shortage.needMb),
  );
}

/** The GPU's usable memory, minus what stuck neighbours keep after emptying their caches. */
export function freeableMb(state: SchedulerState, place: Place): number {
  const { memoryMb, outsideMb } = place.host.gpus[place.gpu]!;
  let mb = memoryMb - outsideMb;
  for (const { keptMb, cards, cacheMb = 0 } of stuckNeighbours(state, place))
    mb -= keptMb / cards.length - cacheMb;
  return Math.max(0, Math.floor(mb));
}

/**
 * Whether a notebook that starts CUDA here would leave stuck neighbours too little room to grow.
 * Half-built models that cannot leave would otherwise fill the GPU, and none could be finished.
 */
export function crowdsStuckNeighbours(
  state: SchedulerState,
  cell: Execution,
  place: Place,
): boolean {
  // A cell that asks for a fraction of a GPU has said how large it is.
  if (hasCudaStarted(place.proc) || cell.state === 'suspended' || cell.need.gpuMillis < 1000)
    return false;
  const stuck = stuckNeighbours(state, place).length;
  if (stuck === 0) return false;
  const { processes, gpus } = place.host;
  const grownMb = processes.map(neededMbOf).sort((a, b) => b - a)[ALIKE - 1] ?? 0;
  return (stuck + 1) * grownMb > gpus[place.gpu]!.memoryMb - gpus[place.gpu]!.outsideMb;
}

/**
 * Whether a repeated cell should wait until stuck neighbours free memory, because it would fail
 * again. Of two stuck notebooks only one waits, or each could wait for the other.
 */
export function awaitsStuckNeighbours(
  state: SchedulerState,
  cell: Execution,
  place: Place,
): boolean {
  if (cell.state === 'suspended' || cell.sharing?.repeat !== 'lacked-memory') return false;
  const { failedMb } = gpuUseOf(state.sessions[cell.session]!);
  if (failedMb === undefined || freeableMb(state, place) >= withMarginMb(failedMb)) return false;
  const stuck = stuckNeighbours(state, place);
  const waits = ({ session }: TrackedProcess): boolean => {
    const other = state.executions.slots[state.sessions[session]!.active];
    return other?.state === 'gpu-wait' && other.sharing?.repeat === 'lacked-memory';
  };
  return stuck.length > 0 && !(isStuck(state, place.host, place.proc) && stuck.some(waits));
}

/**
 * Call when the session's running cell has run out of memory. If its GPU has stuck neighbours,
 * remembers the size that was too small, and returns the place.
 */
export function learnFailedSize(state: SchedulerState, session: Session): Place | undefined {
  const cell = state.executions.slots[session.active];
  const host = cell?.claim && state.hosts[cell.ranOn];
  const proc = host && processInContainer(host, cell.container);
  if (proc === undefined) return undefined;
  const place = { host: host!, gpu: cell!.sharedDevice, proc };
  if (stuckNeighbours(state, place).length === 0) return undefined;
  gpuUseOf(session).failedMb = Math.max(proc.keptMb, availableGpuMb(place.host, place.gpu, proc));
  return place;
}

/**
 * Call when a user interrupts a waiting cell. If it waited for the size at which the notebook
 * failed before its restart, the notebook may try again with less, as its user may now want a
 * smaller model.
 */
export function forgetFailedSize(session: Session, { wait }: Execution): void {
  if (wait?.reason !== 'memory' || wait.shortage.origin !== 'failed-size') return;
  Object.assign(gpuUseOf(session), { failedMb: undefined, neededMb: 0 });
}

/**
 * A simulated user whose notebook is stuck without enough room restarts its kernel, as the error's
 * note advises, and as she does under plain sharing. Returns whether she does.
 */
export function simulateRestart(state: SchedulerState, place: Place, neededMb: number): boolean {
  const { host, proc } = place;
  if (!isStuck(state, host, proc) || freeableMb(state, place) >= neededMb) return false;
  recordProcessEnded(proc, 'ended');
  markHostDirty(state, host.id);
  state.memory.reset(gpuUseOf(state.sessions[proc.session]!));
  return true;
}
