import { freeShares, type Host } from '../books/host-book.ts';
import { keeperOf } from '../books/keeper-book.ts';
import { ZERO } from '../books/resources.ts';
import type { Session } from '../books/session-book.ts';
import { type State, viewOf } from '../books/state.ts';
import { usedMbOf } from '../cards/keeping.ts';
import type { Config, HostType } from '../config/options.ts';
import { ratioWith } from '../hosts/subscription.ts';
import type {
  ClusterView,
  ExecutionView,
  HostView,
  NotebookView,
  PolicyOptions,
} from '../policies/views.ts';

/** Builds the views that a policy sees, as copies of the scheduler's state. */

/** Each list is made when the policy first reads it, so a view is valid during one call only. */
export class Cluster implements ClusterView {
  readonly nowMs: number;
  readonly config: Config;
  readonly options: PolicyOptions;
  readonly #state: State;
  #running: ExecutionView[] | undefined;
  #waiting: ExecutionView[] | undefined;
  #hosts: HostView[] | undefined;
  #notebooks: NotebookView[] | undefined;

  constructor(state: State) {
    this.#state = state;
    this.nowMs = state.now;
    this.config = state.config;
    this.options = state.policyOptions;
  }

  get running() {
    return (this.#running ??= this.#state.executions.slots
      .filter((execution) => execution.state === 'running')
      .sort((a, b) => a.id - b.id)
      .map((execution) => viewOf(execution, this.nowMs)));
  }

  get waiting() {
    return (this.#waiting ??= this.#state.queue.inOrder().map((execution) => viewOf(execution)));
  }

  get gpuMillis() {
    const { up, hosts } = this.#state;
    return up.reduce((sum, id) => sum + hosts[id]!.spec.gpuMillis, 0);
  }

  get idleGpuMillis() {
    const { up, hosts } = this.#state;
    return up.reduce((sum, id) => sum + hosts[id]!.idle.gpuMillis, 0);
  }

  get hosts() {
    const { up, pending, draining } = this.#state;
    return (this.#hosts ??= hostViews(this.#state, [...up, ...pending, ...draining]));
  }

  get notebooks() {
    const state = this.#state;
    this.#notebooks ??= state.openSessions.map((id) => notebookView(state, state.sessions[id]!));
    return this.#notebooks;
  }
}

/**
 * The view for `onTimer`. Policies written for earlier releases may spread or keep the view, so the
 * members that existed then are computed at once and made enumerable.
 */
export function timerView(state: State): ClusterView {
  const view = new Cluster(state);
  if (state.policy.whileIdle === true) return view;
  for (const name of ['running', 'waiting', 'gpuMillis', 'idleGpuMillis'] as const)
    Object.defineProperty(view, name, { value: view[name], enumerable: true });
  return view;
}

export function hostViews(state: State, ids: readonly number[]): HostView[] {
  const since = new Map<number, number>();
  for (const { state: at, host, executedAt } of state.executions.slots)
    if (at === 'running' && !(since.get(host)! <= executedAt)) since.set(host, executedAt);
  const types = state.hostTypes.map((type) => ({ ...type }));
  return ids.map((id) => hostView(state, state.hosts[id]!, types, since.get(id) ?? -1));
}

function hostView(state: State, host: Host, types: HostType[], busySinceMs: number): HostView {
  const isStarting = host.state === 'pending';
  return {
    id: host.id,
    state: isStarting ? 'starting' : host.state === 'up' ? 'up' : 'draining',
    type: types[host.type]!,
    gpuType: host.gpuType,
    gpuMillis: host.spec.gpuMillis,
    idleGpuMillis: host.idle.gpuMillis - (isStarting ? host.nominated.gpuMillis : 0),
    freeGpuMillis: state.config.deviceIds ? freeShares(host) : [],
    idleCpuMillis: host.idle.cpuMillis,
    idleMemoryMb: host.idle.memoryMb,
    idleVramMb: host.idle.vramMb,
    subscriptionRatio: ratioWith(state, host, ZERO),
    replicas: host.containers.length,
    prewarmed: host.pool.length,
    busySinceMs,
    requestedAtMs: host.requestedAt,
    upAtMs: host.upAt,
  };
}

export function notebookView(state: State, session: Session): NotebookView {
  const hosts: number[] = [];
  let isAsleep = state.keepsKernels;
  for (const { host, state: at } of session.replicas) {
    if (host !== -1) hosts.push(host);
    if (at !== 'recovering') isAsleep = false;
  }
  const executor = session.lastReplica === -1 ? -1 : session.replicas[session.lastReplica]?.host;
  const host = executor === undefined || executor === -1 ? undefined : state.hosts[executor];
  const keeper = host && keeperOf(host, session.lastContainer);
  return {
    session: session.id,
    user: session.user,
    state: session.active !== -1 ? 'busy' : isAsleep ? 'hibernated' : 'idle',
    idleSinceMs: session.lastActiveAt,
    cells: session.executed,
    gpuMillis: session.lastGpuMillis,
    modelMb: keeper === undefined ? 0 : usedMbOf(state, keeper),
    isPinned: session.pinned || keeper?.canRestart === false,
    isMoving: session.migrations.length > 0,
    hosts,
    executor: executor ?? -1,
  };
}
