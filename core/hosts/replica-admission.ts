import { servesPartition } from '../config/config.ts';
import type { HostType } from '../config/options.ts';
import type { HostRefusal } from '../delay-reasons.ts';
import type { Execution } from '../state/execution.ts';
import { hasAllowedGpus, hasGpuType, meetsConstraints } from '../state/gpu-type-matching.ts';
import { devicesCanHold, type Host } from '../state/host.ts';
import type { HostConstraints } from '../state/partitions.ts';
import type { PlacementRequest } from '../state/placement-request.ts';
import { canAllocate, isReservedAgainst } from '../state/resource-ledger.ts';
import { fitsIn, type ResourceVector } from '../state/resources.ts';
import { isHostAvoided, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { isBackedOff } from './start-failures.ts';
import { wouldExceedSubscription } from './subscription-ratio.ts';

/** Whether the host has a replica of the session, or is the target of one that is migrating. */
export function holdsReplica(session: Session, host: number): boolean {
  for (const replica of session.replicas) {
    if (replica.host === host && replica.state !== 'missing') return true;
  }
  for (const migration of session.migrations) if (migration.host === host) return true;
  return false;
}

/** Whether the host could take a replica of the session, if enough of it were free. */
export function couldHoldReplica(state: SchedulerState, host: Host, session: Session): boolean {
  return (
    host.state === 'up' &&
    !host.isSuspect &&
    fitsIn(session.need, host.spec) &&
    meetsConstraints(state, host, session) &&
    !isHostBarredForSession(state, host, session)
  );
}

/**
 * Whether the host is ruled out for a new replica of this session, because the host already has
 * one, recently failed to start a container, or could not reach the other replicas.
 */
export function isHostBarredForSession(
  state: SchedulerState,
  host: Host,
  session: Session,
): boolean {
  if (isHostInStartBackoff(state, host, session) || holdsReplica(session, host.id)) return true;
  if (host.isApart !== true) return hasPartitionedReplica(state, session);
  const isPlaced = session.replicas.some((replica) => replica.state !== 'missing');
  return isPlaced || session.migrations.length > 0 || session.replicaCount > 1;
}

/** Whether the session has a replica, or the target of a move, on a host that is apart. */
export function hasPartitionedReplica(
  { site, hosts }: SchedulerState,
  { replicas, migrations }: Session,
): boolean {
  if (site === undefined) return false;
  return (
    replicas.some(({ state, host }) => state !== 'missing' && hosts[host]!.isApart) ||
    migrations.some(({ host }) => hosts[host]!.isApart)
  );
}

/** Whether a backoff after failed starts, of this session or of others, rules the host out. */
export function isHostInStartBackoff(state: SchedulerState, host: Host, session: Session): boolean {
  return isHostAvoided(session, host.id, state.now) || isBackedOff(state, host, session);
}

/** Whether a replica of the session may be placed on the host. */
export function admitsReplica(state: SchedulerState, host: Host, session: Session): boolean {
  if (!couldHoldReplica(state, host, session)) return false;
  if (host.reservedForSession !== -1 && host.reservedForSession !== session.id) return false;
  if (state.reserves) return canAllocate(state, host, session.need, undefined);
  return !wouldExceedSubscription(state, host, session);
}

/** Whether a replica may be moved to the host and run this execution there. */
export function admitsMigration(
  state: SchedulerState,
  host: Host,
  session: Session,
  execution: Execution,
): boolean {
  return (
    canAllocate(state, host, execution.need, execution) &&
    hasAllowedGpus(state, host, execution, host.freeDevices) &&
    couldHoldReplica(state, host, session) &&
    !wouldExceedSubscription(state, host, session)
  );
}

/** Whether a container for this execution alone may be placed on the host. */
export function admitsExecution(
  state: SchedulerState,
  host: Host,
  session: Session,
  execution: Execution,
): boolean {
  return (
    canAllocate(state, host, execution.need, execution) &&
    meetsConstraints(state, host, execution) &&
    !isHostInStartBackoff(state, host, session)
  );
}

/**
 * Whether any host type could hold `need`. Any host may yet join a live site, so there the gateway
 * decides what to refuse.
 */
export function couldEverFit(
  state: SchedulerState,
  need: Readonly<ResourceVector>,
  wanted: HostConstraints,
): boolean {
  return (
    state.site !== undefined || state.hostTypes.some((type) => hostTypeFits(type, need, wanted))
  );
}

/** Whether an empty host of this type can hold `need`. */
export function hostTypeFits(
  type: HostType,
  need: Readonly<ResourceVector>,
  { gpuType, partition }: HostConstraints,
): boolean {
  return (
    servesPartition(type, partition) &&
    need.gpuMillis <= type.gpus * 1000 &&
    need.cpuMillis <= type.cpuMillis &&
    need.memoryMb <= type.memoryMb &&
    need.vramMb <= type.vramMb &&
    hasGpuType(type, gpuType, need.gpuMillis, true)
  );
}

/**
 * Why the host cannot serve the execution now, for `explain`; null if it can. With `asMigration`,
 * judges the host as a migration target. Otherwise the host already has the replica, or the policy
 * needs none.
 */
export function hostRefusalOf(
  state: SchedulerState,
  host: Host,
  session: Session,
  execution: Execution,
  asMigration: boolean,
): HostRefusal | null {
  const { need } = execution;
  if (host.state === 'draining' || host.state === 'releasing') return 'draining';
  if (host.state !== 'up' || host.isSuspect) return 'not-up';
  if (!servesPartition(state.hostTypes[host.type]!, execution.partition)) return 'partition';
  if (!meetsConstraints(state, host, execution)) return 'gpu-type';
  if (!fitsIn(need, host.spec)) return 'too-small';
  if (need.gpuMillis > host.idle.gpuMillis) return 'idle-gpus';
  if (need.cpuMillis > host.idle.cpuMillis) return 'idle-cpu';
  if (need.memoryMb > host.idle.memoryMb) return 'idle-memory';
  if (need.vramMb > host.idle.vramMb) return 'idle-vram';
  if (state.config.deviceIds && !devicesCanHold(host, need.gpuMillis)) return 'idle-devices';
  if (isReservedAgainst(state, host, need, execution)) return 'reserved';
  if (isHostAvoided(session, host.id, state.now)) return 'avoided';
  if (isBackedOff(state, host, session) && !holdsReplica(session, host.id)) return 'failing';
  if (asMigration) {
    if (holdsReplica(session, host.id)) return 'replica-present';
    if (wouldExceedSubscription(state, host, session)) return 'subscription-limit';
  } else {
    const at = session.replicas.findIndex((replica) => replica.host === host.id);
    if (at !== -1 && (execution.yielded & (1 << at)) !== 0) return 'yielded';
    if (at !== -1 && session.replicas[at]!.state !== 'ready') return 'replica-starting';
  }
  return null;
}

/** Asks the placement for a host, trying last the hosts that failed to start this session. */
export function chooseHost(
  state: SchedulerState,
  session: Session,
  request: PlacementRequest,
): Host | undefined {
  if (session.avoided.length > 0) {
    const { query } = request;
    const accept = (host: Host) =>
      !session.avoided.some((each) => each.host === host.id) && query.accept(host);
    const other = state.placement.choose(state, { ...request, query: { ...query, accept } });
    if (other !== undefined) return other;
  }
  return state.placement.choose(state, request);
}
