import { type Execution, type HostAllocation, hostAllocationsOf } from '../state/execution.ts';
import { meetsConstraints } from '../state/gpu-type-matching.ts';
import { devicesCanHold, type Host, releaseOn } from '../state/host.ts';
import { copyVector, fitsIn, subtractFrom } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import { idleGpuOffer, packGangOntoHosts } from './gang-packing.ts';

/**
 * EASY backfilling. The first waiting job is promised the earliest start that the expected ends of
 * the running jobs allow. A later job may start before it, if it ends by then, or if it leaves the
 * first job enough room at that time. With partitions, the first job is the first one that competes
 * for the same hosts. Nothing here changes the state.
 */

/** When the first waiting job is expected to start, and what the cluster has free by then. */
export interface FirstJobExpectedStart {
  readonly first: Execution;
  /** Infinity if it waits for a job of unknown length */
  readonly at: number;
  /** copies of the hosts that are up, without the jobs that end by `at`; by host id */
  readonly hosts: ReadonlyMap<number, Host>;
}

interface Ending {
  readonly job: Execution;
  readonly at: number;
}

type Share = Pick<HostAllocation, 'host' | 'need'>;

/**
 * The start that `job` must not delay. Undefined if the policy does not backfill, no job waits
 * ahead of this one, or the first job would not fit even if the present hosts were empty.
 */
export function backfillProtectedStart(
  state: SchedulerState,
  job: Execution,
): FirstJobExpectedStart | undefined {
  if (state.policy.backfills !== true) return undefined;
  // In another order than by submission, a starving job may have reserved the first job's hosts.
  // Each would then wait for the other.
  if (job.reserved.length > 0) return undefined;
  const first = state.queue.first(job.partition);
  if (first === undefined || state.queue.compare(first, job) >= 0) return undefined;
  const hosts = new Map(state.up.map((id) => [id, copyOf(state.hosts[id]!)]));
  let at = state.now;
  let fits = fitsOn(state, first, [...hosts.values()]);
  for (const ending of endings(state)) {
    // Jobs that end at the same time free their resources together. For jobs of unknown length
    // that would be all of them, and the first job could be overtaken for ever.
    if (fits && (ending.at > at || ending.at === Infinity)) break;
    at = ending.at;
    const freed: Host[] = [];
    for (const part of hostAllocationsOf(ending.job)) {
      const host = hosts.get(part.host);
      if (host === undefined) continue;
      releaseOn(host, part.need, { ...part }, state.config.deviceIds);
      freed.push(host);
    }
    fits ||= fitsOn(state, first, first.parts === undefined ? freed : [...hosts.values()]);
  }
  return fits ? { first, at, hosts } : undefined;
}

/** Whether the job would delay `start` if it got these shares of hosts now. */
export function delaysStart(
  state: SchedulerState,
  start: FirstJobExpectedStart | undefined,
  job: Execution,
  shares: readonly Share[],
): boolean {
  if (start === undefined) return false;
  const endsAt = state.now + expectedRunMs(state, job, shares);
  if (endsAt <= start.at && endsAt !== Infinity) return false;
  const hosts = new Map(start.hosts);
  for (const { host, need } of shares) {
    const copy = copyOf(hosts.get(host)!);
    subtractFrom(copy.idle, need);
    // A share of a GPU may take a whole one that is free.
    for (let gpus = 0; gpus < need.gpuMillis; gpus += 1000)
      copy.freeDevices &= copy.freeDevices - 1;
    hosts.set(host, copy);
  }
  return !fitsOn(state, start.first, [...hosts.values()]);
}

/** How long the job is expected to run on the slowest of these hosts; Infinity if unknown. */
function expectedRunMs(state: SchedulerState, job: Execution, shares: readonly Share[]): number {
  if (job.expectedMs < 0) return Infinity;
  const speeds = shares.map(({ host }) => state.hostTypes[state.hosts[host]!.type]!.speed);
  return Math.max(0, job.expectedMs - job.servedMs) / Math.min(...speeds);
}

/** The jobs that hold resources, by their expected end. One that is overdue may end at once. */
function endings(state: SchedulerState): Ending[] {
  const found: Ending[] = [];
  for (const { id, role, execution } of state.containers.values()) {
    const job = state.executions.slots[execution];
    if (role !== 'execution' || job?.container !== id || job.host === -1) continue;
    const since = job.state === 'container-wait' ? state.now : job.executedAt;
    found.push({
      job,
      at: Math.max(state.now, since + expectedRunMs(state, job, hostAllocationsOf(job))),
    });
  }
  return found.sort((a, b) => (a.at === b.at ? a.job.id - b.job.id : a.at - b.at));
}

function fitsOn(state: SchedulerState, job: Execution, hosts: readonly Host[]): boolean {
  const { need } = job;
  if (job.parts === undefined)
    return hosts.some(
      (host) =>
        fitsIn(need, host.idle) &&
        !host.isSuspect &&
        meetsConstraints(state, host, job) &&
        (!state.config.deviceIds || devicesCanHold(host, need.gpuMillis)),
    );
  if (hosts.reduce((sum, { idle }) => sum + idle.gpuMillis, 0) < need.gpuMillis) return false;
  const rooms = hosts.map((host) => idleGpuOffer(state, job, host));
  return packGangOntoHosts(state, job, rooms) !== undefined;
}

function copyOf(host: Host): Host {
  return {
    ...host,
    idle: copyVector(host.idle),
    allocated: copyVector(host.allocated),
    sharedMillis: [...host.sharedMillis],
  };
}
