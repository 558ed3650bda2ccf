import type { Container } from '../state/container.ts';
import { markPoolDirty, takeDirtyMarks } from '../state/dirty-marks.ts';
import type { Host } from '../state/host.ts';
import { removeFrom, type SchedulerState } from '../state/state.ts';
import { createContainer, forgetContainer, startContainer, stopContainer } from './containers.ts';

/**
 * Pools of prewarmed containers. The option `prewarmPool` sets their size: `minimum` keeps a number
 * on each host, `fixed` a number in the cluster, and `littles-law` the arrival rate of cells times
 * the mean time that a cell holds a container, less the containers in use. A container that is
 * taken is replaced at once, unless the policy returns it to the pool after the cell.
 */

function perHost(setting: number, host: Host): number {
  return setting === -1 ? Math.ceil(host.spec.gpuMillis / 1000) : setting;
}

function countsTaken(state: SchedulerState): boolean {
  return state.policy.container === 'pool';
}

function pooled(state: SchedulerState, host: Host): number {
  return host.pool.length + host.poolStarting + (countsTaken(state) ? host.poolTaken : 0);
}

/** Refills the prewarm pools of the hosts listed in `marks.pools`, or the cluster-wide pool. */
export function fillPools(state: SchedulerState): void {
  const marked = takeDirtyMarks(state.marks.pools);
  const { prewarmPool, prewarmPerHost, prewarmMaxPerHost } = state.config;
  if (marked.length === 0 || prewarmPool === 'none') return;
  if (prewarmPool !== 'minimum') {
    fillCluster(state);
    return;
  }
  for (const id of marked) {
    const host = state.hosts[id]!;
    if (host.state !== 'up' || host.isSuspect) continue;
    const want = Math.min(perHost(prewarmPerHost, host), perHost(prewarmMaxPerHost, host));
    for (let lack = want - pooled(state, host); lack > 0; lack--) startPoolContainer(state, host);
  }
}

function fillCluster(state: SchedulerState): void {
  let lack = clusterTarget(state) - clusterPooled(state);
  while (lack-- > 0) {
    const min = leastPooledHost(state);
    if (min === undefined) return;
    startPoolContainer(state, min);
  }
}

function clusterPooled(state: SchedulerState): number {
  let sum = 0;
  for (const id of state.up) sum += pooled(state, state.hosts[id]!);
  return sum;
}

function leastPooledHost(state: SchedulerState): Host | undefined {
  let min: Host | undefined;
  for (const id of state.up) {
    const host = state.hosts[id]!;
    if (host.isSuspect || pooled(state, host) >= perHost(state.config.prewarmMaxPerHost, host))
      continue;
    if (min === undefined || pooled(state, host) < pooled(state, min)) min = host;
  }
  return min;
}

/** How many containers a cluster-wide pool should hold now. */
function clusterTarget(state: SchedulerState): number {
  if (state.config.prewarmPool === 'fixed') return state.config.prewarmFixed;
  rollWindow(state);
  const { pool, now, config } = state;
  const arrivals = pool.arrivals + pool.previousArrivals;
  const completed = pool.completed + pool.previousCompleted;
  if (completed === 0) return arrivals === 0 ? 0 : 1;
  const span = Math.min(now, now - pool.windowStart + config.prewarmWindowMs / 2);
  const perMs = arrivals / Math.max(1, span);
  const heldMs = (pool.heldMs + pool.previousHeldMs) / completed;
  const inUse = countsTaken(state) ? 0 : state.totals.running;
  return Math.max(0, Math.ceil(perMs * heldMs) - inUse);
}

/**
 * Counts a submitted cell toward the arrival rate from which Little's law sizes the prewarm pool.
 */
export function recordCellArrival(state: SchedulerState): void {
  if (state.config.prewarmPool !== 'littles-law') return;
  rollWindow(state);
  state.pool.arrivals++;
  if (state.up.length > 0) markPoolDirty(state, state.up[0]!);
}

/** Records how long a cell held its container, for sizing the prewarm pool by Little's law. */
export function recordContainerHoldTime(state: SchedulerState, heldMs: number): void {
  if (state.config.prewarmPool !== 'littles-law') return;
  rollWindow(state);
  state.pool.heldMs += heldMs;
  state.pool.completed++;
}

function rollWindow(state: SchedulerState): void {
  const half = Math.max(1, Math.floor(state.config.prewarmWindowMs / 2));
  const { pool } = state;
  const passed = Math.floor((state.now - pool.windowStart) / half);
  if (passed <= 0) return;
  const stale = passed > 1;
  pool.previousArrivals = stale ? 0 : pool.arrivals;
  pool.previousHeldMs = stale ? 0 : pool.heldMs;
  pool.previousCompleted = stale ? 0 : pool.completed;
  pool.arrivals = 0;
  pool.heldMs = 0;
  pool.completed = 0;
  pool.windowStart += passed * half;
}

function startPoolContainer(state: SchedulerState, host: Host): void {
  const container = createContainer(state, host, 'pool');
  host.poolStarting++;
  startContainer(state, container, 'cold', -1, 0);
}

/** A container of the pool has started. */
export function handlePoolContainerStarted(state: SchedulerState, container: Container): void {
  const host = state.hosts[container.host]!;
  host.poolStarting--;
  // A host that is draining or being released needs no prewarmed containers.
  if (host.state === 'up') returnToPool(state, host, container);
  else stopContainer(state, container);
}

/** Adds a container to the pool. Above `prewarmMaxPerHost`, stops the least recently used. */
export function returnToPool(state: SchedulerState, host: Host, container: Container): void {
  container.role = 'pool';
  container.session = -1;
  container.execution = -1;
  host.pool.push(container.id);
  state.totals.poolContainers++;
  state.index.touch(host);
  while (host.pool.length > perHost(state.config.prewarmMaxPerHost, host)) {
    const oldest = state.containers.get(host.pool[0]!)!;
    leavePool(state, host, oldest);
    stopContainer(state, oldest);
  }
}

/** Takes a container out of its host's pool. */
function leavePool(state: SchedulerState, host: Host, container: Container): void {
  if (!removeFrom(host.pool, container.id)) return;
  state.totals.poolContainers--;
  state.index.touch(host);
}

/** A container of the pool died, or never started. */
export function handlePoolContainerLost(state: SchedulerState, container: Container): void {
  const host = state.hosts[container.host]!;
  const neverStarted = container.state === 'starting';
  if (neverStarted) host.poolStarting--;
  else leavePool(state, host, container);
  forgetContainer(state, container);
  // After a failed start, wait for the host's next change before refilling, to avoid a retry loop.
  if (!neverStarted) markPoolDirty(state, host.id);
}

/**
 * Where a container comes from: newly created, the pool, or the pool after serving this session.
 */
export type ContainerStartKind = 'cold' | 'prewarmed' | 'same';

/** A container on the host for this session: from the pool when there is one, else a new one. */
export function obtainContainer(
  state: SchedulerState,
  host: Host,
  session: number,
  role: Container['role'],
): { container: Container; start: ContainerStartKind } {
  const pooled = takeFromPool(state, host, session);
  const container = pooled ?? createContainer(state, host, role);
  container.role = role;
  container.state = 'starting';
  container.session = session;
  if (pooled === undefined) return { container, start: 'cold' };
  return { container, start: pooled.lastSession === session ? 'same' : 'prewarmed' };
}

/**
 * Takes a container from the host's prewarm pool: one that last served this session if possible,
 * else the least recently used. Undefined if the pool is empty.
 */
function takeFromPool(state: SchedulerState, host: Host, session: number): Container | undefined {
  if (host.pool.length === 0) return undefined;
  let chosen = state.containers.get(host.pool[0]!)!;
  for (const id of host.pool) {
    const container = state.containers.get(id)!;
    if (container.lastSession === session) chosen = container;
  }
  leavePool(state, host, chosen);
  state.totals.warmStarts++;
  return chosen;
}

/**
 * Removes a departed host's prewarmed containers from the state, including those still starting.
 */
export function forgetPool(state: SchedulerState, host: Host): void {
  while (host.pool.length > 0) {
    const container = state.containers.get(host.pool[0]!)!;
    leavePool(state, host, container);
    forgetContainer(state, container);
  }
  if (host.poolStarting === 0) return;
  host.poolStarting = 0;
  for (const container of [...state.containers.values()]) {
    if (container.host === host.id && container.role === 'pool') forgetContainer(state, container);
  }
}

/** Stops the idle prewarmed containers of a host that is being drained or released. */
export function emptyPool(state: SchedulerState, host: Host): void {
  while (host.pool.length > 0) {
    const container = state.containers.get(host.pool[0]!)!;
    leavePool(state, host, container);
    stopContainer(state, container);
  }
}
