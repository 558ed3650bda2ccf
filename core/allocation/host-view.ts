import { parkedBudgetMb } from '../gpus/parking.ts';
import { endProcess, processWith } from '../gpus/processes.ts';
import { assignHeldGpus, mayHold } from '../gpus/stuck.ts';
import { orderOf } from '../gpus/views.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn, type TrackedProcess } from '../state/gpu.ts';
import { type Host, releaseOn, setHeldDevices } from '../state/host.ts';
import { SHARED_GPU } from '../state/ledger.ts';
import { copyVector } from '../state/resources.ts';
import type { State } from '../state/state.ts';
import { displacedBy } from './evict.ts';
import type { GpuHost } from './handover.ts';

/** The host as `planHandover` needs it. */
export function gpuHostOf(
  state: State,
  host: Host,
  processes: readonly TrackedProcess[] = host.processes,
): GpuHost<TrackedProcess> {
  const { gpus } = host;
  const { parkedMoves } = state.config;
  return {
    gpus,
    processes,
    parkedBudgetMb: parkedBudgetMb(state, host),
    parkedMoves,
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

/**
 * A copy of the host as it would be once the running cells `victims` are suspended. It shares the
 * records of the processes that this does not change. `updatesHeld` also does the work of
 * `holdGpus`, since parked victims may leave other processes no way out.
 */
export function hostWithout(
  state: State,
  host: Host,
  victims: readonly Execution[],
  updatesHeld: boolean,
): Host {
  const trial: Host = {
    ...host,
    idle: copyVector(host.idle),
    allocated: copyVector(host.allocated),
    sharedMillis: [...host.sharedMillis],
    gpus: host.gpus.map((gpu) => ({ ...gpu })),
    processes: [...host.processes],
  };
  const copyOf = (proc: TrackedProcess): TrackedProcess =>
    (trial.processes[trial.processes.indexOf(proc)] = processWith(proc, {}));
  for (const { need, devices, sharedDevice, claim, container } of victims) {
    if (claim === undefined) releaseOn(trial, need, { devices, sharedDevice }, true);
    else if (--trial.gpus[sharedDevice]!.cells === 0)
      releaseOn(trial, SHARED_GPU, { devices: 1 << sharedDevice, sharedDevice: -1 }, true);
    const known = processIn(trial, container);
    if (known === undefined) continue;
    const proc = Object.assign(copyOf(known), {
      claim: undefined,
      canPark: true,
      canRestart: false,
    });
    if (!hasCuda(proc)) continue;
    for (const each of displaced(state, trial, proc) ?? []) endProcess(copyOf(each), 'ended');
    proc.state = 'parked';
  }
  if (!updatesHeld || !mayHold(trial)) return trial;
  setHeldDevices(trial, assignHeldGpus(state, trial, copyOf));
  return trial;
}
