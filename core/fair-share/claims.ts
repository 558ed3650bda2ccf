import { canBeginMove } from '../cells/serve.ts';
import { gpusToResume, suspend } from '../cells/suspension.ts';
import { occupies } from '../gpus/handover.ts';
import { awaitedGpus, isMovable, sharesGpu, suits } from '../gpus/keeping.ts';
import { awaitsOwnGpu } from '../gpus/own-gpu.ts';
import { couldHold } from '../hosts/admission.ts';
import { endExecutionReservations, reserveForExecution } from '../hosts/reservations.ts';
import { exceedsLimit } from '../hosts/subscription.ts';
import { placesOfCell } from '../sharing/places.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn } from '../state/gpu.ts';
import {
  type Allocations,
  countBits,
  devicesAreFree,
  devicesServe,
  type Host,
  releaseOn,
} from '../state/host.ts';
import { markHost } from '../state/marks.ts';
import { copyVector, fitsIn } from '../state/resources.ts';
import { isBeingMoved, isUsable } from '../state/session.ts';
import { URGENCY } from '../state/share.ts';
import { fact, type State } from '../state/state.ts';
import { haveSameUser, isJobInLine } from './jobs.ts';
import { standingOf } from './ranks.ts';
import { claimSharedGpu, type GpuClaims, reserveGpus } from './shared-claims.ts';
import {
  bySacrifice,
  type Consent,
  givesWayAtOnce,
  mostMbOf,
  servedMs,
  verdictFor,
} from './victims.ts';

/**
 * Preemption under fair sharing. Waiting cells claim hosts in queue order. A claim reserves its
 * host, so that no other cell takes the GPUs freed there, and suspends the cells in the way. Claims
 * are recomputed on every pass, so none goes stale.
 */

/**
 * Maximum number of waiting cells that may preempt others in one pass. Bounds the work per event.
 */
const MOST_CLAIMANTS = 64;

/**
 * A host, and possibly specific GPUs, on which a waiting cell could run once others are suspended.
 */
interface Place {
  readonly host: Host;
  /** the specific GPUs that the cell needs, as a bit set; 0 for any */
  readonly cards: number;
  /**
   * the cost of starting the cell on this host: 0 for none, 1 if the kernel's state must be loaded,
   * 2 if a replica must migrate there first
   */
  readonly effort: 0 | 1 | 2;
}

interface Claim extends Place {
  readonly victims: readonly Execution[];
  /** true if all running cells in `victims` may be suspended now, without further waiting */
  readonly isDue: boolean;
}

/**
 * Suspends running cells for waiting cells that have precedence under fair sharing, and reserves
 * the affected hosts for those waiting cells.
 */
export function makeWay(state: State): void {
  if (state.queue.size + state.reservedGpus === 0 || !state.config.deviceIds) return;
  if (state.policy.commit !== 'execution') return;
  const waiting = state.queue.inOrder();
  const claimants = new Map<Host, Execution>();
  for (const execution of waiting)
    for (const id of execution.reserved)
      if (state.runs!.on(id).some((each) => each.state === 'suspending' && holdsGpus(each)))
        claimants.set(state.hosts[id]!, execution);
  const served = new Set(claimants.values());
  const gpuClaims: GpuClaims = new Map();
  for (const [{ gpus }, execution] of claimants)
    for (const gpu of gpus) if (gpu.reservedFor === execution.id) gpuClaims.set(gpu, execution);
  // Hosts on which an earlier cell has claimed a shared GPU are closed to claims of whole GPUs.
  const taken = new Set(claimants.keys());
  // Reserved GPUs stand idle, so only one cell at a time may wait for others' time slices to end.
  let mayAwait = true;
  for (const execution of waiting.slice(0, MOST_CLAIMANTS)) {
    if (served.has(execution) || execution.isOverQuota) continue;
    const places = sharesGpu(state, execution) ? placesOfCell(state, execution) : [];
    if (places.length > 0) {
      const open = places.filter(({ host }) => !claimants.has(host));
      const consent = hasWaitedTooLong(state, execution) ? 'later' : 'now';
      const host = claimSharedGpu(state, execution, open, gpuClaims, consent);
      if (host !== undefined) taken.add(host);
      continue;
    }
    const least = mayAwait && hasWaitedTooLong(state, execution) ? 'later' : 'now';
    const claim =
      execution.state === 'suspended'
        ? claimToResume(state, execution, taken, least)
        : bestClaim(state, execution, taken, least);
    if (claim === undefined) continue;
    const { host, victims, isDue } = claim;
    if (victims.length === 0 && host.reservedFor === -1) continue;
    // A reservation keeps freed GPUs idle until a cell has enough of them. A cell that needs one
    // particular GPU gains nothing from that, and would block the host's other GPUs.
    if (
      !isDue &&
      victims.length === 1 &&
      countBits(claim.cards) === 1 &&
      victims[0]!.need.gpuMillis >= 1000 &&
      victims[0]!.claim === undefined
    )
      continue;
    // Only a job that is first among its user's waiting work may reserve a host in advance.
    // Otherwise the reservation would let the job overtake that work.
    if (!isDue && isJobInLine(execution))
      if (waiting.find((each) => haveSameUser(state, each, execution)) !== execution) continue;
    if (!isDue) mayAwait = false;
    claimants.set(host, execution);
    taken.add(host);
    for (const victim of victims)
      if (victim.claim !== undefined) gpuClaims.set(host.gpus[victim.sharedDevice]!, execution);
    for (const victim of isDue ? victims : [])
      if (victim.state === 'running') suspend(state, victim, mostMbOf(state, victim, execution));
  }
  reserve(state, waiting, claimants);
  reserveGpus(state, gpuClaims);
}

function hasWaitedTooLong({ now, config }: State, { turn, waitingSince }: Execution): boolean {
  return turn!.urgency <= URGENCY.starved || now - waitingSince >= config.timeSliceMs;
}

function reserve(state: State, waiting: readonly Execution[], claimants: Map<Host, Execution>) {
  for (const execution of waiting)
    if (execution.reserved.some((id) => claimants.get(state.hosts[id]!) !== execution))
      endExecutionReservations(state, execution);
  for (const [host, execution] of claimants) {
    if (host.reservedFor === execution.id) continue;
    reserveForExecution(state, host, execution);
    markHost(state, host.id);
    fact(state, 'keep', host.id, execution.session, execution.cell, execution.need.gpuMillis, '');
  }
}

function holdsGpus({ state, need }: Execution): boolean {
  return state !== 'suspended' && need.gpuMillis > 0;
}

function isOpen({ state, isSuspect }: Host): boolean {
  return state === 'up' && !isSuspect;
}

/**
 * The places where the cell's kernel has a replica, and whether one may migrate to another host.
 */
function ownPlaces(state: State, execution: Execution): { places: Place[]; mayMigrate: boolean } {
  const session = state.sessions[execution.session]!;
  const { gpuMillis } = execution.need;
  if (!isUsable(session)) return { places: [], mayMigrate: false };
  const places: Place[] = [];
  for (const [index, { host: id, container, state: at }] of session.replicas.entries()) {
    const hasYielded = (execution.yielded & (1 << index)) !== 0;
    if (at !== 'ready' || hasYielded || isBeingMoved(session, index)) continue;
    const host = state.hosts[id]!;
    const proc = processIn(host, container);
    const isLast = index === session.lastReplica;
    const isBound = suits(proc, gpuMillis) && hasCuda(proc) && !isMovable(state, proc, gpuMillis);
    const home: Place = { host, cards: isBound ? proc.devices : 0, effort: isLast ? 0 : 1 };
    const isPinned = session.pinned || (isBound && !proc.canRestart);
    if (isLast && isOpen(host) && (isPinned || awaitsOwnGpu(state, session, execution)))
      return { places: [home], mayMigrate: false };
    places.push(home);
    if (isBound && proc.canRestart) places.push({ host, cards: 0, effort: 1 });
  }
  const isWhole = session.replicas.every(({ state: at }) => at !== 'recovering');
  const canMove =
    state.config.schedulerRevision >= 3
      ? canBeginMove(state, session)
      : session.migrations.length === 0;
  const mayMigrate = state.policy.migrates === true && canMove && isWhole;
  return { places, mayMigrate };
}

/** The claim of a suspended cell, which can resume only on the GPUs that it had. */
function claimToResume(
  state: State,
  claimant: Execution,
  taken: ReadonlySet<Host>,
  least: Consent,
): Claim | undefined {
  const host = state.hosts[claimant.ranOn]!;
  if (!isOpen(host) || taken.has(host)) return undefined;
  return claimOn(state, claimant, { host, cards: gpusToResume(state, claimant), effort: 0 }, least);
}

/** The cheapest claim on a host that is not `taken`, for a cell that is not suspended. */
function bestClaim(
  state: State,
  claimant: Execution,
  taken: ReadonlySet<Host>,
  least: Consent,
): Claim | undefined {
  let best: { claim: Claim; cost: number[] } | undefined;
  const couldWin = (host: Host, effort: Place['effort']): boolean =>
    !(best?.claim.isDue && leastHarmAt(state, claimant, host, effort) > best.cost[HARM]!) &&
    isOpen(host) &&
    !taken.has(host);
  const consider = (place: Place): void => {
    const claim = claimOn(state, claimant, place, best?.claim.isDue ? 'now' : least);
    if (claim === undefined) return;
    const cost = costOf(state, claim);
    const at = cost.findIndex((each, index) => each !== best?.cost[index]);
    if (best === undefined || cost[at]! < best.cost[at]!) best = { claim, cost };
  };
  const { places, mayMigrate } = ownPlaces(state, claimant);
  for (const place of places) if (couldWin(place.host, place.effort)) consider(place);
  if (!mayMigrate) return best?.claim;
  const session = state.sessions[claimant.session]!;
  for (const id of state.up) {
    const host = state.hosts[id]!;
    if (couldWin(host, 2) && couldHold(state, host, session) && !exceedsLimit(state, host, session))
      consider({ host, cards: 0, effort: 2 });
  }
  return best?.claim;
}

/**
 * A cheap lower bound on the harm (see `harmOf`) to the cells that would be suspended on this host:
 * one of them must go, and together they must free the GPUs that the claimant lacks. It lets
 * `bestClaim` skip most hosts without working out which cells to suspend.
 */
function leastHarmAt(state: State, { need }: Execution, host: Host, effort: number): number {
  const lacking = need.gpuMillis - host.idle.gpuMillis - 1000 * countBits(host.heldDevices);
  if (lacking <= 0) return 0;
  let least = Number.POSITIVE_INFINITY;
  for (const each of state.runs!.on(host.id)) {
    if (!holdsGpus(each)) continue;
    const harm = givesWayAtOnce(each) ? 0 : harmOf(state, each);
    least = Math.min(least, Math.max(harm, (harm * lacking) / each.need.gpuMillis));
  }
  return least * (1 + effort / 2);
}

/** Index, in the array that `costOf` returns, of the estimated time loss of the suspended cells. */
const HARM = 3;

/**
 * The cost of making room for a waiting cell on one host, as a list that is compared
 * lexicographically. Lower is better.
 */
function costOf(state: State, claim: Claim): number[] {
  const { host, victims, isDue, effort } = claim;
  const ordinary = victims.filter((each) => !givesWayAtOnce(each));
  const gpuMillis = ordinary.reduce((sum, { need }) => sum + need.gpuMillis, 0);
  const standing = ordinary.reduce(
    (least, each) => Math.min(least, standingOf(state, each)),
    1e300,
  );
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

/**
 * Finds a minimal set of running cells to suspend so that the waiting cell `claimant` fits on the
 * host, preferring cells of the heaviest users. Undefined if no allowed set frees enough.
 */
function claimOn(
  state: State,
  claimant: Execution,
  place: Place,
  least: Consent,
): Claim | undefined {
  const runs = state.runs!.on(place.host.id);
  // The usual case for a suspended cell: the cell that has one of its GPUs may keep it.
  for (const each of runs) {
    if ((each.devices & place.cards) === 0 || !holdsGpus(each)) continue;
    if (verdictFor(state, each, claimant, least) === 'never') return undefined;
  }
  const willing: Execution[] = [];
  const due: Execution[] = [];
  for (const each of runs) {
    if (!holdsGpus(each)) continue;
    const verdict = verdictFor(state, each, claimant, least);
    if (verdict !== 'never') willing.push(each);
    if (verdict === 'now') due.push(each);
  }
  const fits = (victims: readonly Execution[]) => fitsWithout(claimant, place, victims);
  const isDue = fits(due);
  if (!isDue && (willing.length === due.length || !fits(willing))) return undefined;
  let victims = (isDue ? due : willing).sort((a, b) => bySacrifice(state, a, b));
  for (const spared of victims.toReversed()) {
    const others = victims.filter((each) => each !== spared);
    if (fits(others)) victims = others;
  }
  return { host: place.host, cards: place.cards, effort: place.effort, victims, isDue };
}

/**
 * Whether the waiting cell `claimant` would fit on the host if the running cells in `victims`
 * released their resources. Does not change the host.
 */
function fitsWithout(claimant: Execution, { host, cards }: Place, victims: readonly Execution[]) {
  const { need, session } = claimant;
  const held = 1000 * countBits(host.heldDevices);
  const most = victims.reduce(
    (sum, each) => sum + (each.claim ? 1000 : each.need.gpuMillis),
    host.idle.gpuMillis + held,
  );
  if (most < need.gpuMillis) return false;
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
  if (!fitsIn(need, left.idle)) return false;
  return cards === 0
    ? devicesServe(left, need.gpuMillis)
    : devicesAreFree(left, need.gpuMillis, cards);
}

/** Whether another session's process would still hold the GPU after all cells on it had left. */
function hasImmovable({ processes }: Host, gpu: number, session: number): boolean {
  return processes.some((each) => {
    if (each.session === session || each.claim !== undefined || !occupies(each, gpu)) return false;
    return each.isBusy || each.state === 'stuck' || !(each.canPark || each.canRestart);
  });
}
