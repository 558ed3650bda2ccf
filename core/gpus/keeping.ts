import type { GpuPlan } from '../effects.ts';
import { type Execution, isUnderWay } from '../state/execution.ts';
import {
  bitsOf,
  devicesIn,
  hasCuda,
  isOnGpu,
  processIn,
  type TrackedProcess,
} from '../state/gpu.ts';
import { countBits, devicesOf, type Host } from '../state/host.ts';
import { holdDevices } from '../state/ledger.ts';
import { markCell, markHost, markSharedGpus } from '../state/marks.ts';
import type { Session } from '../state/session.ts';
import { chargeProcess } from '../state/share.ts';
import type { State } from '../state/state.ts';
import { displacedBy, survey, wayOut } from './giving-way.ts';
import { type GpuHost, type Handover, planHandover, type Step } from './handover.ts';
import { type KeptGpus, type ProcessFacts, peakMbOf } from './kept.ts';

/**
 * The scheduler's model of the GPU memory that replicas keep, and of how a cell's start changes it.
 */

const NOBODY: readonly number[] = [];
const AS_IT_IS: GpuPlan = { start: 'kept', steps: [] };

/** The fraction of host memory for parked processes, unless `parkedMb` or the host sets a size. */
export const PARKED_SHARE = { wholeGpus: 0.25, sharedGpus: 0.75 };

function parkedBudgetMb({ config, sharesGpus }: State, { spec, parkableMb }: Host): number {
  if (config.parkedMb !== -1) return config.parkedMb;
  return parkableMb ?? spec.memoryMb * PARKED_SHARE[sharesGpus ? 'sharedGpus' : 'wholeGpus'];
}

/** Whether the cell is to share a GPU. A process that is bound to several never does. */
export function sharesGpu(state: State, { mayShare, need, session }: Execution): boolean {
  if (!mayShare || need.gpuMillis === 0 || need.gpuMillis > 1000) return false;
  return state.sessions[session]!.replicas.every(({ host, container }) => {
    const proc = host === -1 ? undefined : processIn(state.hosts[host]!, container);
    return !hasCuda(proc) || proc!.cards.length === 1;
  });
}

function displaced(state: State, host: Host, proc: TrackedProcess): TrackedProcess[] | undefined {
  const parked = host.processes.filter((each) => each.state === 'parked' && each !== proc);
  return displacedBy(proc, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}

/** The number of GPUs that a cell needs. A fraction of a GPU counts as one. */
export function gpusFor(gpuMillis: number): number {
  return Math.ceil(gpuMillis / 1000);
}

/** The process's GPU memory for tensors and caches, without its CUDA contexts. */
export function usedMbOf({ config }: State, { keptMb, cards }: TrackedProcess): number {
  return Math.max(0, keptMb - cards.length * config.gpuContextMb);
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
export function chooseGpus(state: State, host: Host, container: number, gpuMillis: number) {
  if (!state.keepsGpus || gpuMillis === 0) return 0;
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
    if (((own.state === 'parked' ? own.devices : gpus) & host.heldDevices) === 0) return gpus;
  }
  if (gpuMillis < 1000 && host.sharedMillis.some((used) => used > 0 && used + gpuMillis <= 1000))
    return 0;
  if (countBits(host.freeDevices) === count) return host.freeDevices;
  const { effort, turn } = survey(host.spec.gpuMillis / 1000, host.processes, (proc) => {
    if (proc === own || !hasCuda(proc)) return 'stays';
    return proc.isBusy ? undefined : wayOut(proc, displaced(state, host, proc) !== undefined);
  });
  const free = devicesIn(host.freeDevices);
  const awaited = state.isFairShare ? awaitedGpus(state, host) : 0;
  const isAwaited = (gpu: number): number => (awaited >>> gpu) & 1;
  free.sort(
    (a, b) =>
      isAwaited(a) - isAwaited(b) || effort[a]! - effort[b]! || turn[a]! - turn[b]! || a - b,
  );
  return bitsOf(free, count);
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
 * Host memory left for the GPU state of a cell that is to be suspended. The memory of idle
 * processes that can be restarted counts as free, because those processes can be ended.
 */
export function roomToSuspendMb(state: State, host: Host): number {
  let roomMb = parkedBudgetMb(state, host);
  for (const { state: at, isBusy, canRestart, keptMb } of host.processes)
    if (at === 'parked' && (isBusy || !canRestart)) roomMb -= keptMb;
  return roomMb;
}

/**
 * Records that a suspended cell's GPU state has moved to host memory. If that memory is short,
 * records the end of idle processes that also keep their GPU state there.
 */
export function parkSuspended(state: State, host: Host, execution: Execution, usedMb: number) {
  const proc = processIn(host, execution.container);
  if (proc === undefined) return;
  const { devices } = execution.turn!;
  if ((proc.devices & devices) !== devices) setGpus(proc, devicesIn(devices));
  noteProcess(state, host, proc.container, { usedMb, canPark: true, canRestart: false });
  for (const each of displaced(state, host, proc) ?? []) {
    endProcess(each, 'ended');
    state.totals.restarts++;
  }
  proc.state = 'parked';
  state.totals.parkings++;
}

/**
 * Chooses a cell's GPUs again, because they were allocated before its replica migrated. Returns
 * false if a busy or stuck process occupies the chosen GPUs.
 */
export function chooseAgain(state: State, host: Host, execution: Execution): boolean {
  if (!state.keepsGpus || execution.devices === 0) return true;
  host.freeDevices |= execution.devices;
  execution.devices = chooseGpus(state, host, execution.container, execution.need.gpuMillis);
  host.freeDevices &= ~execution.devices;
  markHost(state, host.id);
  return !host.processes.some(
    ({ devices, state: at, isBusy }) =>
      (devices & execution.devices) !== 0 && at !== 'parked' && (isBusy || at === 'stuck'),
  );
}

/**
 * Records that a cell starts on its GPUs. Returns which other kernels must leave those GPUs, and
 * whether the cell's kernel still has its data on them or must load it again.
 */
export function takeGpus(state: State, host: Host, execution: Execution): GpuPlan {
  const own = processIn(host, execution.container);
  const hasMore = own !== undefined && own.devices !== devicesOf(execution);
  const plan = enterRun(state, host, own, execution);
  if (state.sharesGpus) markSharedGpus(state, host.id);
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
  const cards = devicesIn(stays && hasCuda(own) ? own.devices : leased);
  const view = gpuHostOf(state, host);
  const { claim } = execution;
  // Plain sharing evicts no process. For a fixed fraction of a GPU, only the host's agent checks
  // whether the cell's memory fits beside the other processes.
  const isUnchecked = claim ? state.config.gpuSharing === 'plain' : need.gpuMillis < 1000;
  const handover = planHandover(isUnchecked ? { ...view, processes: [] } : view, own, cards, claim);
  const plan = assumeHandover(state, host, own, cards, handover);
  own.claim = claim;
  return claim === undefined ? plan : { start: plan.start, steps: plan.steps, claim };
}

/** The host as `planHandover` needs it. */
export function gpuHostOf(state: State, host: Host): GpuHost<TrackedProcess> {
  const { gpus, processes } = host;
  const { parkedMoves } = state.config;
  return { gpus, processes, parkedBudgetMb: parkedBudgetMb(state, host), parkedMoves };
}

/** Changes the records of the host's processes as the handover will change the processes. */
function assumeHandover(
  state: State,
  host: Host,
  own: TrackedProcess,
  cards: readonly number[],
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
    if (kind === 'park') of.state = 'parked';
    else if (kind === 'end') endProcess(of, 'ended');
    else if (kind === 'restore') of.state = 'resident';
    else if (kind === 'load') of.state = 'unbound';
    else if (of !== own && of.savingAt !== undefined)
      of.savingAt = Math.min(of.savingAt, state.now);
  }
  if (own.devices !== bitsOf(cards)) setGpus(own, cards);
  return { start, steps: all.map(({ kind, of }) => ({ kind, of: of.session })) };
}

function startOf(own: TrackedProcess, steps: readonly Step<TrackedProcess>[]): GpuPlan['start'] {
  if (!hasCuda(own)) return own.state === 'ended' ? 'reloaded' : 'new';
  if (steps.some(({ kind }) => kind === 'load')) return 'rebuilt';
  return own.state === 'parked' ? 'restored' : 'kept';
}

export function newProcess(container: number, session: number): TrackedProcess {
  return {
    container,
    session,
    cards: NOBODY,
    devices: 0,
    state: 'unbound',
    isBusy: false,
    claim: undefined,
    keptMb: 0,
    canPark: false,
    canRestart: true,
    turn: 0,
    held: 0,
    savingAt: -1,
    usedAt: -1,
    ranMs: 0,
    isWorking: undefined,
    charged: 0,
    askedToLeaveAt: -1,
  };
}

function setGpus(proc: TrackedProcess, gpus: readonly number[]): void {
  proc.cards = gpus;
  proc.devices = bitsOf(gpus);
}

export function endProcess(proc: TrackedProcess, next: 'unbound' | 'ended' = 'unbound'): void {
  proc.keptMb = 0;
  setGpus(proc, NOBODY);
  if (proc.state !== 'ended') proc.state = next;
  proc.canRestart = true;
}

/** Records that CUDA has started in the process, on the GPUs that the scheduler assigned. */
export function noteProcess(state: State, host: Host, container: number, facts: ProcessFacts) {
  const proc = processIn(host, container);
  if (proc === undefined || proc.devices === 0) return;
  if (!hasCuda(proc)) proc.state = 'resident';
  proc.keptMb = facts.usedMb + proc.cards.length * state.config.gpuContextMb;
  proc.canPark = facts.canPark;
  proc.canRestart = facts.canRestart;
}

/** Applies a host's report on a process's GPUs. `kept` is undefined if CUDA has not started. */
export function noteKept(state: State, container: number, kept: KeptGpus | undefined): void {
  if (agreesWithState(state, container, kept)) return;
  const { host: id, session } = state.containers.get(container)!;
  const host = state.hosts[id]!;
  let proc = processIn(host, container);
  if (proc === undefined) {
    proc = newProcess(container, session);
    const active = state.executions.slots[state.sessions[session]!.active];
    proc.isBusy = active !== undefined && isUnderWay(active) && active.container === container;
    host.processes.push(proc);
  }
  markHost(state, id);
  if (kept === undefined) {
    endProcess(proc);
    return;
  }
  setGpus(proc, kept.cards);
  proc.state = kept.state;
  proc.keptMb = kept.keptMb;
  proc.canPark = kept.canPark;
  proc.canRestart = kept.canRestart;
  proc.isBusy = isBusyAfter(state, proc, kept);
}

/**
 * A cell without GPUs does not hold its process's GPUs once the host offers to park that process,
 * which it does by reporting parking as the only way out.
 */
function isBusyAfter(state: State, proc: TrackedProcess, kept: KeptGpus): boolean {
  const cell = state.executions.slots[state.sessions[proc.session]!.active];
  const hasNoGpus =
    cell?.state === 'running' && cell.container === proc.container && cell.need.gpuMillis === 0;
  return hasNoGpus ? !kept.canPark || kept.canRestart || kept.state === 'stuck' : proc.isBusy;
}

/**
 * Whether a host's report on a process's GPUs (`kept`) would leave the scheduler's record
 * unchanged. Also true for a report that names GPUs the host lacks, so that such a report is
 * ignored.
 */
export function agreesWithState(state: State, container: number, kept: KeptGpus | undefined) {
  const known = state.containers.get(container);
  if (!state.keepsGpus || known?.role !== 'replica') return true;
  const host = state.hosts[known.host]!;
  const proc = processIn(host, container);
  if (kept === undefined) return !hasCuda(proc);
  if (kept.cards.some((gpu) => !(gpu >= 0 && gpu * 1000 < host.spec.gpuMillis))) return true;
  const peakMb = state.sessions[known.session]!.gpuUse?.peakMb;
  if (state.sharesGpus && (peakMb !== peakMbOf(kept) || proc?.isWorking !== kept.isWorking))
    return false;
  return (
    proc?.state === kept.state &&
    proc.keptMb === kept.keptMb &&
    proc.isBusy === isBusyAfter(state, proc, kept) &&
    proc.canPark === kept.canPark &&
    proc.canRestart === kept.canRestart &&
    proc.cards.length === kept.cards.length &&
    proc.cards.every((gpu, at) => gpu === kept.cards[at])
  );
}

/** Removes the record of a process whose replica has gone, or which has died. */
export function forgetProcess(state: State, host: Host, container: number): void {
  const proc = processIn(host, container);
  if (proc === undefined) return;
  chargeProcess(state, state.sessions[proc.session]!, proc, 0);
  host.processes.splice(host.processes.indexOf(proc), 1);
  holdDevices(state, host, host.heldDevices & ~proc.held);
  markHost(state, host.id);
}

/**
 * Records that the process of the replica that ran the previous cell has ended. The host's agent
 * restarts that process once another replica has run a cell, because its GPU memory is then
 * outdated.
 */
export function restartLastExecutor(state: State, { replicas, lastReplica }: Session): void {
  const replica = replicas[lastReplica];
  const host = state.hosts[replica?.host ?? -1];
  const proc = host && processIn(host, replica!.container);
  if (proc === undefined || !hasCuda(proc)) return;
  endProcess(proc);
  markHost(state, host!.id);
}

/**
 * Books as allocated the GPUs that processes cannot give up: those of a process that can be neither
 * parked nor restarted, and those that a process uses beyond its running cell's lease.
 */
export function holdGpus(state: State, host: Host): void {
  if (host.heldDevices === 0 && !mayHold(host)) return;
  const usable = host.freeDevices | host.heldDevices;
  let held = 0;
  let misbooked = 0;
  // Sum the host memory needed to park the processes that cannot be restarted. They get that memory
  // before other processes, but may not all fit.
  let pinnedMb = 0;
  for (const proc of host.processes)
    if (proc.state === 'parked' && !proc.canRestart) pinnedMb += proc.keptMb;
  for (const proc of host.processes) {
    proc.held = 0;
    if (!isOnGpu(proc)) continue;
    let isStuck = proc.state === 'stuck';
    if (!isStuck && !proc.canRestart) {
      const fits = pinnedMb + proc.keptMb <= parkedBudgetMb(state, host);
      isStuck = wayOut(proc, fits) === undefined;
      if (!isStuck) pinnedMb += proc.keptMb;
    }
    if (!isStuck && !proc.isBusy) continue;
    proc.held = proc.devices & usable;
    held |= proc.held;
    if (proc.isBusy) continue;
    for (const gpu of devicesIn(proc.devices & ~usable & ~host.excludedDevices))
      if ((host.sharedMillis[gpu] ?? 0) === 0 && !host.gpus[gpu]?.cells) misbooked++;
    // Retry this process's waiting cell explicitly. The cell can use the GPUs booked for its
    // process, but the queue looks only at idle GPUs and would skip it.
    const active = state.executions.slots[state.sessions[proc.session]!.active];
    if (active?.state === 'gpu-wait') markCell(state, active.slot);
  }
  // If the scheduler gave a cell a GPU that an immovable process occupies, the host's agent used
  // another GPU instead. Book one more GPU for each such case, to keep the idle count right.
  if (misbooked > 0) held |= bitsOf(devicesIn(usable & ~held), misbooked);
  holdDevices(state, host, held);
}

function mayHold({ processes, freeDevices }: Host): boolean {
  for (let at = 0; at < processes.length; at++) {
    const { state, canRestart, isBusy, devices } = processes[at]!;
    if (state === 'stuck' || !canRestart || (isBusy && (devices & freeDevices) !== 0)) return true;
  }
  return false;
}

/** The number of the host's GPUs that other sessions' idle processes occupy and cannot free. */
export function stuckGpus(host: Host, session: number): number {
  let held = 0;
  for (const proc of host.processes)
    if (proc.session !== session && !proc.isBusy) held |= proc.held;
  return countBits(held);
}

/**
 * The number of GPUs that the session's processes occupy and cannot free, besides those allocated
 * to a running cell. During a cell without GPUs, only a process that is reported stuck counts.
 */
export function heldGpus(state: State, session: Session): number {
  const hasNoGpus = state.executions.slots[session.active]?.need.gpuMillis === 0;
  let held = 0;
  for (const { host, container } of session.replicas) {
    const proc = host === -1 ? undefined : processIn(state.hosts[host]!, container);
    if (proc && (proc.state === 'stuck' || !(proc.isBusy && hasNoGpus)))
      held += countBits(proc.held);
  }
  return held;
}
