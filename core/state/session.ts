import type { DelayReason } from '../delay-reasons.ts';
import type { DeviceLease } from './host.ts';
import type { ResourceVector } from './resources.ts';

export type ReplicaState = 'missing' | 'starting' | 'joining' | 'recovering' | 'ready';

/**
 * One copy of a kernel. Its lease is used only by policies that allocate GPUs at placement. A
 * `missing` replica has no container and waits for a host. A `recovering` replica votes in the Raft
 * log, but its process is down.
 */
export interface KernelReplicaSlot extends DeviceLease {
  container: number;
  host: number;
  state: ReplicaState;
}

/** A replica that is being moved: `container` on `host` takes the place of replica `replica`. */
export interface Migration {
  replica: number;
  container: number;
  host: number;
  /** slot of the execution that waits for the migration; -1 if none does, as in a drain */
  execution: number;
}

/** A host that failed to start a container of the session, and has started none since. */
export interface AvoidedHost {
  readonly host: number;
  failures: number;
  until: number;
}

/** What only plain sharing remembers of a notebook. */
interface PeakRecord {
  /** the highest memory of its process on one GPU, with the CUDA context; 0 if unknown */
  peakMb: number;
  /** `peakMb` when the latest cell started */
  earlierPeakMb: number;
  /** the number of further cells for which the user looks for room, because one ran out of memory */
  roomyRuns: number;
}

/** What the scheduler has observed of a notebook's cells on shared GPUs. */
export interface ObservedGpuUse extends PeakRecord {
  /** see `neededMbOf`; it outlives the process, and is absent or 0 if unknown */
  neededMb?: number | undefined;
  /**
   * The memory that was too little for a cell beside stuck notebooks. It is kept until a later cell
   * starts in a process that has used the GPU, so it outlasts a restart.
   */
  failedMb?: number | undefined;
  /** see `IdleGpuState`; absent until a host has measured it */
  load?: number | undefined;
  lastRunMs: number;
  /** the run time of the shorter of its last two cells */
  usualRunMs: number;
}

/** A user's notebook and its kernel. Plain data. */
export interface Session {
  readonly id: number;
  state: 'open' | 'closing' | 'closed';
  need: Readonly<ResourceVector>;
  gpuType: string;
  partition: string | undefined;
  /** id of the session's user; -1 if the user is not known */
  user: number;
  /**
   * GPUs, in thousandths, that the session's latest cell asked for; before the first cell, the GPUs
   * that the session asked for
   */
  lastGpuMillis: number;
  openedAt: number;
  /**
   * `idle`: the kernel has no replicas, because it was stopped or the policy keeps none. `placed`:
   * its replicas are on hosts or wait for hosts.
   */
  kernel: 'idle' | 'placed';
  replicas: KernelReplicaSlot[];
  /** number of replicas that the kernel should have while it is placed */
  replicaCount: number;
  migrations: Migration[];
  /** index in `executions.slots` of the kernel's current cell, running or waiting; -1 for none */
  active: number;
  /** slots of the executions queued behind `active`, oldest first */
  queue: number[];
  /**
   * index of the replica that ran the latest cell; -1 if none has, or after it was moved or stopped
   */
  lastReplica: number;
  /** id of the container that ran the latest cell; -1 before the first cell */
  lastContainer: number;
  executed: number;
  deviceLoaded: boolean;
  /** true if the kernel's variables were saved to storage, and new replicas must load them first */
  checkpointed: boolean;
  /** when the session was opened, or a cell was last submitted, started or ended */
  lastActiveAt: number;
  /**
   * true if the replica that ran the latest cell holds a value that cannot move to another replica
   */
  pinned: boolean;
  /**
   * how firmly the replica that ran the latest cell must stay on its host (see `SessionPinned`)
   */
  stays?: 'preferred' | 'tied' | 'required' | undefined;
  /** the kernel must not be placed (see `KernelUnreachable`); only the live system sets this */
  isAway?: boolean;
  /** see `SessionOpened`; only the live system sets this */
  onlyHost?: number;
  /** see `SessionOpened` */
  outlastsDrain?: true;
  /**
   * the user's limit on GPUs held at once (see `GpuQuotaChanged`); only the live system sets this
   */
  quota?: { readonly user: number; readonly gpuMillis: number };
  /**
   * number of times the kernel's replicas were placed or moved; seeds random host choices and
   * latencies
   */
  placements: number;
  /** when the kernel began to wait for hosts for its replicas; -1 if it is not waiting */
  waitingSince: number;
  /**
   * when the kernel was first seen as the oldest one waiting for hosts, with a wait of at least
   * `starvationMs`; -1 until then
   */
  firstSince: number;
  /**
   * grouping key in the placement queue; new kernels with equal needs share a key, because if one
   * cannot be placed, none can
   */
  waitingAs: string;
  /**
   * ids of the hosts on which only this session may place replicas, because its kernel has waited
   * long
   */
  readonly reserved: number[];
  /**
   * number of the session's containers that failed to start since one of its replicas last became
   * ready
   */
  failedStarts: number;
  /** hosts that failed to start a container: skipped until `until`, and tried last afterwards */
  avoided: AvoidedHost[];
  /** why the kernel could not be started, for rejecting its waiting cells; '' otherwise */
  refused: DelayReason | '';
  /** id of the booting host on which this waiting kernel is expected to be placed; -1 for none */
  nominated: number;
  migrated: number;
  gpuUse?: ObservedGpuUse | undefined;
}

export function newSession(
  id: number,
  need: Readonly<ResourceVector>,
  gpuType: string,
  at: number,
  replicaCount: number,
): Session {
  return {
    id,
    state: 'open',
    need,
    gpuType,
    partition: undefined,
    user: -1,
    lastGpuMillis: need.gpuMillis,
    openedAt: at,
    kernel: 'idle',
    replicas: [],
    replicaCount,
    migrations: [],
    active: -1,
    queue: [],
    lastReplica: -1,
    lastContainer: -1,
    executed: 0,
    deviceLoaded: false,
    checkpointed: false,
    lastActiveAt: at,
    pinned: false,
    stays: undefined,
    gpuUse: undefined,
    placements: 0,
    waitingSince: -1,
    firstSince: -1,
    waitingAs: '',
    reserved: [],
    failedStarts: 0,
    avoided: [],
    refused: '',
    nominated: -1,
    migrated: 0,
  };
}

export function gpuUseOf(session: Session): ObservedGpuUse {
  session.gpuUse ??= {
    peakMb: 0,
    earlierPeakMb: 0,
    roomyRuns: 0,
    lastRunMs: 0,
    usualRunMs: 0,
    neededMb: undefined,
    failedMb: undefined,
    load: undefined,
  };
  return session.gpuUse;
}

export function countReadyReplicas(session: Session): number {
  let ready = 0;
  for (const replica of session.replicas) if (replica.state === 'ready') ready++;
  return ready;
}

/** Whether some hosts may be closed to this session that are open to others. */
export function avoidsHosts({ avoided, onlyHost }: Session): boolean {
  return avoided.length > 0 || onlyHost !== undefined;
}

export function isHostAvoided(session: Session, host: number, now: number): boolean {
  if (session.onlyHost !== undefined && session.onlyHost !== host) return true;
  for (const each of session.avoided) if (each.host === host && now < each.until) return true;
  return false;
}

export function isBeingMoved(session: Session, replica: number): boolean {
  for (const migration of session.migrations) if (migration.replica === replica) return true;
  return false;
}

/** The number of replicas that vote in the kernel's Raft group, even if their process is down. */
export function countVotingReplicas(session: Session): number {
  let voting = countReadyReplicas(session);
  for (const replica of session.replicas) if (replica.state === 'recovering') voting++;
  return voting;
}

/** Whether the kernel can run a cell: a majority of replicas vote, and at least one is ready. */
export function canKernelRunCell(session: Session): boolean {
  const { length } = session.replicas;
  return countReadyReplicas(session) > 0 && countVotingReplicas(session) * 2 > length;
}

/** Whether the replica could run a cell. `yielded` is a bit set of those that have declined it. */
export function isReplicaAvailable(session: Session, index: number, yielded = 0): boolean {
  const isReady = session.replicas[index]!.state === 'ready';
  return isReady && !isBeingMoved(session, index) && (yielded & (1 << index)) === 0;
}
