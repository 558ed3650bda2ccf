import {
  maxPinKeepLevel,
  unsavedStateText,
} from '../../../protocol/log/reasons-to-keep-process.ts';
import type { LiveHost } from '../hosts/host-registry.ts';
import {
  chooseEmergencyEvictions,
  chooseEvictions,
  type EvictionCandidate,
  type HostMemoryState,
  MIN_IDLE_BEFORE_EVICTION_MS,
  type ParkingCandidate,
} from '../hosts/memory-eviction.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { LifecycleView } from '../kernels/lifecycle/context.ts';
import type { LifecycleEvent } from '../kernels/lifecycle/events.ts';
import { cannotHibernate } from '../kernels/lifecycle/hibernation-checks.ts';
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

interface Processes extends EvictionCandidate {
  readonly kernel: LiveKernel;
  readonly host: string;
}

/** The memory that one or more hosts draw on, and the kernels' processes in it. */
interface Pool extends HostMemoryState {
  availableMb: number;
  /** Absent while no cell needs parking, and for a user's limit, which parking does not use. */
  readonly toPark?: ParkingCandidate[];
  readonly candidates: Processes[];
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

function poolsOf(kernels: readonly LiveKernel[], hosts: readonly LiveHost[], moment: Moment) {
  const pools = new Map<string, Pool>();
  const poolOf = new Map<string, Pool>();
  const isParkingAwaited = awaitsParking(kernels, moment);
  // Agents on one machine report the same memory, which must be freed only once.
  const measured = hosts.filter(
    ({ id, memory }) =>
      memory && moment.view.isHeard(id) && hibernatesOnMemoryPressure(moment.view, id),
  );
  for (const { id, memory } of measured.sort((a, b) => b.memory!.at - a.memory!.at)) {
    const pool = pools.get(memory!.pool) ?? {
      ...memory!,
      ...(isParkingAwaited && { toPark: [] }),
      candidates: [],
    };
    pools.set(memory!.pool, pool);
    poolOf.set(id, pool);
    // A user's limit is a pool too: the user's idle kernels make room for the busy ones.
    for (const { user, memoryMb, limits } of memory!.users ?? []) {
      const totalMb = limits.memoryMb;
      const availableMb = Math.max(0, totalMb - memoryMb);
      if (totalMb > 0) pools.set(`${id} ${user}`, { totalMb, availableMb, candidates: [] });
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

/**
 * Whether a cell waits for GPUs, or has just run out of GPU memory and is likely to be repeated, on
 * a site whose parking is limited only by spare memory.
 */
function awaitsParking(
  kernels: readonly LiveKernel[],
  { view: { core }, dateMs }: Moment,
): boolean {
  if (!core.config.parking || core.config.parkedMb >= 0) return false;
  return core.queue.size > 0 || kernels.some((each) => hasJustFailed(each, dateMs));
}

function hasJustFailed({ cellQueue: line, activity }: LiveKernel, dateMs: number): boolean {
  return line.lacksGpuMemory && dateMs - activity.lastActivityMs < MIN_IDLE_BEFORE_EVICTION_MS;
}

function addProcess(pool: Pool, kernel: LiveKernel, replica: ReplicaRecord, moment: Moment): void {
  const { host, position, rest, ready } = replica;
  const { now, dateMs, view } = moment;
  pool.isGrowing ||= kernel.running?.executor === replica.member;
  if (rest.isCold && (rest.endingSince !== undefined || now - (rest.endedAt ?? 0) < SETTLE_MS))
    pool.availableMb += rest.freesMb ?? 0;
  const kept = position?.kept;
  // A process that can be parked is stuck only for lack of host memory.
  const isOnlyWay = kept?.state === 'stuck' && !kernel.isNeeded;
  if (kept?.canPark && kept.state !== 'parked' && !hasJustFailed(kernel, dateMs))
    pool.toPark?.push({ mb: kept.keptMb, isOnlyWay });
  const mb = position?.memoryMb;
  if (mb === undefined || !ready || kernel.isRetained || cannotHibernate(kernel)) return;

  const isFront = replica === kernel.servingReplica();
  const isPending = kernel.isUnverified && kernel.report.verification === 'pending';
  const hasStandby = [...kernel.members.values()].some((each) => each !== replica && each.ready);
  // A verification that is already running is included in the host's reported memory use.
  const awaitsRoom = isFront && isPending && !hasStandby && !position!.isVerifying;
  const verifyMb = position!.verifyMb ?? mb;

  // Verification needs either the standbys, or room for a second process.
  if (isPending && (!isFront || (awaitsRoom && verifyMb > pool.availableMb))) return;
  const isBeingVerified =
    isPending && (kernel.life.relief?.keepLevel ?? STANDBYS_ONLY_KEEP_LEVEL) >= 0;
  const hasRefused = now < kernel.life.sleepAgainAt && !isBeingVerified;
  const isMoving = (view.core.sessions[kernel.session]?.migrations.length ?? 0) > 0;
  if (kernel.isNeeded || hasRefused || isMoving) return;
  const ownLevel = unsavedStateText(kernel.report) === '' ? maxPinKeepLevel(kernel.report) : PINNED;
  const idleMs = dateMs - kernel.activity.lastActivityMs;
  pool.candidates.push({
    kernel,
    host,
    mb,
    idleMs,
    keepLevel: isFront ? ownLevel : STANDBYS_ONLY_KEEP_LEVEL,
  });
}
