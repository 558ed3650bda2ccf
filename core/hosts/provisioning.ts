import { gpuSizesOf, servesPartition } from '../config/config.ts';
import { newGpu } from '../state/gpu.ts';
import { meetsConstraints } from '../state/gpu-type-matching.ts';
import { type Host, newHost } from '../state/host.ts';
import { ANY_HOST, type HostConstraints } from '../state/partitions.ts';
import {
  addInto,
  fitsIn,
  type ResourceVector,
  subtractFrom,
  ZERO_RESOURCES,
} from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import { cannotProvisionHosts } from './hosts-of-a-real-site.ts';
import { hostTypeFits } from './replica-admission.ts';

/**
 * Provisions hosts for waiting work. Waiting work is matched first-fit, oldest first, to the free
 * capacity of pending hosts; the match is its *nominated* host. Only work without a match
 * provisions another host.
 */

/** The number of hosts that are pending, up, draining or being released. */
export function totalHostCount(state: SchedulerState): number {
  return state.up.length + state.pending.length + state.draining.length + state.scaling.releasing;
}

/**
 * Index of the first host type that can hold `need` and has fewer than its `maxHosts` hosts; -1 for
 * none.
 */
function typeFor(
  state: SchedulerState,
  need: Readonly<ResourceVector>,
  wanted: HostConstraints,
): number {
  return state.hostTypes.findIndex(
    (type, index) => hostTypeFits(type, need, wanted) && state.hostsOfType[index]! < type.maxHosts,
  );
}

/** After a failed provisioning request, delays further requests until the next scaling round. */
export function backOffProvisioning(state: SchedulerState): void {
  const { scaleIntervalMs } = state.config;
  state.scaling.backOffUntil = (Math.floor(state.now / scaleIntervalMs) + 1) * scaleIntervalMs;
}

/** Whether another host may be asked for now. */
export function mayProvision(state: SchedulerState): boolean {
  if (cannotProvisionHosts(state)) return false;
  return state.now >= state.scaling.backOffUntil && totalHostCount(state) < state.bounds.max;
}

/** Asks for one host. Returns undefined at the maximum, during backoff or if no type fits. */
export function provision(
  state: SchedulerState,
  need: Readonly<ResourceVector>,
  wanted: HostConstraints,
): Host | undefined {
  const type = mayProvision(state) ? typeFor(state, need, wanted) : -1;
  return type === -1 ? undefined : provisionHostOfType(state, type);
}

/**
 * Requests one host of a type. Returns undefined if the type or the cluster is at its maximum, or
 * during the backoff after a failed request.
 */
export function provisionHostOfType(state: SchedulerState, type: number): Host | undefined {
  const isFull = state.hostsOfType[type]! >= state.hostTypes[type]!.maxHosts;
  return isFull || !mayProvision(state) ? undefined : addPending(state, type);
}

/** Adds a pending host for a machine that joins unrequested, unless the cluster is full. */
export function addUnrequestedHost(state: SchedulerState): void {
  if (totalHostCount(state) < state.bounds.max)
    addPending(state, Math.max(0, typeFor(state, ZERO_RESOURCES, ANY_HOST)));
}

function addPending(state: SchedulerState, type: number): Host {
  const host = newHost(state.hosts.length, type, state.hostTypes[type]!, state.now);
  if (state.sharesGpus)
    host.gpus.push(...gpuSizesOf(state.config, state.hostTypes[type]!).map(newGpu));
  state.hosts.push(host);
  state.pending.push(host.id);
  state.index.expect(host);
  state.hostsOfType[type]!++;
  state.totals.scaleOuts++;
  state.effects.push({ kind: 'provision-host', host: host.id, type });
  return host;
}

function hasRoom(state: SchedulerState, host: Host, claimant: HostClaimant): boolean {
  const { need } = claimant;
  return (
    host.nominated.gpuMillis + need.gpuMillis <= host.spec.gpuMillis &&
    host.nominated.cpuMillis + need.cpuMillis <= host.spec.cpuMillis &&
    host.nominated.memoryMb + need.memoryMb <= host.spec.memoryMb &&
    host.nominated.vramMb + need.vramMb <= host.spec.vramMb &&
    meetsConstraints(state, host, claimant)
  );
}

/** An execution, or a session that reserves its GPUs, that waits for a host. */
export interface HostClaimant extends HostConstraints {
  readonly need: Readonly<ResourceVector>;
  /** id of the starting host that is expected to serve this work; -1 for none */
  nominated: number;
}

/**
 * Promises a waiting cell or kernel room on a booting host. Requests a new host if none has room.
 * The host must be at least as large as `size`.
 */
export function claimRoomOnBootingHost(
  state: SchedulerState,
  claimant: HostClaimant,
  size = claimant.need,
): void {
  if (claimant.nominated !== -1 || state.config.scaling === 'none') return;
  const { need } = claimant;
  let host: Host | undefined;
  for (const id of state.pending) {
    if (hasRoom(state, state.hosts[id]!, claimant) && fitsIn(size, state.hosts[id]!.spec)) {
      host = state.hosts[id]!;
      break;
    }
  }
  host ??= provision(state, size, claimant);
  if (host === undefined) return;
  addInto(host.nominated, need);
  claimant.nominated = host.id;
}

/**
 * Gives back the room that a waiting cell or kernel was promised on a booting host. Called once the
 * wait ends, or the host is up or has failed.
 */
export function releaseBootingHostClaim(state: SchedulerState, claimant: HostClaimant): void {
  if (claimant.nominated === -1) return;
  subtractFrom(state.hosts[claimant.nominated]!.nominated, claimant.need);
  claimant.nominated = -1;
}

/**
 * The GPUs, in thousandths, that waiting executions need beyond those promised on starting hosts.
 */
export function unpromisedWaitingGpuMillis(state: SchedulerState): number {
  // Skip the loop if nothing waits: this runs often, and thousands of hosts may be pending.
  if (state.queue.gpuMillis === 0) return 0;
  let matched = 0;
  for (const id of state.pending) matched += state.hosts[id]!.nominated.gpuMillis;
  return Math.max(0, state.queue.gpuMillis - matched);
}

/** Requests hosts until one is starting for each of the `lacking` replicas that found no host. */
export function askForHosts(
  state: SchedulerState,
  lacking: number,
  need: Readonly<ResourceVector>,
  wanted: HostConstraints,
): void {
  if (state.config.scaling === 'none') return;
  const serves = (id: number): boolean =>
    servesPartition(state.hostTypes[state.hosts[id]!.type]!, wanted.partition);
  const starting = wanted.partition === undefined ? state.pending : state.pending.filter(serves);
  for (let more = lacking - starting.length; more > 0; more--) {
    if (provision(state, need, wanted) === undefined) return;
  }
}
