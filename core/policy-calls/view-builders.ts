import type { Config, HostType } from '../config/options.ts';
import type { IdleNotebookGroup, ViewWithIdleGroups } from '../policies/idle-notebook-groups.ts';
import { POLICIES } from '../policies/index.ts';
import type {
  ClusterView,
  ExecutionView,
  HostView,
  NotebookView,
  PolicyOptions,
} from '../policies/views.ts';
import type { Session } from '../state/session.ts';
import { executionViewOf, type SchedulerState } from '../state/state.ts';
import { LazyNotebookView, lazyHostViews } from './lazy-views.ts';
import { refreshNotebookLists } from './notebook-view-lists.ts';

/** Builds the views that a policy sees. */

/** The policy hook, such as `onTimer`, that will read a view of the cluster. */
type Reader = (...values: never[]) => unknown;

/**
 * The hook functions of the built-in policies. They only read a view during the call, so they get
 * live views of the scheduler's state (lazy-views.ts). A user's hook may spread, keep or change a
 * view, so it gets copies.
 */
const BUILT_IN = new Set<unknown>(
  Object.values(POLICIES).flatMap((policy) =>
    Object.values(policy).filter((member) => typeof member === 'function'),
  ),
);

/**
 * A policy's view of the cluster. The lists of cells, hosts and notebooks are built when the policy
 * first reads them, so the view is valid during one call of the policy only.
 */
class Cluster implements ViewWithIdleGroups {
  readonly nowMs: number;
  readonly config: Config;
  readonly options: PolicyOptions;
  readonly #state: SchedulerState;
  readonly #reader: Reader;
  #running: ExecutionView[] | undefined;
  #waiting: ExecutionView[] | undefined;
  #hosts: HostView[] | undefined;
  #notebooks: readonly NotebookView[] | undefined;

  constructor(state: SchedulerState, reader: Reader) {
    this.#reader = reader;
    this.#state = state;
    this.nowMs = state.now;
    this.config = state.config;
    this.options = state.policyOptions;
  }

  get running() {
    return (this.#running ??= this.#state.executions.slots
      .filter((execution) => execution.state === 'running')
      .sort((a, b) => a.id - b.id)
      .map((execution) => executionViewOf(execution, this.nowMs)));
  }

  get waiting() {
    return (this.#waiting ??= this.#state.queue
      .inOrder()
      .map((execution) => executionViewOf(execution)));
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
    return (this.#hosts ??= hostViews(this.#state, up.concat(pending, draining), this.#reader));
  }

  get notebooks() {
    if (BUILT_IN.has(this.#reader)) return refreshNotebookLists(this.#state).open;
    return (this.#notebooks ??= refreshNotebookLists(this.#state).open.map(copyNotebook));
  }

  get idleGroups(): readonly IdleNotebookGroup[] {
    return refreshNotebookLists(this.#state).idleGroups;
  }
}

/** The view for one call. A user's function gets a plain object, which it may spread or wrap. */
export function clusterView(state: SchedulerState, reader: Reader): ClusterView {
  const cluster = new Cluster(state, reader);
  if (BUILT_IN.has(reader)) return cluster;
  const view = { ...cluster };
  for (const name of LAZY_MEMBERS)
    Object.defineProperty(view, name, {
      get: () => cluster[name],
      enumerable: true,
      configurable: true,
    });
  return view as ClusterView;
}

const LAZY_MEMBERS = [
  'running',
  'waiting',
  'gpuMillis',
  'idleGpuMillis',
  'hosts',
  'notebooks',
] as const;

/**
 * The view for `onTimer`. Policies written for earlier releases may spread or keep the view, so the
 * members that existed then are computed at once and made enumerable.
 */
export function clusterViewForTimer(state: SchedulerState): ClusterView {
  const view = clusterView(state, state.policy.onTimer!);
  if (state.policy.whileIdle === true) return view;
  for (const name of ['running', 'waiting', 'gpuMillis', 'idleGpuMillis'] as const)
    Object.defineProperty(view, name, { value: view[name], enumerable: true });
  return view;
}

export function hostViews(
  state: SchedulerState,
  ids: readonly number[],
  reader: Reader,
): HostView[] {
  const windows = lazyHostViews(state, ids);
  if (BUILT_IN.has(reader)) return windows;
  const types = state.hostTypes.map((type) => ({ ...type }));
  return windows.map((host) => copyHost(host, types[state.hosts[host.id]!.type]!));
}

export function notebookView(
  state: SchedulerState,
  session: Session,
  reader: Reader,
): NotebookView {
  const notebook = new LazyNotebookView(state, session);
  return BUILT_IN.has(reader) ? notebook : copyNotebook(notebook);
}

function copyHost(host: HostView, type: HostType): HostView {
  return {
    id: host.id,
    state: host.state,
    type,
    gpuType: host.gpuType,
    gpuMillis: host.gpuMillis,
    idleGpuMillis: host.idleGpuMillis,
    warmGpuMillis: host.warmGpuMillis,
    freeGpuMillis: host.freeGpuMillis,
    idleCpuMillis: host.idleCpuMillis,
    idleMemoryMb: host.idleMemoryMb,
    idleVramMb: host.idleVramMb,
    gpus: host.gpus,
    subscriptionRatio: host.subscriptionRatio,
    replicas: host.replicas,
    prewarmed: host.prewarmed,
    busySinceMs: host.busySinceMs,
    requestedAtMs: host.requestedAtMs,
    upAtMs: host.upAtMs,
  };
}

function copyNotebook(notebook: NotebookView): NotebookView {
  return {
    session: notebook.session,
    user: notebook.user,
    state: notebook.state,
    idleSinceMs: notebook.idleSinceMs,
    cells: notebook.cells,
    gpuMillis: notebook.gpuMillis,
    modelMb: notebook.modelMb,
    isPinned: notebook.isPinned,
    isMoving: notebook.isMoving,
    hosts: [...notebook.hosts],
    executor: notebook.executor,
  };
}
