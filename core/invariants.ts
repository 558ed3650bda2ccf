import { assert } from './errors.ts';
import { hasTooManyFailedStarts } from './kernels/kernel-and-replica-updates.ts';
import { LazyHostView, lazyHostViews } from './policy-calls/lazy-views.ts';
import { refreshNotebookLists } from './policy-calls/notebook-view-lists.ts';
import { ContendingUsers } from './state/contending-users.ts';
import { type Execution, hasRunInProgress, hostAllocationsOf } from './state/execution.ts';
import { isOnGpu } from './state/gpu.ts';
import { countBits, excludedGpuMillis, type Host } from './state/host.ts';
import {
  addInto,
  equalVectors,
  isNonNegative,
  type ResourceVector,
  resourceVector,
} from './state/resources.ts';
import { isBeingMoved } from './state/session.ts';
import type { SchedulerState } from './state/state.ts';
import { fairShareUserOf } from './state/user-fair-share.ts';

/** What sessions, executions and processes hold of one host, counted anew. */
interface Sums {
  readonly allocated: ResourceVector;
  readonly subscribed: ResourceVector;
  devices: number;
  running: number;
}

type SumsOn = (host: number) => Sums;

/** Asserts the invariants that must hold after every step. Costs a pass over the whole state. */
export function checkInvariants(state: SchedulerState): void {
  // Skip released hosts for speed: in a long run they are nearly the whole list.
  const hosts = state.hosts.filter((host) => host.state !== 'gone');
  const sums = new Map<number, Sums>();
  const on: SumsOn = (host) => sums.get(host) ?? sums.set(host, noSums()).get(host)!;
  sumSessions(state, on);
  sumExecutions(state, on);
  for (const host of hosts) {
    sumProcesses(state, host, on);
    sumSharedGpus(state, host, on);
    checkHost(state, host, on(host.id));
  }
  checkContainers(state, hosts);
  checkTotals(state, hosts);
  checkRunIndex(state);
  checkContenders(state);
  checkHostWindows(state);
  checkNotebookLists(state);
}

function noSums(): Sums {
  return {
    allocated: resourceVector(0, 0, 0, 0),
    subscribed: resourceVector(0, 0, 0, 0),
    devices: 0,
    running: 0,
  };
}

function sumSessions(state: SchedulerState, on: SumsOn): void {
  for (const session of state.sessions) {
    if (session === undefined || session.state === 'closed') continue;
    const hosts = new Set<number>();
    for (const [index, replica] of session.replicas.entries()) {
      if (replica.state === 'missing') continue;
      assert(!hosts.has(replica.host), `session ${session.id}: two replicas on ${replica.host}`);
      hosts.add(replica.host);
      addInto(on(replica.host).subscribed, session.need);
      const container = state.containers.get(replica.container);
      assert(container?.host === replica.host, `session ${session.id}: replica ${index} astray`);
      if (state.reserves) {
        addInto(on(replica.host).allocated, session.need);
        claimDevices(on, replica.host, replica.devices, session.id);
      }
    }
    for (const migration of session.migrations) {
      assert(!hosts.has(migration.host), `session ${session.id}: migrates to a host it is on`);
      hosts.add(migration.host);
      addInto(on(migration.host).subscribed, session.need);
    }
    const forgotten = session.replicas.some(
      ({ state: place }, index) =>
        place === 'missing' &&
        !session.isAway &&
        session.waitingSince === -1 &&
        !hasTooManyFailedStarts(state, session) &&
        !isBeingMoved(session, index),
    );
    assert(!forgotten, `session ${session.id}: a missing replica that nothing will place`);
    assert(
      session.waitingSince === -1 || state.placementQueue.has(session),
      `session ${session.id}: waits for hosts outside the queue`,
    );
  }
}

function sumExecutions(state: SchedulerState, on: SumsOn): void {
  let waiting = 0;
  for (const execution of state.executions.slots) {
    if (execution.state === 'done') continue;
    const session = state.sessions[execution.session]!;
    const isActive = session.active === execution.slot;
    assert(
      isActive || session.queue.includes(execution.slot),
      `execution ${execution.id}: its session does not know it`,
    );
    const isQueued = execution.state === 'gpu-wait' || execution.state === 'suspended';
    if (isQueued) waiting++;
    const isNominee = execution.nomination !== undefined;
    const isListed = isNominee === state.nominees.includes(execution) && (isQueued || !isNominee);
    assert(isListed, `execution ${execution.id}: has reserved GPUs without waiting for them`);
    const isHeldBack = execution.state !== 'quota-wait' || execution.isOverQuota === true;
    assert(isHeldBack, `execution ${execution.id}: waits for a quota that has room for it`);
    if (execution.state === 'suspended') checkSuspended(state, execution);
    assert(execution.state !== 'new', `execution ${execution.id}: nothing will start it`);
    assert(
      isQueued === (execution.waitingSince !== -1),
      `execution ${execution.id}: waits without being in the queue`,
    );
    const runs = execution.state === 'running' || execution.state === 'suspending';
    if (runs) for (const { host } of hostAllocationsOf(execution)) on(host).running++;
    assert(!runs || isActive, `execution ${execution.id}: runs beside another of its kernel`);
    if (execution.state === 'kernel-wait' && isActive) {
      const coming = session.waitingSince !== -1 || session.replicas.length > 0;
      assert(coming, `execution ${execution.id}: waits for a kernel that will not come`);
    }
    if (execution.host === -1 || state.reserves || execution.claim !== undefined) continue;
    let gpuMillis = 0;
    for (const part of hostAllocationsOf(execution)) {
      gpuMillis += part.need.gpuMillis;
      addInto(on(part.host).allocated, part.need);
      claimDevices(on, part.host, part.devices, execution.session);
    }
    assert(gpuMillis === execution.need.gpuMillis, `execution ${execution.id}: lacks a part`);
  }
  assert(waiting === state.queue.size, 'the queue holds other executions than those that wait');
}

function checkSuspended(state: SchedulerState, execution: Execution): void {
  const { id, host, ticket, turn, container, ranOn } = execution;
  assert(
    host === -1 && turn?.pause !== undefined && turn.slice === undefined,
    `execution ${id}: is suspended, and holds GPUs`,
  );
  const isThere = ticket !== 0 && state.containers.get(container)?.host === ranOn;
  assert(isThere, `execution ${id}: is suspended in a container that is gone`);
  const failed = turn.pause.devices & state.hosts[ranOn]!.excludedDevices;
  assert(failed === 0, `execution ${id}: waits for a GPU that is excluded`);
}

function sumProcesses(state: SchedulerState, host: Host, on: SumsOn): void {
  on(host.id).allocated.gpuMillis += 1000 * countBits(host.heldDevices);
  claimDevices(on, host.id, host.heldDevices, -1);
  for (const proc of host.processes) {
    const { container, held, canPark, canRestart } = proc;
    const place = `host ${host.id}: the kernel in container ${container}`;
    assert(state.containers.get(container)?.host === host.id, `${place} is astray`);
    assert((held & ~host.heldDevices) === 0, `${place} holds what is not allocated`);
    const isFixed = isOnGpu(proc) && (proc.isBusy || !(canPark || canRestart));
    assert(!isFixed || (proc.devices & host.freeDevices) === 0, `${place} is on a free GPU`);
  }
}

function sumSharedGpus(state: SchedulerState, host: Host, on: SumsOn): void {
  if (!state.sharesGpus) return;
  const sharers = state.runs!.on(host.id).filter(({ claim }) => claim !== undefined);
  for (const { claim, container } of host.processes) {
    const runs = sharers.some((each) => each.container === container);
    assert(runs || claim === undefined, `host ${host.id}: a claim has outlived its cell`);
  }
  for (const [gpu, { cells }] of host.gpus.entries()) {
    const counted = sharers.filter(({ sharedDevice }) => sharedDevice === gpu).length;
    assert(cells === counted, `host ${host.id}: count of the cells that share GPU ${gpu}`);
    if (cells === 0) continue;
    on(host.id).allocated.gpuMillis += 1000;
    claimDevices(on, host.id, 1 << gpu, -1);
  }
}

function claimDevices(on: SumsOn, host: number, mask: number, session: number): void {
  assert((on(host).devices & mask) === 0, `host ${host}: a device is leased twice (${session})`);
  on(host).devices |= mask;
}

function checkHost(state: SchedulerState, host: Host, sums: Sums): void {
  const { allocated, subscribed, devices, running } = sums;
  const place = `host ${host.id}`;
  assert(host.running === running, `${place}: count of running executions`);
  assert(isNonNegative(host.idle), `${place}: negative idle`);
  assert(
    equalVectors(host.allocated, allocated),
    `${place}: allocated is not the sum of its parts`,
  );
  assert(equalVectors(host.subscribed, subscribed), `${place}: subscribed is not the sum`);
  const sum = resourceVector(0, 0, excludedGpuMillis(host), 0);
  addInto(sum, host.idle);
  addInto(sum, host.allocated);
  assert(equalVectors(sum, host.spec), `${place}: idle + allocated + excluded is not spec`);
  if (!state.config.deviceIds) return;
  const inUse = host.freeDevices & (devices | host.excludedDevices);
  assert(inUse === 0, `${place}: a leased or excluded device is free`);
  let whole = 0;
  for (let mask = devices; mask !== 0; mask &= mask - 1) whole += 1000;
  const shares = host.sharedMillis.reduce((total, used) => total + used, 0);
  for (const used of host.sharedMillis) assert(used >= 0 && used <= 1000, `${place}: shares`);
  assert(whole + shares === host.allocated.gpuMillis, `${place}: devices and GPUs differ`);
}

function checkContainers(state: SchedulerState, hosts: readonly Host[]): void {
  let pooled = 0;
  for (const host of hosts) {
    pooled += host.pool.length;
    for (const id of [...host.pool, ...host.containers]) {
      assert(state.containers.get(id)?.host === host.id, `host ${host.id}: container ${id} astray`);
    }
    assert(host.poolStarting >= 0 && host.poolTaken >= 0, `host ${host.id}: counts of the pool`);
  }
  assert(pooled === state.totals.poolContainers, 'count of prewarmed containers');
}

function checkTotals(state: SchedulerState, hosts: readonly Host[]): void {
  const { totals } = state;
  let provisioned = 0;
  let leased = 0;
  let subscribed = 0;
  for (const host of hosts) {
    if (host.state === 'pending') continue;
    provisioned += host.spec.gpuMillis;
    leased += host.allocated.gpuMillis;
    subscribed += host.subscribed.gpuMillis;
  }
  assert(provisioned === totals.provisionedGpuMillis, 'total of provisioned GPUs');
  assert(leased === totals.allocatedGpuMillis, 'total of allocated GPUs');
  assert(subscribed === totals.subscribedGpuMillis, 'total of subscribed GPUs');
  let demanded = 0;
  for (const session of state.sessions) {
    if (session !== undefined && session.state !== 'closed') demanded += session.need.gpuMillis;
  }
  assert(demanded === totals.demandedGpuMillis, 'total of demanded GPUs');
  assert(
    state.up.length <= state.bounds.max && totals.hosts <= state.bounds.max,
    'more hosts than the maximum',
  );
}

function checkRunIndex({ runs, hosts, executions }: SchedulerState): void {
  if (runs === undefined) return;
  const underWay = executions.slots.filter(hasRunInProgress);
  const indexed = hosts.reduce((sum, { id }) => sum + runs.on(id).length, 0);
  const hasAll = underWay.every((each) => runs.on(each.ranOn).includes(each));
  assert(hasAll && indexed === underWay.length, 'index of the runs on each host');
}

/** Fails if a host was changed without a call of `HostIndex.touch`. */
function checkHostWindows(state: SchedulerState): void {
  if (state.runs === undefined) return;
  for (const cached of lazyHostViews(state, state.up.concat(state.pending, state.draining))) {
    const fresh = new LazyHostView(state, state.hosts[cached.id]!).refresh(0);
    const isCurrent =
      cached.state === fresh.state &&
      cached.idleGpuMillis === fresh.idleGpuMillis &&
      cached.subscriptionRatio === fresh.subscriptionRatio;
    assert(isCurrent, 'cached view of a host');
  }
}

function checkNotebookLists(state: SchedulerState): void {
  if (state.changedSessions === undefined) return;
  const { open, idleGroups } = refreshNotebookLists(state);
  const isOpen = open.every(({ session }) => state.sessions[session]!.state !== 'closed');
  assert(isOpen && open.length === state.totals.sessionsOpen, 'list of the open notebooks');
  let unfiled = open.filter((notebook) => notebook.state !== 'busy').length;
  for (const { gpuMillis, isNew, notebooks, idleSinceMs } of idleGroups)
    notebooks.forEach((notebook, at) => {
      unfiled--;
      const belongs = notebook.gpuMillis === gpuMillis && (notebook.cells === 0) === isNew;
      const isIdle = notebook.state !== 'busy' && notebook.idleSinceMs === idleSinceMs[at];
      assert(belongs && isIdle, 'group of an idle notebook');
    });
  assert(unfiled === 0, 'number of the idle notebooks');
}

function checkContenders({ contenders, shares, sessions, executions }: SchedulerState): void {
  if (contenders === undefined) return;
  const recounted = new ContendingUsers(shares);
  for (const execution of executions.slots) {
    const session = sessions[execution.session];
    if (session?.active !== execution.slot) continue;
    recounted.add(session, execution);
    assert(contenders.cellsOf(fairShareUserOf(session)).includes(execution), 'cells to rank');
  }
  assert(contenders.totalWeight() === recounted.totalWeight(), 'total weight of the active users');
}
