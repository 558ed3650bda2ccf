import {
  awaitedGpus,
  gpusFor,
  gpusToResume,
  isSmallGpu,
  suits,
  takenGpus,
} from '../gpus/choice.ts';
import { awaitsOwnGpu, homeOf } from '../gpus/own-gpu.ts';
import type { Execution } from '../state/execution.ts';
import { bitsOf, devicesIn, hasCuda, processIn, type TrackedProcess } from '../state/gpu.ts';
import { ANY_GPU, allowedGpus } from '../state/gpu-types.ts';
import { type Allocations, countBits, devicesAreFree, type Host } from '../state/host.ts';
import { isReservedAgainst } from '../state/ledger.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import { copyVector, fitsIn } from '../state/resources.ts';
import type { State } from '../state/state.ts';
import { awaitsPinned, chooseExecutor } from './election.ts';
import { survey, wayOut } from './evict.ts';
import { displaced } from './host-view.ts';

/** Plans for a cell that gets its GPUs to itself. */

export function planWholeGpus(state: State, cell: Execution): Plan | Wait {
  if (cell.state === 'suspended')
    return planResume(state, cell, state.hosts[cell.ranOn]!) ?? WAIT.paused;
  const session = state.sessions[cell.session]!;
  const home = homeOf(state, session, cell);
  if (!home && (awaitsOwnGpu(state, session, cell) || awaitsPinned(state, session, cell)))
    return WAIT.ownGpus;
  const replica = home ? session.lastReplica : chooseExecutor(state, session, cell);
  if (replica === -1) return WAIT.noGpus;
  const { host: id, container } = session.replicas[replica]!;
  const host = state.hosts[id]!;
  return wholePlan(host, replica, home?.devices ?? chooseGpus(state, host, container, cell));
}

/** The plan to run the cell on a host that has idle GPUs, but no replica of its kernel yet. */
export function planMigration(state: State, cell: Execution, host: Host): Plan {
  return wholePlan(host, -1, chooseGpus(state, host, -1, cell));
}

function planResume(state: State, cell: Execution, host: Host): Plan | undefined {
  const { need, id, replica } = cell;
  const { devices } = cell.turn!;
  if (isReservedAgainst(state, host, need, id)) return undefined;
  const free = freeCapacity(host, processIn(host, cell.container)?.held ?? 0);
  const fits =
    fitsIn(need, free.idle) &&
    devicesAreFree(free, need.gpuMillis, devices) &&
    (gpusToResume(state, cell) & ~devices & ~free.freeDevices) === 0;
  return fits ? wholePlan(host, replica, devices) : undefined;
}

function wholePlan({ id: host }: Host, replica: number, devices: number): Plan {
  return {
    kind: 'plan',
    host,
    replica,
    devices,
    isMove: false,
    claim: undefined,
    isOverflow: false,
  };
}

/** What the host has free once the GPUs `held`, which a process occupies, are counted as free. */
function freeCapacity(host: Host, held: number): Allocations {
  if (held === 0) return host;
  const { id, allocated, excludedDevices, sharedMillis } = host;
  const idle = copyVector(host.idle);
  idle.gpuMillis += 1000 * countBits(held);
  const freeDevices = host.freeDevices | (held & ~excludedDevices);
  return { id, idle, allocated, freeDevices, excludedDevices, sharedMillis };
}

/** The GPUs that count as allocated because of this process, also those that it shares with others. */
export function gpusHeldFor(host: Host, own: TrackedProcess | undefined): number {
  return own === undefined || own.held === 0 ? 0 : own.held | (host.heldDevices & own.devices);
}

/**
 * Chooses the devices for a cell in this container, as a bit set: those of its process, else empty
 * ones, else those whose processes have been idle longest. Returns 0 to let `allocateOn` choose.
 */
export function chooseGpus(state: State, host: Host, container: number, cell: Execution) {
  const { gpuMillis } = cell.need;
  if (!state.keepsGpus || gpuMillis === 0) return 0;
  const allowed = allowedGpus(state, host, cell);
  const own = processIn(host, container);
  const { freeDevices } = freeCapacity(host, gpusHeldFor(host, own));
  const count = gpusFor(gpuMillis);
  if (suits(own, gpuMillis) && takenGpus(host, own, gpuMillis) === 0) {
    const gpus = bitsOf(own.cards, count);
    const isHeld =
      ((own.state === 'parked' ? own.devices : gpus) & host.heldDevices & ~freeDevices) !== 0;
    if (!isHeld && (gpus & ~allowed) === 0) return gpus;
  }
  if (
    gpuMillis < 1000 &&
    allowed === ANY_GPU &&
    host.sharedMillis.some((used) => used > 0 && used + gpuMillis <= 1000)
  )
    return 0;
  if (countBits(freeDevices) === count) return freeDevices;
  const { effort, turn } = survey(host.spec.gpuMillis / 1000, host.processes, (proc) => {
    if (proc === own || !hasCuda(proc)) return 'stays';
    return proc.isBusy ? undefined : wayOut(proc, displaced(state, host, proc) !== undefined);
  });
  const free = devicesIn(freeDevices & allowed);
  const awaited = state.isFairShare ? awaitedGpus(state, host) : 0;
  const isAwaited = (gpu: number): number => (awaited >>> gpu) & 1;
  const isSmall = (gpu: number): number => Number(isSmallGpu(host, gpu));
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
