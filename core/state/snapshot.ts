import { NbosError } from '../errors.ts';
import type { PolicyState } from '../policies/policy.ts';
import type { Container } from './container.ts';
import { type Execution, isUnderWay, newExecution, type Sharing } from './execution.ts';
import type { TrackedProcess } from './gpu.ts';
import type { Host } from './host.ts';
import type { Marks } from './marks.ts';
import type { Session } from './session.ts';
import { newTurn, type Share, type TimeSlice, type Turn } from './share.ts';
import type { PoolEstimate, Scaling, State } from './state.ts';
import type { Totals } from './totals.ts';

/**
 * Version of the snapshot format; newer snapshots are refused. Version 3 added the processes that
 * keep GPU memory. Version 4 gave each process a state, and each GPU its memory. Version 5 added
 * the hosts' own descriptions. Version 6 replaced the reservations of fair sharing by nominations.
 */
export const SNAPSHOT_VERSION = 6;
const OLDEST_VERSION = 2;

/** The scheduler's whole state as plain JSON data, from which a scheduler can be restored. */
export interface Snapshot {
  readonly version: number;
  readonly policy: string;
  readonly now: number;
  readonly hosts: readonly Host[];
  readonly up: readonly number[];
  readonly pending: readonly number[];
  readonly draining: readonly number[];
  readonly hostsOfType: readonly number[];
  readonly containers: readonly Container[];
  readonly nextContainer: number;
  readonly sessions: readonly (Session | null)[];
  readonly executions: {
    readonly slots: readonly Execution[];
    readonly free: readonly number[];
    readonly nextId: number;
    readonly nextTicket: number;
  };
  readonly totals: Totals;
  readonly scaling: Scaling;
  readonly pool: PoolEstimate;
  readonly placementQueue: readonly number[];
  readonly policyTimerArmed: boolean;
  readonly marks: Marks;
  readonly inBatch: boolean;
  readonly policyState: PolicyState;
  readonly reservations: number;
  /** present only on a live site */
  readonly live?: Pick<State, 'site' | 'hostTypes' | 'bounds'>;
  /** the users' fair-share state; present only while users take turns */
  readonly turns?: { readonly shares: readonly Share[]; readonly isTimerArmed: boolean };
}

/** A deep copy of the state; later steps do not change it. */
export function takeSnapshot(state: State): Snapshot {
  const snapshot: Snapshot = {
    version: SNAPSHOT_VERSION,
    policy: state.policy.name,
    now: state.now,
    // Do not save the hosts' positions in the search index: `restoreState` assigns new ones.
    hosts: state.hosts.map((host) => ({ ...host, leaf: -1 })),
    up: state.up,
    pending: state.pending,
    draining: state.draining,
    hostsOfType: state.hostsOfType,
    containers: [...state.containers.values()],
    nextContainer: state.nextContainer,
    sessions: Array.from(state.sessions, (session) => session ?? null),
    executions: state.executions,
    totals: state.totals,
    scaling: state.scaling,
    pool: state.pool,
    placementQueue: state.placementQueue,
    policyTimerArmed: state.policyTimerArmed,
    marks: state.marks,
    inBatch: state.inBatch,
    policyState: state.policyState,
    reservations: state.reservations,
    ...(state.site && {
      live: { site: state.site, hostTypes: state.hostTypes, bounds: state.bounds },
    }),
    ...(state.takesTurns && {
      turns: { shares: [...state.shares.values()], isTimerArmed: state.turnTimerArmed },
    }),
  };
  return JSON.parse(JSON.stringify(snapshot)) as Snapshot;
}

/** Fills a new scheduler state from a snapshot, and rebuilds the host index and the wait queue. */
export function restoreState(state: State, source: Snapshot): void {
  if (!(source.version >= OLDEST_VERSION && source.version <= SNAPSHOT_VERSION)) {
    throw new NbosError(
      'format-version',
      `the snapshot has version ${source.version}, this build reads ${OLDEST_VERSION} to ${SNAPSHOT_VERSION}`,
      'Use the version that wrote it.',
    );
  }
  if (source.policy !== state.policy.name) {
    throw new NbosError(
      'snapshot-invalid',
      `the snapshot was taken under policy ${source.policy}, not ${state.policy.name}`,
      'Restore it under the policy that took it.',
    );
  }
  const copy = JSON.parse(JSON.stringify(source)) as Snapshot;
  if (copy.version === 2) upgradeFrom2(copy);
  if (copy.version <= 3) upgradeFrom3(copy);
  if (copy.version <= 5) upgradeFrom5(copy);
  if (state.takesTurns && copy.turns === undefined) beginTurns(copy);
  state.now = copy.now;
  Object.assign(state, copy.live);
  state.hosts.push(...copy.hosts);
  state.up.push(...copy.up);
  state.pending.push(...copy.pending);
  state.draining.push(...copy.draining);
  state.hostsOfType.splice(0, state.hostsOfType.length, ...copy.hostsOfType);
  for (const container of copy.containers) state.containers.set(container.id, container);
  state.nextContainer = copy.nextContainer;
  for (const session of copy.sessions) state.sessions.push(session ?? undefined);
  // JSON omits undefined fields. Restoring them keeps the order of fields, which effects show.
  for (const stored of copy.executions.slots)
    state.executions.slots.push(Object.assign(newExecution(stored.slot), stored));
  state.executions.free.push(...copy.executions.free);
  state.executions.nextId = copy.executions.nextId;
  state.executions.nextTicket = copy.executions.nextTicket;
  Object.assign(state.totals, copy.totals);
  Object.assign(state.scaling, copy.scaling);
  Object.assign(state.pool, copy.pool);
  state.placementQueue.push(...copy.placementQueue);
  for (const id of state.placementQueue) {
    const { waitingAs } = state.sessions[id]!;
    state.placementNeeds.set(waitingAs, (state.placementNeeds.get(waitingAs) ?? 0) + 1);
  }
  state.policyTimerArmed = copy.policyTimerArmed;
  Object.assign(state.marks, copy.marks);
  state.inBatch = copy.inBatch;
  for (const key of Object.keys(state.policyState)) delete state.policyState[key];
  Object.assign(state.policyState, copy.policyState);
  state.reservations = copy.reservations;
  for (const share of copy.turns?.shares ?? []) state.shares.set(share.user, share);
  state.turnTimerArmed = copy.turns?.isTimerArmed ?? false;
  state.hasQuotas = copy.sessions.some((session) => session?.quota !== undefined);
  for (const host of state.hosts) {
    if (host.state !== 'gone') state.index.expect(host);
    if (host.state === 'up') state.index.add(host);
  }
  for (const execution of state.executions.slots) {
    if (execution.waitingSince !== -1) state.queue.add(execution);
    if (isUnderWay(execution)) state.runs?.add(execution);
    const session = state.sessions[execution.session];
    if (session?.active === execution.slot) state.contenders?.add(session, execution);
    if (execution.nomination !== undefined) state.nominees.push(execution);
  }
  state.nominees.sort((a, b) => a.id - b.id);
}

/**
 * Adds the fields that a version 2 snapshot lacks, in place. Fields of `totals`, `marks` and
 * `scaling` that are not set here keep their initial values when the snapshot is restored.
 */
function upgradeFrom2({ hosts, sessions, executions, totals }: Snapshot): void {
  const used = hosts.filter(({ allocated }) => allocated.gpuMillis > 0);
  totals.usedHostGpuMillis = used.reduce((sum, { spec }) => sum + spec.gpuMillis, 0);
  for (const session of sessions)
    if (session !== null)
      Object.assign(session, { user: -1, lastGpuMillis: session.need.gpuMillis });
  for (const host of hosts) Object.assign(host, { heldDevices: 0, keepers: [], turns: 0 });
  for (const execution of executions.slots)
    Object.assign(execution, { awaitedOwnCard: false, isOverLimit: false, idleMs: 0 });
}

/** A process as version 3 stored it in `Host.keepers`. */
type Keeper = TrackedProcess & Record<'isKnown' | 'isParked' | 'isStuck' | 'hasEnded', boolean>;

function upgradeFrom3({ hosts, executions }: Snapshot): void {
  for (const execution of executions.slots) Object.assign(execution, { slowedMs: 0 });
  for (const host of hosts as readonly (Host & { keepers?: Keeper[] })[]) {
    Object.assign(host, { gpus: [], reviewAt: -1, processes: host.keepers!.map(processOfKeeper) });
    delete host.keepers;
  }
}

function processOfKeeper({
  isKnown,
  isParked,
  isStuck,
  hasEnded,
  ...rest
}: Keeper): TrackedProcess {
  if (!isKnown) return { ...rest, state: hasEnded ? 'ended' : 'unbound' };
  if (isParked) return { ...rest, state: 'parked' };
  return { ...rest, state: isStuck ? 'stuck' : 'resident' };
}

/** An execution and its `turn` as version 5 stored them. */
type FlatExecution = Execution &
  Sharing & { mayShare?: boolean; deferredAt?: number; nextTry?: object; turn?: FlatTurn };
type FlatTurn = Turn &
  Omit<TimeSlice, 'since'> &
  Record<'runsSince' | 'stoppedAt' | 'devices', number>;

/** Drops the reservations of fair sharing, which held no plan. Waiting cells preempt again. */
function upgradeFrom5(snapshot: Snapshot): void {
  const { hosts, executions, turns } = snapshot;
  for (const gpu of hosts.flatMap(({ gpus }) => gpus)) Reflect.deleteProperty(gpu, 'reservedFor');
  const slots = (executions.slots as FlatExecution[]).map(groupedExecution);
  Object.assign(executions, { slots });
  if (turns !== undefined) dropReservedHosts(snapshot);
}

function dropReservedHosts(snapshot: Snapshot): void {
  for (const host of snapshot.hosts) host.reservedFor = -1;
  for (const { reserved } of snapshot.executions.slots) reserved.length = 0;
  Object.assign(snapshot, { reservations: 0 });
}

/**
 * Adds the missing `turn` state to the cells of a snapshot in which users did not take turns.
 * Version 0.7.0 and earlier wrote such snapshots for every `queueOrder` other than `fair`.
 */
function beginTurns(snapshot: Snapshot): void {
  dropReservedHosts(snapshot);
  for (const cell of snapshot.executions.slots) {
    cell.turn ??= newTurn(false);
    if (cell.state === 'running')
      cell.turn.slice ??= { since: cell.executedAt, charged: 0, earlyUntil: -1, protectedUntil: 0 };
  }
}

function groupedExecution(flat: FlatExecution): Execution {
  const { mayShare, repeat, sweep, givingWay, deferredAt: _at, nextTry: _try, ...execution } = flat;
  if (mayShare) execution.sharing = { repeat, sweep, ...(givingWay && { givingWay }) };
  if (flat.turn === undefined) return execution;
  const { runsSince, charged, earlyUntil, protectedUntil, stoppedAt, devices, ...turn } = flat.turn;
  if (flat.state === 'running' || flat.state === 'suspending')
    turn.slice = { since: runsSince, charged, earlyUntil, protectedUntil };
  if (stoppedAt !== -1) turn.pause = { since: stoppedAt, devices };
  return { ...execution, turn };
}
