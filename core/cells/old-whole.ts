import { standingOf } from '../fair-share/ranks.ts';
import {
  type Consent,
  givesWayAtOnce,
  holdsGpus,
  servedMs,
  verdictFor,
} from '../fair-share/time-slices.ts';
import { occupies } from '../gpus/booking.ts';
import { awaitedGpus, gpusToResume, isMovable, suits } from '../gpus/choice.ts';
import { awaitsOwnGpu } from '../gpus/own-gpu.ts';
import { parkedBudgetMb } from '../gpus/parking.ts';
import { stuckProcesses } from '../gpus/stuck.ts';
import { couldHold } from '../hosts/admission.ts';
import { exceedsLimit } from '../hosts/subscription.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn } from '../state/gpu.ts';
import { ANY_GPU, allowedGpus, hasAllowedGpus } from '../state/gpu-types.ts';
import {
  type Allocations,
  countBits,
  devicesAreFree,
  devicesOf,
  devicesServe,
  type Host,
  releaseOn,
} from '../state/host.ts';
import { copyVector, fitsIn } from '../state/resources.ts';
import { isBeingMoved, isUsable } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { fewestVictims, type Preemption, processesWithout, type Victims } from './old-victims.ts';
import { canBeginMove } from './serve.ts';

/** Finds the cheapest preemption for a cell that needs whole GPUs. */

/**
 * A host, and possibly specific GPUs, on which a waiting cell could run once others are suspended.
 */
interface Target {
  readonly host: Host;
  /** the specific GPUs that the cell needs, as a bit set; 0 for any */
  readonly gpus: number;
  /**
   * the cost of starting the cell on this host: 0 for none, 1 if the kernel's state must be loaded,
   * 2 if a replica must migrate there first
   */
  readonly effort: 0 | 1 | 2;
}

type Option = Target & Victims;

/** The cheapest preemption on a host that is not `taken`. */
export function preemptionForWholeGpus(
  state: State,
  claimant: Execution,
  taken: ReadonlySet<Host>,
  min: Consent,
): Preemption | undefined {
  const best = (claimant.state === 'suspended' ? optionToResume : bestOption)(
    state,
    claimant,
    taken,
    min,
  );
  if (best === undefined) return undefined;
  const { host, gpus: gpuIds, victims, isDue } = best;
  if (victims.length === 0 && !hasReservation(state, host)) return undefined;
  // A reservation keeps freed GPUs idle until a cell has enough of them. A cell that needs one
  // particular GPU gains nothing from that.
  const awaitsOneCell = !isDue && victims.length === 1 && countBits(gpuIds) === 1;
  if (awaitsOneCell && victims[0]!.need.gpuMillis >= 1000 && victims[0]!.claim === undefined)
    return undefined;
  const needed = gpuIds || leftWithout(claimant, host, victims).freeDevices;
  const gpus = victims.reduce((bits, each) => bits | devicesOf(each), needed);
  return { host, gpus, victims, isDue };
}

function hasReservation({ sharesGpus }: State, { gpus, reservedFor }: Host): boolean {
  return sharesGpus ? gpus.some((gpu) => gpu.reservedFor !== -1) : reservedFor !== -1;
}

function isOpen({ state, isSuspect }: Host): boolean {
  return state === 'up' && !isSuspect;
}

/**
 * The targets where the cell's kernel has a replica, and whether one may migrate to another host.
 */
function ownTargets(
  state: State,
  execution: Execution,
): { targets: Target[]; mayMigrate: boolean } {
  const session = state.sessions[execution.session]!;
  const { gpuMillis } = execution.need;
  if (!isUsable(session)) return { targets: [], mayMigrate: false };
  const targets: Target[] = [];
  for (const [index, { host: id, container, state: at }] of session.replicas.entries()) {
    const hasYielded = (execution.yielded & (1 << index)) !== 0;
    if (at !== 'ready' || hasYielded || isBeingMoved(session, index)) continue;
    const host = state.hosts[id]!;
    const proc = processIn(host, container);
    const isLast = index === session.lastReplica;
    const isBound = suits(proc, gpuMillis) && hasCuda(proc) && !isMovable(state, proc, gpuMillis);
    const home: Target = { host, gpus: isBound ? proc.devices : 0, effort: isLast ? 0 : 1 };
    const isPinned = session.pinned || (isBound && !proc.canRestart);
    if (isLast && isOpen(host) && (isPinned || awaitsOwnGpu(state, session, execution)))
      return { targets: [home], mayMigrate: false };
    targets.push(home);
    if (isBound && proc.canRestart) targets.push({ host, gpus: 0, effort: 1 });
  }
  const isWhole = session.replicas.every(({ state: at }) => at !== 'recovering');
  const canMove = canBeginMove(state, session);
  const mayMigrate = state.policy.migrates === true && canMove && isWhole;
  return { targets, mayMigrate };
}

/** The option of a suspended cell, which can resume only on the GPUs that it had. */
function optionToResume(
  state: State,
  claimant: Execution,
  taken: ReadonlySet<Host>,
  min: Consent,
): Option | undefined {
  const host = state.hosts[claimant.ranOn]!;
  if (!isOpen(host) || taken.has(host)) return undefined;
  return optionAt(state, claimant, { host, gpus: gpusToResume(state, claimant), effort: 0 }, min);
}

/** The cheapest option on a host that is not `taken`, for a cell that is not suspended. */
function bestOption(
  state: State,
  claimant: Execution,
  taken: ReadonlySet<Host>,
  min: Consent,
): Option | undefined {
  let best: { option: Option; cost: number[] } | undefined;
  const couldWin = (host: Host, effort: Target['effort']): boolean =>
    !(best?.option.isDue && minHarmAt(state, claimant, host, effort) > best.cost[HARM]!) &&
    isOpen(host) &&
    !taken.has(host);
  const consider = (target: Target): void => {
    const option = optionAt(state, claimant, target, best?.option.isDue ? 'now' : min);
    if (option === undefined) return;
    const cost = costOf(state, option);
    const at = cost.findIndex((each, index) => each !== best?.cost[index]);
    if (best === undefined || cost[at]! < best.cost[at]!) best = { option, cost };
  };
  const { targets, mayMigrate } = ownTargets(state, claimant);
  for (const target of targets) if (couldWin(target.host, target.effort)) consider(target);
  if (!mayMigrate) return best?.option;
  const session = state.sessions[claimant.session]!;
  for (const id of state.up) {
    const host = state.hosts[id]!;
    if (couldWin(host, 2) && couldHold(state, host, session) && !exceedsLimit(state, host, session))
      consider({ host, gpus: 0, effort: 2 });
  }
  return best?.option;
}

/**
 * A cheap lower bound on the harm (see `harmOf`) to the cells that would be suspended on this host:
 * one of them must go, and together they must free the GPUs that the claimant lacks. It lets
 * `bestOption` skip most hosts without working out which cells to suspend.
 */
function minHarmAt(state: State, { need }: Execution, host: Host, effort: number): number {
  const lacking = need.gpuMillis - host.idle.gpuMillis - 1000 * countBits(host.heldDevices);
  if (lacking <= 0) return 0;
  let min = Number.POSITIVE_INFINITY;
  for (const each of state.runs!.on(host.id)) {
    if (!holdsGpus(each)) continue;
    const harm = givesWayAtOnce(each) ? 0 : harmOf(state, each);
    min = Math.min(min, Math.max(harm, (harm * lacking) / each.need.gpuMillis));
  }
  return min * (1 + effort / 2);
}

/** Index, in the array that `costOf` returns, of the estimated time loss of the suspended cells. */
const HARM = 3;

/**
 * The cost of making room for a waiting cell on one host, as a list that is compared
 * lexicographically. Lower is better.
 */
function costOf(state: State, option: Option): number[] {
  const { host, victims, isDue, effort } = option;
  const ordinary = victims.filter((each) => !givesWayAtOnce(each));
  const gpuMillis = ordinary.reduce((sum, { need }) => sum + need.gpuMillis, 0);
  const standing = ordinary.reduce((min, each) => Math.min(min, standingOf(state, each)), 1e300);
  const harm = ordinary.reduce((sum, each) => sum + harmOf(state, each), 0);
  const isCrowded = awaitedGpus(state, host) !== 0;
  return [
    Number(!isDue),
    Number(victims.length > 0),
    Number(ordinary.length > 0),
    harm * (1 + effort / 2) * (isCrowded ? 2 : 1),
    effort,
    gpuMillis,
    Number(isCrowded),
    -standing,
  ];
}

/**
 * Scores the time that a running cell would lose by being suspended: about log2 of the minutes that
 * it has run. The cell would alternate with the waiting cell until either ends, and the longer a
 * cell has run, the longer it is likely to go on.
 */
function harmOf(state: State, victim: Execution): number {
  return 31 - Math.clz32(2 + servedMs(state, victim) / 60_000);
}

function optionAt(
  state: State,
  claimant: Execution,
  target: Target,
  min: Consent,
): Option | undefined {
  const allowed =
    claimant.state === 'suspended' ? ANY_GPU : allowedGpus(state, target.host, claimant);
  if (allowed === 0 || (target.gpus & ~allowed) !== 0) return undefined;
  const runs = state.runs!.on(target.host.id);
  // The usual case for a suspended cell: the cell that has one of its GPUs may keep it.
  for (const each of runs) {
    if ((each.devices & target.gpus) === 0 || !holdsGpus(each)) continue;
    if (verdictFor(state, each, claimant, min) === 'never') return undefined;
  }
  const found = fewestVictims(
    state,
    claimant,
    runs,
    min,
    (victims) =>
      fitsWithout(claimant, target, victims) &&
      (allowed === ANY_GPU ||
        hasAllowedGpus(
          state,
          target.host,
          claimant,
          leftWithout(claimant, target.host, victims).freeDevices,
        )),
  );
  if (found === undefined) return undefined;
  const { host, gpus, effort } = target;
  const { victims, isDue } = found;
  if (isDue && !fitsWithout(claimant, target, victims, stuckAfter(state, claimant, host, victims)))
    return undefined;
  return { host, gpus, effort, victims, isDue };
}

/** The GPUs that other processes could not leave once the victims fill host memory, as a bit set. */
function stuckAfter(
  state: State,
  claimant: Execution,
  host: Host,
  victims: readonly Execution[],
): number {
  return stuckProcesses(processesWithout(state, host, victims), parkedBudgetMb(state, host))
    .filter(({ session }) => session !== claimant.session)
    .reduce((bits, { devices }) => bits | devices, 0);
}

/**
 * Whether the waiting cell `claimant` would fit on the host if the running cells in `victims`
 * released their resources. Does not change the host.
 */
function fitsWithout(
  claimant: Execution,
  { host, gpus }: Target,
  victims: readonly Execution[],
  stuckGpus = 0,
) {
  const { need } = claimant;
  const held = 1000 * countBits(host.heldDevices);
  const max = victims.reduce(
    (sum, each) => sum + (each.claim ? 1000 : each.need.gpuMillis),
    host.idle.gpuMillis + held,
  );
  if (max < need.gpuMillis) return false;
  const left = leftWithout(claimant, host, victims);
  left.freeDevices &= ~stuckGpus;
  if (!fitsIn(need, left.idle)) return false;
  return gpus === 0
    ? devicesServe(left, need.gpuMillis)
    : devicesAreFree(left, need.gpuMillis, gpus);
}

/** What the claimant could have of the host once the victims are suspended. */
function leftWithout(
  { session }: Execution,
  host: Host,
  victims: readonly Execution[],
): Allocations {
  const left: Allocations = {
    id: host.id,
    freeDevices: host.freeDevices,
    excludedDevices: host.excludedDevices,
    idle: copyVector(host.idle),
    allocated: copyVector(host.allocated),
    sharedMillis: [...host.sharedMillis],
  };
  for (const { need: theirs, devices, sharedDevice, claim } of victims)
    if (claim === undefined) releaseOn(left, theirs, { devices, sharedDevice }, true);
  for (const [gpu, { cells }] of host.gpus.entries()) {
    const leaving = victims.filter(({ sharedDevice }) => sharedDevice === gpu);
    if (cells === 0 || leaving.length < cells || hasImmovable(host, gpu, session)) continue;
    left.idle.gpuMillis += 1000;
    left.freeDevices |= 1 << gpu;
  }
  for (const proc of host.processes) {
    if (proc.held === 0) continue;
    if (proc.session !== session && !victims.some((each) => each.session === proc.session))
      continue;
    left.idle.gpuMillis += 1000 * countBits(proc.held & ~left.freeDevices);
    left.freeDevices |= proc.held;
  }
  return left;
}

/** Whether another session's process would still hold the GPU after all cells on it had left. */
function hasImmovable({ processes }: Host, gpu: number, session: number): boolean {
  return processes.some((each) => {
    if (each.session === session || each.claim !== undefined || !occupies(each, gpu)) return false;
    return each.isBusy || each.state === 'stuck' || !(each.canPark || each.canRestart);
  });
}
