import { displacedBy } from './evict.ts';
import type { GpuHost } from './handover.ts';
import { parkedBudgetMb } from '../gpus/parking.ts';
import { endProcess, processWith } from '../gpus/processes.ts';
import { assignHeldGpus, mayHold } from '../gpus/stuck.ts';
import { orderOf } from '../gpus/views.ts';
import type { Execution } from '../state/execution.ts';
import { type TrackedProcess, processIn, newGpu, hasCuda } from '../state/gpu.ts';
import { type Host, releaseOn, countBits, newHost } from '../state/host.ts';
import { SHARED_GPU } from '../state/ledger.ts';
import { copyVector } from '../state/resources.ts';
import type { State } from '../state/state.ts';

/** The host as `planHandover` needs it. */
export function gpuHostOf(
  state: State,
  host: Host,
  processes: readonly TrackedProcess[] = host.processes,
): GpuHost<TrackedProcess> {
  const { gpus } = host;
  const { parkedMoves } = state.config;
  const { demandOf } = state.memory;
  return {
    gpus,
    processes,
    parkedBudgetMb: parkedBudgetMb(state, host),
    parkedMoves,
    demandOf,
    order: orderOf(state),
  };
}

/** The parked processes that must end to make room for `proc` in host memory; see `displacedBy`. */
export function displaced(
  state: State,
  host: Host,
  proc: TrackedProcess,
): TrackedProcess[] | undefined {
  const parked = host.processes.filter((each) => each.state === 'parked' && each !== proc);
  return displacedBy(proc, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}

/** A copy of the host as it would be once the running cells `victims` are suspended. */
export function hostWithout(state: State, host: Host, victims: readonly Execution[]): Host {
  const trial: Host = Object.assign(
    newHost(host.id, host.type, state.hostTypes[host.type]!, 0),
    host,
    {
      idle: copyVector(host.idle),
      allocated: copyVector(host.allocated),
      sharedMillis: [...host.sharedMillis],
      gpus: host.gpus.map((gpu) => Object.assign(newGpu(0), gpu)),
      processes: host.processes.map((each) => processWith(each, {})),
    },
  );
  for (const victim of victims) {
    const { need, devices, sharedDevice, claim } = victim;
    if (claim === undefined) releaseOn(trial, need, { devices, sharedDevice }, true);
    else if (--trial.gpus[sharedDevice]!.cells === 0)
      releaseOn(trial, SHARED_GPU, { devices: 1 << sharedDevice, sharedDevice: -1 }, true);
    const proc = processIn(trial, victim.container);
    if (proc === undefined) continue;
    proc.claim = undefined;
    if (hasCuda(proc)) parkInRun(state, trial, proc);
  }
  if (!mayHold(trial)) return trial;
  const held = assignHeldGpus(state, trial);
  trial.idle.gpuMillis -= 1000 * (countBits(held) - countBits(trial.heldDevices));
  trial.freeDevices = (trial.freeDevices | trial.heldDevices) & ~held & ~trial.excludedDevices;
  trial.heldDevices = held;
  return trial;
}

/** Records that a process is parked during its cell. Returns how many idle ones end to make room. */
export function parkInRun(state: State, host: Host, proc: TrackedProcess): number {
  proc.canPark = true;
  proc.canRestart = false;
  const ended = displaced(state, host, proc) ?? [];
  for (const each of ended) endProcess(each, 'ended');
  proc.state = 'parked';
  return ended.length;
}
