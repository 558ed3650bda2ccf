import {
  maxPinKeepLevel,
  unsavedStateText,
} from '../../../protocol/log/reasons-to-keep-process.ts';
import type { LiveHost } from '../hosts/host-registry.ts';
import {
  chooseEmergencyEvictions,
  chooseEvictions,
  choosePageOuts,
  type EvictionCandidate,
  type HostMemoryState,
  MIN_IDLE_BEFORE_EVICTION_MS,
  type ParkingCandidate,
} from '../hosts/memory-eviction.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { LifecycleView } from '../kernels/lifecycle/context.ts';
import type { LifecycleEvent } from '../kernels/lifecycle/events.ts';
import {
  cannotHibernate,
  hasVariablesOnlyInProcess,
} from '../kernels/lifecycle/hibernation-checks.ts';
import {
  hibernatesOnMemoryPressure,
  STANDBYS_ONLY_KEEP_LEVEL,
} from '../kernels/lifecycle/hibernation-decision.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';

/** How long after a process has ended its host's heartbeats may still show its memory as used. */
const SETTLE_MS = 3_000;
/**
 * The `keepLevel` of kernels that cannot hibernate. They are candidates only to detect that a pin
 * withholds memory which the host needs.
 */
const PINNED = Number.MAX_SAFE_INTEGER;
/** A process that stays unused is paged out no more often than this, whatever the outcome was. */
const PAGE_OUT_AGAIN_MS = 600_000;
/** A smaller process, or a smaller rest of one, is not worth paging out. */
const MIN_PAGE_OUT_MB = 32;

interface Processes extends EvictionCandidate {
  readonly kernel: LiveKernel;
  readonly host: string;
  readonly replica: ReplicaRecord;
}

/** The memory that one or more hosts draw on, and the kernels' processes in it. */
interface Pool extends HostMemoryState {
  availableMb: number;
  swapFreeMb?: number;
  /** Absent if spare memory does not limit parking, and for a user's limit. */
  readonly mayPark?: ParkingCandidate[];
  /** `mayPark`, while a cell needs parking. */
  readonly toPark?: ParkingCandidate[];
  candidates: Processes[];
  /** The idle processes that cannot end without a loss. */
  readonly staying: Processes[];
  /** Whether a cell or a job runs in it. Without one, nothing is about to take the last memory. */
  isGrowing?: boolean;
}

interface Moment {
  readonly view: LifecycleView;
  readonly dateMs: number;
  readonly now: number;
}

/**
 * Returns events that ask idle kernels to free memory on hosts that are short of it, and events
 * that cancel requests which are no longer needed. Each call chooses the kernels again, so one that
 * has since run a cell or become unable to hibernate is replaced by another.
 */
export function memoryPressureEvents(
  kernels: readonly LiveKernel[],
  hosts: readonly LiveHost[],
  moment: Moment,
): [LiveKernel, LifecycleEvent][] {
  const events: [LiveKernel, LifecycleEvent][] = [];
  const chosen = new Map<LiveKernel, Processes>();
  for (const pool of poolsOf(kernels, hosts, moment)) {
    for (const { kernel, replica, mb } of takePageOuts(pool))
      events.push([kernel, { kind: 'swap-needed', replica, mb }]);
    const ending = chooseEvictions(
      pool,
      pool.candidates.filter(({ keepLevel }) => keepLevel <= 0),
    );
    const lossy = pool.candidates.filter(({ keepLevel }) => keepLevel > 0 && keepLevel !== PINNED);
    if (pool.isGrowing) ending.push(...chooseEmergencyEvictions(pool, lossy, ending));
    for (const each of ending)
      if (each.keepLevel >= (chosen.get(each.kernel)?.keepLevel ?? STANDBYS_ONLY_KEEP_LEVEL))
        chosen.set(each.kernel, each);
    for (const { kernel, host, keepLevel } of chooseEvictions(pool, pool.candidates))
      if (keepLevel > 0 && !ending.some((each) => each.kernel === kernel))
        events.push([kernel, { kind: 'memory-withheld', host }]);
  }
  for (const kernel of kernels) {
    const { relief } = kernel.life;
    // Standbys stay ended until the kernel is used, or they would cause the next shortage.
    const spared = relief &&
      kernel.servingReplica() && { ...relief, keepLevel: STANDBYS_ONLY_KEEP_LEVEL };
    const next = chosen.get(kernel) ?? spared;
    if (next !== undefined && next.keepLevel !== relief?.keepLevel)
      events.push([kernel, { kind: 'memory-needed', host: next.host, keepLevel: next.keepLevel }]);
  }
  return events;
}

/** Chooses the processes that go to swap, and counts their memory as available. */
function takePageOuts(pool: Pool): Processes[] {
  const lossless = pool.candidates.filter(({ keepLevel }) => keepLevel <= 0);
  let swapMb = pool.swapFreeMb ?? 0;
  const fitting = pool.staying
    .filter(({ replica }) => !lossless.some((each) => each.replica === replica))
    .sort((a, b) => b.idleMs - a.idleMs)
    .flatMap((each) => {
      const mb = Math.min(each.mb, swapMb);
      if (mb < MIN_PAGE_OUT_MB) return [];
      swapMb -= mb;
      return { ...each, mb };
    });
  if (fitting.length === 0) return [];
  const chosen = choosePageOuts(pool, pool.mayPark ?? [], lossless, fitting);
  for (const { replica, mb } of chosen) {
    pool.availableMb += mb;
    pool.candidates = pool.candidates.filter((each) => each.replica !== replica);
  }
  return chosen;
}

function poolsOf(kernels: readonly LiveKernel[], hosts: readonly LiveHost[], moment: Moment) {
  const pools = new Map<string, Pool>();
  const poolOf = new Map<string, Pool>();
  const { parking, parkedMb } = moment.view.core.config;
  const parksInSpareMemory = Boolean(parking) && parkedMb < 0;
  const isParkingAwaited = parksInSpareMemory && awaitsParking(kernels, moment);
  // Agents on one machine report the same memory, which must be freed only once.
  const measured = hosts.filter(({ id, memory }) => memory && moment.view.isHeard(id));
  for (const { id, memory } of measured.sort((a, b) => b.memory!.at - a.memory!.at)) {
    const mayPark: ParkingCandidate[] = [];
    const pool = pools.get(memory!.pool) ?? {
      ...memory!,
      ...(parksInSpareMemory && { mayPark }),
      ...(isParkingAwaited && { toPark: mayPark }),
      candidates: [],
      staying: [],
    };
    pools.set(memory!.pool, pool);
    poolOf.set(id, pool);
    // A user's limit is a pool too: the user's idle kernels make room for the busy ones.
    for (const { user, memoryMb, limits } of memory!.users ?? []) {
      const totalMb = limits.memoryMb;
      const availableMb = Math.max(0, totalMb - memoryMb);
      if (totalMb > 0)
        pools.set(`${id} ${user}`, { totalMb, availableMb, candidates: [], staying: [] });
    }
  }
  for (const kernel of kernels)
    for (const replica of kernel.members.values()) {
      const ofUser = pools.get(`${replica.host} ${kernel.meta.userId}`);
      for (const pool of [poolOf.get(replica.host), ofUser])
        if (pool !== undefined) addProcess(pool, kernel, replica, moment);
    }
  return [...pools.values()];
}

/** Whether a cell waits for GPUs, or has just run out of GPU memory and is likely to be repeated. */
function awaitsParking(
  kernels: readonly LiveKernel[],
  { view: { core }, dateMs }: Moment,
): boolean {
  return core.queue.size > 0 || kernels.some((each) => hasJustFailed(each, dateMs));
}

function hasJustFailed({ cellQueue: line, activity }: LiveKernel, dateMs: number): boolean {
  return line.lacksGpuMemory && dateMs - activity.lastActivityMs < MIN_IDLE_BEFORE_EVICTION_MS;
}

function addProcess(pool: Pool, kernel: LiveKernel, replica: ReplicaRecord, moment: Moment): void {
  const { host, position, rest, ready, pageOut } = replica;
  const { now, dateMs, view } = moment;
  pool.isGrowing ||= kernel.running?.executor === replica.member;
  if (rest.isCold && (rest.endingSince !== undefined || now - (rest.endedAt ?? 0) < SETTLE_MS))
    pool.availableMb += rest.freesMb ?? 0;
  const pagedAgoMs = now - (pageOut?.endedAt ?? now);
  const isPaging = pageOut !== undefined && pagedAgoMs < SETTLE_MS;
  if (isPaging) pool.availableMb += pageOut.mb;
  if (isPaging && pool.swapFreeMb !== undefined) pool.swapFreeMb -= pageOut.mb;
  const kept = position?.kept;
  // A process that can be parked is stuck only for lack of host memory.
  const isOnlyWay = kept?.state === 'stuck' && !kernel.isNeeded;
  if (kept?.canPark && kept.state !== 'parked' && !hasJustFailed(kernel, dateMs))
    pool.mayPark?.push({ mb: kept.keptMb, isOnlyWay });
  const mb = position?.memoryMb;
  if (mb === undefined || !ready || kernel.isRetained || isPaging) return;

  const isFront = replica === kernel.servingReplica();
  const isPending = kernel.isUnverified && kernel.report.verification === 'pending';
  const hasStandby = [...kernel.members.values()].some((each) => each !== replica && each.ready);
  // A verification that is already running is included in the host's reported memory use.
  const awaitsRoom = isFront && isPending && !hasStandby && !position!.isVerifying;
  const verifyMb = position!.verifyMb ?? mb;
  const cannotVerify = awaitsRoom && verifyMb > pool.availableMb;
  const idleMs = dateMs - kernel.activity.lastActivityMs;
  const process = { kernel, host, replica, mb, idleMs };

  const mustStay =
    kernel.unsavedStateText !== '' || hasVariablesOnlyInProcess(kernel) || cannotVerify;
  const wasPaged =
    pageOut?.usedMs === kernel.activity.lastActivityMs && pagedAgoMs < PAGE_OUT_AGAIN_MS;
  if (isFront && mustStay && !wasPaged && !kernel.isNeeded && !position!.isVerifying)
    pool.staying.push({ ...process, keepLevel: PINNED });
  if (cannotHibernate(kernel) || !hibernatesOnMemoryPressure(view, host)) return;

  // Verification needs either the standbys, or room for a second process.
  if (isPending && (!isFront || cannotVerify)) return;
  const isBeingVerified =
    isPending && (kernel.life.relief?.keepLevel ?? STANDBYS_ONLY_KEEP_LEVEL) >= 0;
  const hasRefused = now < kernel.life.sleepAgainAt && !isBeingVerified;
  const isMoving = (view.core.sessions[kernel.session]?.migrations.length ?? 0) > 0;
  if (kernel.isNeeded || hasRefused || isMoving) return;
  const report = kernel.currentReport;
  const ownLevel = unsavedStateText(report) === '' ? maxPinKeepLevel(report) : PINNED;
  pool.candidates.push({ ...process, keepLevel: isFront ? ownLevel : STANDBYS_ONLY_KEEP_LEVEL });
}
