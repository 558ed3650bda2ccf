import { warmGpuMillis } from '../gpus/save-and-move-estimates.ts';
import { bufferHostCount, hasBusyGpus, idleBufferHostCount } from '../hosts/buffer-hosts.ts';
import { emptyHostBlockingGang } from '../hosts/gang-packing.ts';
import { cannotProvisionHosts, rentsHostsForStandbys } from '../hosts/hosts-of-a-real-site.ts';
import { releaseHost } from '../hosts/lifecycle.ts';
import { provision, totalHostCount, unpromisedWaitingGpuMillis } from '../hosts/provisioning.ts';
import { hostTypeFits } from '../hosts/replica-admission.ts';
import { isDemandSteady, sampleDemandRatio } from '../hosts/subscription-ratio.ts';
import { askPolicyForHostRange } from '../policy-calls/policy-hooks.ts';
import {
  markFleetDirty,
  markPlacementQueueDirty,
  markScalingRoundDue,
} from '../state/dirty-marks.ts';
import type { Host } from '../state/host.ts';
import { ANY_HOST } from '../state/partitions.ts';
import { ZERO_RESOURCES } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  breakStuckGpuDeadlock,
  mayBeDeadlocked,
  waiveSubscriptionLimit,
} from './break-deadlocks.ts';
import { tryMigrateAllReplicas } from './drains.ts';

/**
 * The autoscaler. While there is work for them, scaling rounds run at multiples of
 * `scaleIntervalMs`, after all other events of that millisecond.
 */

/**
 * The load in thousandths of a GPU: allocated GPUs, plus the needs of waiting cells that no
 * starting host will serve.
 */
function load(state: SchedulerState): number {
  return state.totals.allocatedGpuMillis + unpromisedWaitingGpuMillis(state);
}

function hostsFor(state: SchedulerState, factor: number): number {
  if (state.site !== undefined && state.up.some((id) => state.hosts[id]!.isOwn))
    return hostsInUse(state) + bufferHostCount(state.config);
  const gpuMillis = Math.max(1, state.hostTypes[0]!.gpus * 1000);
  const byLoad = Math.ceil((factor * load(state)) / gpuMillis) + bufferHostCount(state.config);
  const idle = idleBufferHostCount(state.config);
  const busy = Math.ceil(state.totals.usedHostGpuMillis / gpuMillis);
  return idle === 0
    ? byLoad
    : Math.max(Math.min(byLoad, maxUseful(state, gpuMillis) + idle), busy + idle);
}

/**
 * The site's own hosts, and the rented ones that work. Own hosts differ in size, so the load does
 * not say how many hosts it takes. A cell that has to wait requests a host itself.
 */
function hostsInUse({ up, hosts }: SchedulerState): number {
  return up.filter((id) => hosts[id]!.isOwn || hasBusyGpus(hosts[id]!)).length;
}

/** Whether a replicated kernel waits for hosts. A host released now would be requested again. */
function awaitsSeveralHosts(state: SchedulerState): boolean {
  return state.config.replicas > 1 && state.placementQueue.size > 0 && rentsHostsForStandbys(state);
}

/**
 * The hosts on which every open notebook could have its GPUs at once. Further hosts would be of no
 * use to these notebooks, so they are kept only if `loadBufferHosts` asks for them.
 */
function maxUseful(state: SchedulerState, hostGpuMillis: number): number {
  const { config, policy, totals } = state;
  if (policy.commit !== 'execution' || config.loadBufferHosts !== -1)
    return Number.POSITIVE_INFINITY;
  return Math.ceil(Math.max(totals.demandedGpuMillis, load(state)) / hostGpuMillis);
}

/**
 * The number of hosts to scale out to, within the cluster's bounds. Predictive scaling takes the
 * policy's number, or else enough hosts for `scaleOutFactor` times the load plus a buffer.
 * On-demand scaling takes the minimum.
 */
function target(state: SchedulerState): number {
  const { min, max } = state.bounds;
  if (state.config.scaling === 'none' || cannotProvisionHosts(state)) return 0;
  if (state.config.scaling === 'on-demand') return min;
  const wanted = state.scaling.wanted?.[0] ?? hostsFor(state, state.config.scaleOutFactor);
  return Math.min(max, Math.max(min, wanted));
}

/**
 * The number of hosts above which the cluster scales in: the policy's number, or else enough hosts
 * for `scaleInFactor` times the load plus a buffer. Never below the cluster's minimum.
 */
function upperLimit(state: SchedulerState): number {
  const max = state.scaling.wanted?.[1] ?? hostsFor(state, state.config.scaleInFactor);
  return Math.max(state.bounds.min, max);
}

function active(state: SchedulerState): number {
  return state.up.length + state.pending.length;
}

/**
 * Handles the scaling timer: updates the subscription limit and breaks deadlocks. Hosts are
 * requested or released afterwards, by `scaleCluster`.
 */
export function beginScalingRound(state: SchedulerState): void {
  const { scaling, now } = state;
  scaling.armed = false;
  if (sampleDemandRatio(state)) markPlacementQueueDirty(state);
  if (scaling.backOffUntil !== 0 && now >= scaling.backOffUntil) {
    // Retry the host requests that were held back after a host failed to boot. The test above is >=
    // because timers in the live system may fire late.
    scaling.backOffUntil = 0;
    markPlacementQueueDirty(state);
    markFleetDirty(state);
  }
  waiveSubscriptionLimit(state);
  breakStuckGpuDeadlock(state);
  markScalingRoundDue(state);
}

/**
 * Requests or releases hosts to match the load, and sets the timer for the autoscaler's next check.
 */
export function scaleCluster(state: SchedulerState): void {
  const { marks, scaling, config } = state;
  if (marks.round || marks.load) {
    const isRound = marks.round;
    marks.round = false;
    marks.load = false;
    if (config.scaling === 'predictive') scaling.wanted = askPolicyForHostRange(state) ?? null;
    for (let more = target(state) - active(state); more > 0; more--) {
      if (provision(state, ZERO_RESOURCES, ANY_HOST) === undefined) break;
      // Let waiting work be assigned to the host that was just requested.
      markFleetDirty(state);
    }
    if (isRound && config.scaling === 'predictive' && !isGangWaiting(state)) scaleIn(state);
  }
  const inTheWay = emptyHostBlockingGang(state);
  if (inTheWay !== undefined) releaseHost(state, inTheWay);
  if (scaling.keptEmpty && emptyMayGo(state)) releaseEmpty(state);
  if (scaling.armed || !wantsRound(state)) return;
  scaling.armed = true;
  const tick = Math.floor(state.now / config.scaleIntervalMs) + 1;
  const at = tick * config.scaleIntervalMs;
  state.effects.push({ kind: 'set-timer', timer: 'scaling', key: tick, at });
}

/** Whether another scaling round must be scheduled, because it may have work to do. */
function wantsRound(state: SchedulerState): boolean {
  const isPredictive = state.config.scaling === 'predictive';
  const hasLimit = state.keepsKernels && !state.reserves;
  if (state.totals.sessionsOpen > 0 && isPredictive && !isSizeSettled(state)) return true;
  if (
    state.totals.sessionsOpen > 0 &&
    hasLimit &&
    (mayBeDeadlocked(state) || !isDemandSteady(state))
  )
    return true;
  if (state.now < state.scaling.backOffUntil || active(state) < target(state)) return true;
  return isPredictive && state.up.length > upperLimit(state);
}

/** Whether the cluster can have only its present size, so that there is nothing to predict. */
function isSizeSettled({ bounds, up, policy }: SchedulerState): boolean {
  return bounds.min === bounds.max && up.length === bounds.min && policy.hosts === undefined;
}

/**
 * After the cluster has had too many hosts for `scaleInHoldMs`, releases up to `scaleInMax` hosts
 * without allocated GPUs, those with the fewest replicas first. A host is released only if all its
 * replicas can migrate.
 */
function scaleIn(state: SchedulerState): void {
  const { scaling, config, now } = state;
  const excess = state.up.length - upperLimit(state);
  state.totals.surplusGpuMillis = 0;
  if (excess <= 0) scaling.excessSince = -1;
  else if (scaling.excessSince === -1) scaling.excessSince = now;
  if (excess <= 0 || now - scaling.excessSince < config.scaleInHoldMs) return;
  // Do not scale in while replicated kernels wait for hosts. The kernels would request the hosts
  // again at once, and might never have enough hosts up at the same time.
  if (awaitsSeveralHosts(state)) return;
  let left = Math.min(config.scaleInMax, excess);
  for (const host of emptiest(state)) {
    if (left === 0) return;
    if (host.containers.length === 0) releaseHost(state, host);
    else if (!tryMigrateAllReplicas(state, host)) continue;
    left--;
  }
  const kept = left === 0 ? 0 : state.up.length - upperLimit(state);
  state.totals.surplusGpuMillis = kept * state.hostTypes[0]!.gpus * 1000;
}

/**
 * The autoscaler considers at most this many hosts for release at a time, those with fewest
 * replicas.
 */
const MAX_TRIED = 16;

/** The hosts that may be released: those with fewest replicas first, then by id. */
function emptiest(state: SchedulerState): readonly Host[] {
  const found: Host[] = [];
  for (const id of state.up) {
    const host = state.hosts[id]!;
    const last = found.length === MAX_TRIED ? found[MAX_TRIED - 1]! : undefined;
    if (last !== undefined && !comesBefore(host, last)) continue;
    if (!mayBeReleased(state, host)) continue;
    if (last !== undefined) found.pop();
    let at = found.length;
    while (at > 0 && comesBefore(host, found[at - 1]!)) at--;
    found.splice(at, 0, host);
  }
  return found;
}

function comesBefore(a: Host, b: Host): boolean {
  return (a.containers.length - b.containers.length || a.id - b.id) < 0;
}

/** Whether the autoscaler would release the host now, if the host's replicas could leave. */
export function isDueForRelease(state: SchedulerState, host: Host): boolean {
  const { excessSince } = state.scaling;
  const hasWaited = excessSince !== -1 && state.now - excessSince >= state.config.scaleInHoldMs;
  return hasWaited && state.up.length > upperLimit(state) && mayBeReleased(state, host);
}

function mayBeReleased(state: SchedulerState, host: Host): boolean {
  return (
    host.allocated.gpuMillis === 0 &&
    host.running === 0 &&
    !host.isOwn &&
    host.poolTaken === 0 &&
    warmGpuMillis(state, host) === 0 &&
    host.processes.every(({ canRestart }) => canRestart) &&
    host.containers.length <= state.config.maxStandbyPerReleasedHost
  );
}

/** Handles the `empty-host` timer: lets `scaleCluster` release the host if it has stayed empty. */
export function handleEmptyHostTimer(state: SchedulerState, id: number): void {
  if (isLongEmpty(state, state.hosts[id]!)) state.scaling.keptEmpty = true;
}

function isLongEmpty({ config, now }: SchedulerState, host: Host): boolean {
  return (
    config.scaling === 'on-demand' &&
    host.state === 'up' &&
    !host.isOwn &&
    host.emptySince !== -1 &&
    now - host.emptySince >= config.emptyHostHoldMs
  );
}

/**
 * Whether a multi-host job is waiting. Idle hosts are not released meanwhile, because the hosts
 * that the job needs might otherwise never all be up at the same time.
 */
function isGangWaiting(state: SchedulerState): boolean {
  return state.queue.gangs.length > 0;
}

/** Whether the first waiting cell needs a type of host for which other hosts must make room. */
function headLacksItsType(state: SchedulerState): boolean {
  const head = state.queue.first()!;
  const { need, nominated } = head;
  const suits = (id: number): boolean =>
    hostTypeFits(state.hostTypes[state.hosts[id]!.type]!, need, head);
  return nominated === -1 && totalHostCount(state) >= state.bounds.max && !state.up.some(suits);
}

function emptyMayGo(state: SchedulerState): boolean {
  // Keep empty hosts while a replicated kernel waits, because it needs several hosts at once. Also
  // keep them while cells wait under `strictOrder`: a cell behind the head of the queue would
  // request the host again at once.
  const isWanted =
    awaitsSeveralHosts(state) ||
    (state.config.strictOrder && state.queue.size > 0 && !headLacksItsType(state));
  return !isWanted && !isGangWaiting(state) && active(state) > state.bounds.min;
}

function releaseEmpty(state: SchedulerState): void {
  state.scaling.keptEmpty = false;
  for (const id of [...state.up]) {
    if (!isLongEmpty(state, state.hosts[id]!)) continue;
    if (emptyMayGo(state)) releaseHost(state, state.hosts[id]!);
    else state.scaling.keptEmpty = true;
  }
}
