import type { HostUp } from '../events.ts';
import {
  markFleetDirty,
  markHostDirty,
  markPlacementQueueDirty,
  markPoolDirty,
} from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, enterStep } from '../state/execution.ts';
import { type Host, installedGpuMillis } from '../state/host.ts';
import { equalVectors, ZERO_RESOURCES } from '../state/resources.ts';
import { emitFact, removeFrom, type SchedulerState } from '../state/state.ts';
import { recordHostEmpty } from './containers.ts';
import { endAllReservationsOfHost } from './host-reservations.ts';
import { applyHostDescription } from './hosts-of-a-real-site.ts';
import { emptyPool, forgetPool } from './prewarm-pool.ts';
import { backOffProvisioning, releaseBootingHostClaim } from './provisioning.ts';
import { hasRepeatedStartFailures } from './start-failures.ts';

/**
 * State transitions of hosts. They only flag the affected kernels and cells; `settle` handles
 * those.
 */

/** Puts a host that has finished booting into service, and lets waiting work try the host. */
export function handleHostUp(state: SchedulerState, { host: id, described, isOwn }: HostUp): void {
  const host = state.hosts[id];
  if (host === undefined || host.state !== 'pending') return;
  if (isOwn) host.isOwn = true;
  if (described !== undefined) applyHostDescription(state, host, described);
  removeFrom(state.pending, id);
  state.up.push(id);
  host.state = 'up';
  host.upAt = state.now;
  state.index.add(host);
  countHost(state, host, 1);
  recordHostEmpty(state, host);
  endNominations(state, host);
  emitFact(state, 'host-up', id, -1, -1, host.spec.gpuMillis, '');
  markRoom(state, host);
  markPoolDirty(state, id);
}

/**
 * Records whether a host has missed heartbeats. When the host responds again, waiting work is
 * retried.
 */
export function setHostSuspected(state: SchedulerState, id: number, on: boolean): void {
  const host = state.hosts[id];
  if (host === undefined || host.isSuspect === on) return;
  if (host.state !== 'up' && host.state !== 'draining') return;
  host.isSuspect = on;
  if (on || host.state !== 'up') return;
  markRoom(state, host);
  markPoolDirty(state, id);
}

export function setHostPartitioned(state: SchedulerState, id: number, on: boolean): void {
  const host = state.hosts[id];
  if (host?.state !== 'up' && host?.state !== 'draining') return;
  host.isApart = on || undefined;
  // The host's kernels may move again, so every host is a new choice for them.
  if (!on) for (const each of state.up) markRoom(state, state.hosts[each]!);
}

/** A container has started on the host, which ends any backoff after failed starts. */
export function clearStartBackoff(state: SchedulerState, host: Host): void {
  if (host.failedStarts === undefined) return;
  if (hasRepeatedStartFailures(host)) retryWaitingWorkOnHost(state, host);
  host.failedStarts = undefined;
}

export function retryWaitingWorkOnHost(state: SchedulerState, host: Host): void {
  if (host.state === 'up') markRoom(state, host);
}

/**
 * Flags waiting replicas and cells for another scheduling attempt, now that the host is available.
 */
function markRoom(state: SchedulerState, host: Host): void {
  markPlacementQueueDirty(state);
  markHostDirty(state, host.id);
  markFleetDirty(state);
}

function countHost(state: SchedulerState, host: Host, sign: 1 | -1): void {
  const { totals } = state;
  totals.hosts += sign;
  totals.provisionedGpuMillis += sign * host.spec.gpuMillis;
  totals.missingGpuMillis += sign * (host.spec.gpuMillis - installedGpuMillis(host));
  totals.pricePerHour += sign * state.hostTypes[host.type]!.pricePerHour;
  if (totals.hosts > totals.hostsPeak) totals.hostsPeak = totals.hosts;
}

/**
 * Detaches the waiting work that was assigned to this host while it was starting. From now on,
 * those cells' waiting counts as queue time instead of provisioning time.
 */
function endNominations(state: SchedulerState, host: Host): void {
  if (equalVectors(host.nominated, ZERO_RESOURCES)) return;
  for (const execution of state.executions.slots) {
    if (execution.nominated !== host.id) continue;
    releaseBootingHostClaim(state, execution);
    if (!execution.started) enterStep(execution, CELL_STEP_INDEX.queue, state.now);
  }
  for (const session of state.placementQueue) {
    if (session.nominated === host.id) releaseBootingHostClaim(state, session);
  }
}

/**
 * Handles a requested host that failed to boot. The work that waited for it will request another
 * host.
 */
export function handleHostFailed(state: SchedulerState, id: number): void {
  const host = state.hosts[id];
  if (host === undefined || host.state !== 'pending') return;
  removeFrom(state.pending, id);
  backOffProvisioning(state);
  retire(state, host, 'failed');
  endNominations(state, host);
}

/** Records that the host has left the cluster permanently; `end` says why. */
function retire(state: SchedulerState, host: Host, end: Host['end']): void {
  host.state = 'gone';
  state.index.retire(host);
  host.end = end;
  host.endAt = state.now;
  state.hostsOfType[host.requestedType ?? host.type]!--;
  // The cluster may now be below its maximum size, so let waiting work request another host.
  markPlacementQueueDirty(state);
  markFleetDirty(state);
}

/**
 * Takes an empty host out of service, and emits the effect that returns the host to its provider.
 */
export function releaseHost(state: SchedulerState, host: Host): void {
  leaveService(state, host);
  host.state = 'releasing';
  state.scaling.releasing++;
  state.totals.scaleIns++;
  emptyPool(state, host);
  state.effects.push({ kind: 'release-host', host: host.id });
}

/**
 * Stops offering the host to new work, and cancels the host's reservations for waiting cells and
 * kernels.
 */
function leaveService(state: SchedulerState, host: Host): void {
  if (!removeFrom(state.up, host.id)) removeFrom(state.draining, host.id);
  state.index.remove(host);
  endAllReservationsOfHost(state, host);
}

export function handleHostReleased(state: SchedulerState, id: number): void {
  const host = state.hosts[id];
  if (host === undefined || host.state !== 'releasing') return;
  state.scaling.releasing--;
  countHost(state, host, -1);
  retire(state, host, 'released');
  forgetPool(state, host);
  emitFact(state, 'host-down', id, -1, -1, host.spec.gpuMillis, 'released');
}

/** Records the loss of a host. The caller must handle the containers that were placed there. */
export function recordHostLoss(state: SchedulerState, host: Host): void {
  if (host.state === 'releasing') state.scaling.releasing--;
  else leaveService(state, host);
  countHost(state, host, -1);
  retire(state, host, 'lost');
  state.totals.hostsLost++;
  emitFact(state, 'host-down', host.id, -1, -1, host.spec.gpuMillis, 'lost');
  forgetPool(state, host);
}

/** Marks a host as about to go: it gets no new work, and its replicas move. */
export function startDrain(state: SchedulerState, host: Host): void {
  leaveService(state, host);
  host.state = 'draining';
  state.draining.push(host.id);
  emptyPool(state, host);
}

/** Returns a draining host to service, unless an operator ordered the drain. */
export function cancelDrain(state: SchedulerState, host: Host): void {
  if (host.state !== 'draining' || host.drainOrdered) return;
  removeFrom(state.draining, host.id);
  state.up.push(host.id);
  host.state = 'up';
  if (host.containers.length === 0) recordHostEmpty(state, host);
  state.index.add(host);
  markRoom(state, host);
  markPoolDirty(state, host.id);
}
