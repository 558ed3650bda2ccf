import { parkedBudgetMb } from '../gpus/parking-budget.ts';
import { policyEvictionOrder } from '../gpus/policy-gpu-views.ts';
import { copyProcessWith, recordProcessEnded } from '../gpus/process-tracking.ts';
import { assignHeldGpus, mayHoldStuckGpus } from '../gpus/stuck-gpus.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, processInContainer, type TrackedProcess } from '../state/gpu.ts';
import { type Host, releaseOn, setHeldDevices } from '../state/host.ts';
import { SHARED_GPU_RESOURCES } from '../state/resource-ledger.ts';
import { copyVector } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import { parkedProcessesToEnd } from './eviction-methods.ts';
import type { HandoverHostView } from './handover.ts';

/** The host as `planHandover` needs it. */
export function hostViewForHandover(
  state: SchedulerState,
  host: Host,
  processes: readonly TrackedProcess[] = host.processes,
): HandoverHostView<TrackedProcess> {
  const { gpus } = host;
  const { parkedMoves } = state.config;
  return {
    gpus,
    processes,
    parkedBudgetMb: parkedBudgetMb(state, host),
    parkedMoves,
    order: policyEvictionOrder(state),
  };
}

/** The parked processes that must end to make room for `proc` in host memory; see `parkedProcessesToEnd`. */
export function hostParkedProcessesToEnd(
  state: SchedulerState,
  host: Host,
  proc: TrackedProcess,
): TrackedProcess[] | undefined {
  const parked = host.processes.filter((each) => each.state === 'parked' && each !== proc);
  return parkedProcessesToEnd(proc, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}

/**
 * A copy of the host as it would be once the running cells `victims` are suspended. It shares the
 * records of the processes that this does not change. `updatesHeld` also does the work of
 * `bookStuckGpus`, since parked victims may leave other processes no way out.
 */
export function hostWithoutVictims(
  state: SchedulerState,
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
    (trial.processes[trial.processes.indexOf(proc)] = copyProcessWith(proc, {}));
  for (const { need, devices, sharedDevice, claim, container } of victims) {
    if (claim === undefined) releaseOn(trial, need, { devices, sharedDevice }, true);
    else if (--trial.gpus[sharedDevice]!.cells === 0)
      releaseOn(
        trial,
        SHARED_GPU_RESOURCES,
        { devices: 1 << sharedDevice, sharedDevice: -1 },
        true,
      );
    const known = processInContainer(trial, container);
    if (known === undefined) continue;
    const proc = Object.assign(copyOf(known), {
      claim: undefined,
      canPark: true,
      canRestart: false,
    });
    if (!hasCudaStarted(proc)) continue;
    for (const each of hostParkedProcessesToEnd(state, trial, proc) ?? [])
      recordProcessEnded(copyOf(each), 'ended');
    proc.state = 'parked';
  }
  if (!updatesHeld || !mayHoldStuckGpus(trial)) return trial;
  setHeldDevices(trial, assignHeldGpus(state, trial, copyOf));
  return trial;
}
