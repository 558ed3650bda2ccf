import type { GpuPlan } from '../effects.ts';
import { type Execution, isUnderWay } from '../state/execution.ts';
import { countBits, devicesOf, type Host } from '../state/host.ts';
import { bitsOf, devicesIn, keeperOf, type TrackedKeeper } from '../state/keeper.ts';
import { holdDevices } from '../state/ledger.ts';
import { markCell, markHost } from '../state/marks.ts';
import type { Session } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { displacedBy, survey, wayOut } from './giving-way.ts';
import type { KeptGpus, ProcessFacts } from './kept.ts';

/**
 * The scheduler's model of the GPU memory that replicas keep, and of how a cell's start changes it.
 */

const NOBODY: readonly number[] = [];
const AS_IT_IS: GpuPlan = { start: 'kept', parked: NOBODY, restarted: NOBODY };

function parkedBudgetMb({ config }: State, host: Host): number {
  return config.parkedMb === -1 ? host.spec.memoryMb / 4 : config.parkedMb;
}

function displaced(state: State, host: Host, keeper: TrackedKeeper): TrackedKeeper[] | undefined {
  const parked = host.keepers.filter((each) => each.isParked && each !== keeper);
  return displacedBy(keeper, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}

/** The number of GPUs that a cell needs. A fraction of a GPU counts as one. */
export function gpusFor(gpuMillis: number): number {
  return Math.ceil(gpuMillis / 1000);
}

/** The process's GPU memory for tensors and caches, without its CUDA contexts. */
export function usedMbOf({ config }: State, { keptMb, cards }: TrackedKeeper): number {
  return Math.max(0, keptMb - cards.length * config.gpuContextMb);
}

/**
 * Whether the process already uses at least as many GPUs as the cell needs. A process cannot get
 * more GPUs once it has started CUDA.
 */
export function suits(
  keeper: TrackedKeeper | undefined,
  gpuMillis: number,
): keeper is TrackedKeeper {
  return keeper !== undefined && gpuMillis > 0 && keeper.cards.length >= gpusFor(gpuMillis);
}

/**
 * Bit set of the process's GPUs that a cell of this size needs, but that are unavailable now. The
 * caller must have checked with `suits` that the process has enough GPUs.
 */
export function takenGpus(host: Host, keeper: TrackedKeeper, gpuMillis: number): number {
  const usable = host.freeDevices | host.heldDevices;
  // A process whose GPU state is in host memory must be restored to all its former GPUs, even if
  // the cell asks for fewer.
  const needed = keeper.isParked ? keeper.devices : bitsOf(keeper.cards, gpusFor(gpuMillis));
  const used = gpuMillis < 1000 ? (host.sharedMillis[keeper.cards[0]!] ?? 0) : 0;
  const sharable = used > 0 && used + gpuMillis <= 1000 ? 1 << keeper.cards[0]! : 0;
  return needed & ~(usable | sharable);
}

/**
 * Whether the process's GPU state is in host memory, and may be restored to other GPUs of the host.
 */
export function isMovable({ config }: State, keeper: TrackedKeeper, gpuMillis: number): boolean {
  return config.parkedMoves && keeper.isParked && keeper.cards.length === gpusFor(gpuMillis);
}

/**
 * Chooses the devices for a cell in this container, as a bit set: those of its process, else empty
 * ones, else those whose processes have been idle longest. Returns 0 to let `allocateOn` choose.
 * Also releases the GPUs held for this process, so that the cell can lease them.
 */
export function chooseGpus(state: State, host: Host, container: number, gpuMillis: number) {
  if (!state.keepsGpus || gpuMillis === 0) return 0;
  const own = keeperOf(host, container);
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
    if (((own.isParked ? own.devices : gpus) & host.heldDevices) === 0) return gpus;
  }
  if (gpuMillis < 1000 && host.sharedMillis.some((used) => used > 0 && used + gpuMillis <= 1000))
    return 0;
  if (countBits(host.freeDevices) === count) return host.freeDevices;
  const { effort, turn } = survey(host.spec.gpuMillis / 1000, host.keepers, (keeper) => {
    if (keeper === own || !keeper.isKnown) return 'stays';
    return keeper.isBusy ? undefined : wayOut(keeper, displaced(state, host, keeper) !== undefined);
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
  for (const { isBusy, session } of host.keepers) {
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
  for (const { isParked, isBusy, canRestart, keptMb } of host.keepers)
    if (isParked && (isBusy || !canRestart)) roomMb -= keptMb;
  return roomMb;
}

/**
 * Records that a suspended cell's GPU state has moved to host memory. If that memory is short,
 * records the end of idle processes that also keep their GPU state there.
 */
export function parkSuspended(state: State, host: Host, execution: Execution, usedMb: number) {
  const keeper = keeperOf(host, execution.container);
  if (keeper === undefined) return;
  const { devices } = execution.turn!;
  if ((keeper.devices & devices) !== devices) setGpus(keeper, devicesIn(devices));
  noteProcess(state, host, keeper.container, { usedMb, canPark: true, canRestart: false });
  for (const each of displaced(state, host, keeper) ?? []) {
    endProcess(each);
    each.hasEnded = true;
    state.totals.restarts++;
  }
  keeper.isParked = true;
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
  return !host.keepers.some(
    ({ devices, isParked, isBusy, isStuck }) =>
      (devices & execution.devices) !== 0 && !isParked && (isBusy || isStuck),
  );
}

/**
 * Records that a cell starts on its GPUs. Returns which other kernels must leave those GPUs, and
 * whether the cell's kernel still has its data on them or must load it again.
 */
export function takeGpus(state: State, host: Host, execution: Execution): GpuPlan {
  const own = keeperOf(host, execution.container);
  const hasMore = own !== undefined && own.devices !== devicesOf(execution);
  const plan = enterRun(state, host, own, execution);
  // Recompute now which GPUs processes cannot give up, because the next cell may start in the same
  // pass. Parking has used host memory, so another process may no longer be parkable.
  if (hasMore || plan.parked !== NOBODY) {
    holdGpus(state, host);
    markHost(state, host.id);
  }
  return plan;
}

function enterRun(
  state: State,
  host: Host,
  known: TrackedKeeper | undefined,
  execution: Execution,
): GpuPlan {
  const { container, session, need } = execution;
  let own = known;
  const leased = devicesOf(execution);
  if (own !== undefined) own.isBusy = true;
  if (leased === 0) return AS_IT_IS;
  if (own === undefined) {
    own = newKeeper(container, session);
    own.isBusy = true;
    host.keepers.push(own);
  }
  const isHome = bitsOf(own.cards, gpusFor(need.gpuMillis)) === leased;
  const stays = isHome && (!own.isParked || (own.devices & ~leased & ~host.freeDevices) === 0);
  let start: GpuPlan['start'] = own.isParked ? 'restored' : 'kept';
  if (!own.isKnown) start = own.hasEnded ? 'reloaded' : 'new';
  else if (!stays && !isMovable(state, own, need.gpuMillis)) start = 'rebuilt';
  if (start === 'rebuilt') endProcess(own);
  if (!stays || start === 'new') setGpus(own, devicesIn(leased));
  own.hasEnded = false;
  own.usedAt = -1;
  own.turn = ++host.turns;
  // A cell that needs a fraction of a GPU displaces no process here. The host's agent checks
  // whether the cell's memory fits beside the others.
  const plan = need.gpuMillis < 1000 ? undefined : clearGpus(state, host, own);
  own.isParked = false;
  if (plan !== undefined) return { start, ...plan };
  return start === 'kept' ? AS_IT_IS : { start, parked: NOBODY, restarted: NOBODY };
}

/**
 * Records that the other processes on the GPUs of the process `own` move to host memory or end.
 * Returns their session ids, or undefined if no process is in the way.
 */
function clearGpus(state: State, host: Host, own: TrackedKeeper) {
  let inTheWay: TrackedKeeper[] | undefined;
  for (const other of host.keepers)
    if ((other.devices & own.devices) !== 0 && other !== own && other.isKnown && !other.isParked)
      (inTheWay ??= []).push(other);
  if (inTheWay === undefined) return undefined;
  const plan = { parked: [] as number[], restarted: [] as number[] };
  const firstGpu = ({ devices }: TrackedKeeper) => devicesIn(devices & own.devices)[0]!;
  for (const other of inTheWay.sort((a, b) => firstGpu(a) - firstGpu(b))) {
    if (other.savingAt !== undefined) other.savingAt = Math.min(other.savingAt, state.now);
    const ending = displaced(state, host, other);
    other.isParked = wayOut(other, ending !== undefined) === 'park';
    if (other.isParked) plan.parked.push(other.session);
    for (const each of other.isParked ? ending! : [other]) {
      endProcess(each);
      each.hasEnded = true;
      plan.restarted.push(each.session);
    }
  }
  return plan;
}

function newKeeper(container: number, session: number): TrackedKeeper {
  return {
    container,
    session,
    cards: NOBODY,
    devices: 0,
    isKnown: false,
    isParked: false,
    isStuck: false,
    isBusy: false,
    hasEnded: false,
    keptMb: 0,
    canPark: false,
    canRestart: true,
    turn: 0,
    held: 0,
    savingAt: -1,
    usedAt: -1,
    ranMs: 0,
  };
}

function setGpus(keeper: TrackedKeeper, gpus: readonly number[]): void {
  keeper.cards = gpus;
  keeper.devices = bitsOf(gpus);
}

export function endProcess(keeper: TrackedKeeper): void {
  keeper.keptMb = 0;
  setGpus(keeper, NOBODY);
  keeper.isKnown = false;
  keeper.isParked = false;
  keeper.isStuck = false;
  keeper.canRestart = true;
}

/** Records that CUDA has started in the process, on the GPUs that the scheduler assigned. */
export function noteProcess(state: State, host: Host, container: number, facts: ProcessFacts) {
  const keeper = keeperOf(host, container);
  if (keeper === undefined || keeper.devices === 0) return;
  keeper.isKnown = true;
  keeper.keptMb = facts.usedMb + keeper.cards.length * state.config.gpuContextMb;
  keeper.canPark = facts.canPark;
  keeper.canRestart = facts.canRestart;
}

/** Applies a host's report on a process's GPUs. `kept` is undefined if CUDA has not started. */
export function noteKept(state: State, container: number, kept: KeptGpus | undefined): void {
  if (agreesWithState(state, container, kept)) return;
  const { host: id, session } = state.containers.get(container)!;
  const host = state.hosts[id]!;
  let keeper = keeperOf(host, container);
  if (keeper === undefined) {
    keeper = newKeeper(container, session);
    const active = state.executions.slots[state.sessions[session]!.active];
    keeper.isBusy = active !== undefined && isUnderWay(active) && active.container === container;
    host.keepers.push(keeper);
  }
  markHost(state, id);
  if (kept === undefined) {
    endProcess(keeper);
    return;
  }
  setGpus(keeper, kept.cards);
  keeper.isKnown = true;
  keeper.isParked = kept.state === 'parked';
  keeper.isStuck = kept.state === 'stuck';
  keeper.keptMb = kept.keptMb;
  keeper.canPark = kept.canPark;
  keeper.canRestart = kept.canRestart;
  keeper.isBusy = isBusyAfter(state, keeper, kept);
}

/**
 * A cell without GPUs does not hold its process's GPUs once the host offers to park that process,
 * which it does by reporting parking as the only way out.
 */
function isBusyAfter(state: State, keeper: TrackedKeeper, kept: KeptGpus): boolean {
  const cell = state.executions.slots[state.sessions[keeper.session]!.active];
  const hasNoGpus =
    cell?.state === 'running' && cell.container === keeper.container && cell.need.gpuMillis === 0;
  return hasNoGpus ? !kept.canPark || kept.canRestart || kept.state === 'stuck' : keeper.isBusy;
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
  const keeper = keeperOf(host, container);
  if (kept === undefined) return keeper?.isKnown !== true;
  if (kept.cards.some((gpu) => !(gpu >= 0 && gpu * 1000 < host.spec.gpuMillis))) return true;
  return (
    keeper?.isKnown === true &&
    keeper.isParked === (kept.state === 'parked') &&
    keeper.isStuck === (kept.state === 'stuck') &&
    keeper.keptMb === kept.keptMb &&
    keeper.isBusy === isBusyAfter(state, keeper, kept) &&
    keeper.canPark === kept.canPark &&
    keeper.canRestart === kept.canRestart &&
    keeper.cards.length === kept.cards.length &&
    keeper.cards.every((gpu, at) => gpu === kept.cards[at])
  );
}

/** Removes the record of a process whose replica has gone, or which has died. */
export function forgetKeeper(state: State, host: Host, container: number): void {
  const keeper = keeperOf(host, container);
  if (keeper === undefined) return;
  host.keepers.splice(host.keepers.indexOf(keeper), 1);
  holdDevices(state, host, host.heldDevices & ~keeper.held);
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
  const keeper = host && keeperOf(host, replica!.container);
  if (keeper?.isKnown !== true) return;
  endProcess(keeper);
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
  for (const keeper of host.keepers)
    if (keeper.isParked && !keeper.canRestart) pinnedMb += keeper.keptMb;
  for (const keeper of host.keepers) {
    keeper.held = 0;
    if (!keeper.isKnown || keeper.isParked) continue;
    let isStuck = keeper.isStuck;
    if (!isStuck && !keeper.canRestart) {
      const fits = pinnedMb + keeper.keptMb <= parkedBudgetMb(state, host);
      isStuck = wayOut(keeper, fits) === undefined;
      if (!isStuck) pinnedMb += keeper.keptMb;
    }
    if (!isStuck && !keeper.isBusy) continue;
    keeper.held = keeper.devices & usable;
    held |= keeper.held;
    if (keeper.isBusy) continue;
    for (const gpu of devicesIn(keeper.devices & ~usable & ~host.excludedDevices))
      if ((host.sharedMillis[gpu] ?? 0) === 0) misbooked++;
    // Retry this process's waiting cell explicitly. The cell can use the GPUs booked for its
    // process, but the queue looks only at idle GPUs and would skip it.
    const active = state.executions.slots[state.sessions[keeper.session]!.active];
    if (active?.state === 'gpu-wait') markCell(state, active.slot);
  }
  // If the scheduler gave a cell a GPU that an immovable process occupies, the host's agent used
  // another GPU instead. Book one more GPU for each such case, to keep the idle count right.
  if (misbooked > 0) held |= bitsOf(devicesIn(usable & ~held), misbooked);
  holdDevices(state, host, held);
}

function mayHold({ keepers, freeDevices }: Host): boolean {
  for (let at = 0; at < keepers.length; at++) {
    const { isStuck, canRestart, isBusy, devices } = keepers[at]!;
    if (isStuck || !canRestart || (isBusy && (devices & freeDevices) !== 0)) return true;
  }
  return false;
}

/** The number of the host's GPUs that other sessions' idle processes occupy and cannot free. */
export function stuckGpus(host: Host, session: number): number {
  let held = 0;
  for (const keeper of host.keepers)
    if (keeper.session !== session && !keeper.isBusy) held |= keeper.held;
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
    const keeper = host === -1 ? undefined : keeperOf(state.hosts[host]!, container);
    if (keeper && (keeper.isStuck || !(keeper.isBusy && hasNoGpus))) held += countBits(keeper.held);
  }
  return held;
}
