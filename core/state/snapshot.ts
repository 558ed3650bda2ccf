import { NbosError } from '../errors.ts';
import type { PolicyState } from '../policies/policy.ts';
import type { ClusterTotals } from './cluster-totals.ts';
import type { Container } from './container.ts';
import type { DirtyMarks } from './dirty-marks.ts';
import { type Execution, hasRunInProgress, newExecution } from './execution.ts';
import type { Host } from './host.ts';
import type { Session } from './session.ts';
import type { AutoscalerState, PrewarmPoolStatistics, SchedulerState } from './state.ts';
import type { UserShare } from './user-fair-share.ts';

/**
 * Version of the snapshot format. Only this version can be restored: a journal with another one
 * opens from its recorded decisions, which `record/journal-history.ts` reads.
 */
export const SNAPSHOT_VERSION = 6;

/** The scheduler's whole state as plain JSON data, from which a scheduler can be restored. */
export interface SchedulerSnapshot {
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
  readonly totals: ClusterTotals;
  readonly scaling: AutoscalerState;
  readonly pool: PrewarmPoolStatistics;
  readonly placementQueue: readonly number[];
  readonly policyTimerArmed: boolean;
  readonly marks: DirtyMarks;
  readonly inBatch: boolean;
  readonly policyState: PolicyState;
  readonly reservations: number;
  /** present only on a live site */
  readonly live?: Pick<SchedulerState, 'site' | 'hostTypes' | 'bounds'>;
  /** the users' fair-share state; present only while users take turns */
  readonly turns?: { readonly shares: readonly UserShare[]; readonly rankingAt?: number };
}

/** A deep copy of the state; later steps do not change it. */
export function takeSnapshot(state: SchedulerState): SchedulerSnapshot {
  const snapshot: SchedulerSnapshot = {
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
    placementQueue: Array.from(state.placementQueue, ({ id }) => id),
    policyTimerArmed: state.policyTimerArmed,
    marks: state.marks,
    inBatch: state.inBatch,
    policyState: state.policyState,
    reservations: state.reservations,
    ...(state.site && {
      live: { site: state.site, hostTypes: state.hostTypes, bounds: state.bounds },
    }),
    ...(state.takesTurns && {
      turns: { shares: [...state.shares.values()], rankingAt: state.rankingAt },
    }),
  };
  return JSON.parse(JSON.stringify(snapshot)) as SchedulerSnapshot;
}

/** Fills a new scheduler state from a snapshot, and rebuilds the host index and the wait queue. */
export function restoreState(state: SchedulerState, source: SchedulerSnapshot): void {
  if (source.version !== SNAPSHOT_VERSION) {
    throw new NbosError(
      'format-version',
      `the snapshot has version ${source.version}, this build reads ${SNAPSHOT_VERSION}`,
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
  if (state.takesTurns && source.turns === undefined) {
    throw new NbosError(
      'snapshot-invalid',
      'the snapshot was taken while users did not take turns',
      'Restore it under the options with which it was taken.',
    );
  }
  const copy = JSON.parse(JSON.stringify(source)) as SchedulerSnapshot;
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
  for (const id of copy.placementQueue) {
    const session = state.sessions[id]!;
    state.placementQueue.add(session, state.executions.slots[session.active]?.isOverLimit === true);
    state.placementQueue.hasSmallCells = true;
  }
  state.policyTimerArmed = copy.policyTimerArmed;
  Object.assign(state.marks, copy.marks);
  state.inBatch = copy.inBatch;
  for (const key of Object.keys(state.policyState)) delete state.policyState[key];
  Object.assign(state.policyState, copy.policyState);
  state.reservations = copy.reservations;
  for (const share of copy.turns?.shares ?? []) state.shares.set(share.user, share);
  state.rankingAt = copy.turns?.rankingAt ?? -1;
  state.hasQuotas = copy.sessions.some((session) => session?.quota !== undefined);
  for (const host of state.hosts) {
    if (host.state !== 'gone') state.index.expect(host);
    if (host.state === 'up') state.index.add(host);
  }
  for (const execution of state.executions.slots) {
    const session = state.sessions[execution.session];
    if (execution.waitingSince !== -1) {
      state.queue.add(execution);
      state.contenders?.watch(session!);
    }
    if (hasRunInProgress(execution)) state.runs?.add(execution);
    if (session?.active === execution.slot) state.contenders?.add(session, execution);
    if (execution.reserved.length > 0) state.reservers.add(execution);
    if (execution.nomination !== undefined) state.nominees.push(execution);
  }
  state.nominees.sort((a, b) => a.id - b.id);
}
