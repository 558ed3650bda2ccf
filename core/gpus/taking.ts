import type { GpuPlan } from '../effects.ts';
import type { Execution } from '../state/execution.ts';
import { bitsOf, devicesIn, hasCuda, processIn, type TrackedProcess } from '../state/gpu.ts';
import { devicesOf, type Host } from '../state/host.ts';
import { markHost, markSharedGpus } from '../state/marks.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { bookingOf } from './booking.ts';
import { gpusFor } from './choice.ts';
import { type GpuHost, type Handover, occupies, planHandover, type Step } from './handover.ts';
import { parkedBudgetMb } from './parking.ts';
import { endProcess, newProcess, setGpus } from './processes.ts';
import { demandByPeak } from './revision3.ts';
import { holdGpus } from './stuck.ts';
import { orderOf } from './views.ts';

// Plans which processes must leave the GPUs of a cell that starts or resumes, and updates the
// scheduler's records as if they had already left.

const AS_IT_IS: GpuPlan = { start: 'kept', steps: [] };

/**
 * Records that a cell starts on its GPUs. Returns which other kernels must leave those GPUs, and
 * whether the cell's kernel still has its data on them or must load it again.
 */
export function takeGpus(state: State, host: Host, execution: Execution): GpuPlan {
  const own = processIn(host, execution.container);
  const hasMore = own !== undefined && own.devices !== devicesOf(execution);
  const plan = enterRun(state, host, own, execution);
  if (state.sharesGpus) {
    markSharedGpus(state, host.id);
    state.crowds.delete(host);
  }
  // Recompute now which GPUs processes cannot give up, because the next cell may start in the same
  // pass. Parking has used host memory, so another process may no longer be parkable.
  if (hasMore || plan.steps.some(({ of }) => of !== execution.session)) {
    holdGpus(state, host);
    markHost(state, host.id);
  }
  return plan;
}

function enterRun(
  state: State,
  host: Host,
  known: TrackedProcess | undefined,
  execution: Execution,
): GpuPlan {
  const { container, session, need } = execution;
  let own = known;
  const leased = devicesOf(execution);
  if (own !== undefined) own.isBusy = true;
  if (leased === 0) return AS_IT_IS;
  if (own === undefined) {
    own = newProcess(container, session);
    own.isBusy = true;
    host.processes.push(own);
  }
  const isHome = bitsOf(own.cards, gpusFor(need.gpuMillis)) === leased;
  const stays =
    isHome && (own.state !== 'parked' || (own.devices & ~leased & ~host.freeDevices) === 0);
  const gpus = devicesIn(stays && hasCuda(own) ? own.devices : leased);
  const view = gpuHostOf(state, host);
  const { claim } = execution;
  if (claim !== undefined && view.order !== undefined) {
    const neighbours = host.processes.filter((each) => each !== own && occupies(each, gpus[0]!));
    execution.givingWay = neighbours.sort(view.order).map((each) => each.session);
  }
  // Plain sharing evicts no process. For a fixed fraction of a GPU, only the host's agent checks
  // whether the cell's memory fits beside the other processes.
  const isUnchecked = claim ? state.config.gpuSharing === 'plain' : need.gpuMillis < 1000;
  const handover = planHandover(isUnchecked ? { ...view, processes: [] } : view, own, gpus, claim);
  const plan = assumeHandover(state, host, own, gpus, handover);
  own.claim = claim;
  if (claim !== undefined && state.lendsMemory) {
    own.claim = bookingOf(claim, 0, own.keptMb);
    own.claimedAt = state.now;
  }
  return claim === undefined ? plan : { start: plan.start, steps: plan.steps, claim };
}

/** The host as `planHandover` needs it. */
export function gpuHostOf(
  state: State,
  host: Host,
  processes: readonly TrackedProcess[] = host.processes,
): GpuHost<TrackedProcess> {
  const { gpus } = host;
  const { parkedMoves } = state.config;
  const demandOf = state.lendsMemory ? undefined : demandByPeak;
  return {
    gpus,
    processes,
    parkedBudgetMb: parkedBudgetMb(state, host),
    parkedMoves,
    demandOf,
    order: orderOf(state),
  };
}

/** Changes the records of the host's processes as the handover will change the processes. */
function assumeHandover(
  state: State,
  host: Host,
  own: TrackedProcess,
  gpus: readonly number[],
  { steps, blockers }: Handover<TrackedProcess>,
): GpuPlan {
  own.usedAt = -1;
  own.turn = ++host.turns;
  if (steps.length + blockers.length === 0) return AS_IT_IS;
  const start = startOf(own, steps);
  // The cell has its lease, so a blocker's record is outdated. The host's next report renews it.
  const outdated = blockers.filter(({ claim }) => claim === undefined);
  const all = [...outdated.map((of) => ({ kind: 'end' as const, of })), ...steps];
  for (const { kind, of } of all) {
    if (kind === 'trim') assumeTrimmed(state, of);
    else if (kind === 'park') of.state = 'parked';
    else if (kind === 'end') endProcess(of, 'ended');
    else if (kind === 'restore') of.state = 'resident';
    else if (kind === 'load') of.state = 'unbound';
    else if (of !== own && of.savingAt !== undefined)
      of.savingAt = Math.min(of.savingAt, state.now);
  }
  if (own.devices !== bitsOf(gpus)) setGpus(own, gpus);
  return { start, steps: all.map(({ kind, of }) => ({ kind, of: of.session })) };
}

function assumeTrimmed({ sessions }: State, proc: TrackedProcess): void {
  const use = gpuUseOf(sessions[proc.session]!);
  use.neededMb = Math.max(use.neededMb ?? 0, proc.keptMb);
  proc.keptMb -= proc.cacheMb!;
  proc.cacheMb = undefined;
}

function startOf(own: TrackedProcess, steps: readonly Step<TrackedProcess>[]): GpuPlan['start'] {
  if (!hasCuda(own)) return own.state === 'ended' ? 'reloaded' : 'new';
  if (steps.some(({ kind }) => kind === 'load')) return 'rebuilt';
  return own.state === 'parked' ? 'restored' : 'kept';
}
