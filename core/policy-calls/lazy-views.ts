import type { HostType } from '../config/options.ts';
import { freeGpuMbForProcess, gpuView } from '../gpus/policy-gpu-views.ts';
import { tensorAndCacheMbOf } from '../gpus/process-tracking.ts';
import { warmGpuMillis } from '../gpus/save-and-move-estimates.ts';
import { subscriptionRatioWith } from '../hosts/subscription-ratio.ts';
import type { ExecutorView, GpuView, NotebookView } from '../policies/views.ts';
import { isShareable, processInContainer, type TrackedProcess } from '../state/gpu.ts';
import { freeMillisPerGpu, type Host } from '../state/host.ts';
import { ZERO_RESOURCES } from '../state/resources.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/**
 * A window is a view of the scheduler's current state. It is made once and reused for every call of
 * a policy, so it cannot be spread, changed, or kept as a record of the past.
 */

/**
 * A policy's view of one host. The members that policies read from every host are cached in fields,
 * which `lazyHostViews` refreshes. The other members are getters.
 */
export class LazyHostView implements ExecutorView {
  readonly id: number;
  gpuMillis: number;
  state: ExecutorView['state'] = 'starting';
  idleGpuMillis = 0;
  subscriptionRatio = 0;
  upAtMs = -1;
  private revision = -1;
  /**
   * whether this host's replica ran the kernel's last cell; set for each call of `policy.executor`
   */
  isLast = false;
  /** estimated time to start the cell on this host; set for each call of `policy.executor` */
  startMs = 0;
  private readonly schedulerState: SchedulerState;
  private readonly host: Host;

  constructor(state: SchedulerState, host: Host) {
    this.id = host.id;
    this.gpuMillis = host.spec.gpuMillis;
    this.schedulerState = state;
    this.host = host;
  }

  /** Updates the cached members, unless the host's revision in the host index is unchanged. */
  refresh(revision: number): this {
    if (revision === this.revision) return this;
    const { host } = this;
    const isPending = host.state === 'pending';
    // The index does not track the GPUs promised on a pending host, so never cache such a host.
    this.revision = isPending ? -1 : revision;
    this.state = host.state === 'up' ? 'up' : isPending ? 'starting' : 'draining';
    this.idleGpuMillis = host.idle.gpuMillis - (isPending ? host.nominated.gpuMillis : 0);
    this.subscriptionRatio = subscriptionRatioWith(this.schedulerState, host, ZERO_RESOURCES);
    this.upAtMs = host.upAt;
    this.gpuMillis = host.spec.gpuMillis;
    return this;
  }

  get type(): HostType {
    return this.schedulerState.hostTypes[this.host.type]!;
  }
  get gpuType(): string {
    return this.host.gpuType;
  }
  get warmGpuMillis(): number {
    return warmGpuMillis(this.schedulerState, this.host);
  }
  get freeGpuMillis(): number[] {
    return this.schedulerState.config.deviceIds ? freeMillisPerGpu(this.host) : [];
  }
  get idleCpuMillis(): number {
    return this.host.idle.cpuMillis;
  }
  get idleMemoryMb(): number {
    return this.host.idle.memoryMb;
  }
  get idleVramMb(): number {
    const { host } = this;
    if (!this.schedulerState.sharesGpus || !host.gpus.some(isShareable)) return host.idle.vramMb;
    return host.gpus.reduce((sum, _, gpu) => sum + freeGpuMbForProcess(host, gpu), 0);
  }
  get gpus(): GpuView[] {
    const { schedulerState: state, host } = this;
    return state.sharesGpus ? host.gpus.map((_, gpu) => gpuView(state, host, gpu)) : [];
  }
  get replicas(): number {
    return this.host.containers.length;
  }
  get prewarmed(): number {
    return this.host.pool.length;
  }
  get busySinceMs(): number {
    let since = -1;
    for (const { state, executedAt } of this.schedulerState.runs!.on(this.id))
      if (state === 'running' && (since === -1 || executedAt < since)) since = executedAt;
    return since;
  }
  get requestedAtMs(): number {
    return this.host.requestedAt;
  }
}

/** A policy's view of one notebook, whose getters read the scheduler's current state. */
export class LazyNotebookView implements NotebookView {
  readonly session: number;
  private readonly schedulerState: SchedulerState;
  private readonly record: Session;
  /**
   * the host ids that the getter `hosts` last returned, cached until one of the replicas changes
   * host
   */
  private lastHosts: readonly number[] = [];

  constructor(state: SchedulerState, session: Session) {
    this.session = session.id;
    this.schedulerState = state;
    this.record = session;
  }

  get user(): number {
    return this.record.user;
  }
  get state(): NotebookView['state'] {
    const { active, replicas } = this.record;
    if (active !== -1) return 'busy';
    for (let at = 0; at < replicas.length; at++)
      if (replicas[at]!.state !== 'recovering') return 'idle';
    return this.schedulerState.keepsKernels ? 'hibernated' : 'idle';
  }
  get idleSinceMs(): number {
    return this.record.lastActiveAt;
  }
  get cells(): number {
    return this.record.executed;
  }
  get gpuMillis(): number {
    return this.record.lastGpuMillis;
  }
  get modelMb(): number {
    const { proc } = this;
    return proc === undefined ? 0 : tensorAndCacheMbOf(this.schedulerState, proc);
  }
  get isPinned(): boolean {
    return this.record.pinned || this.proc?.canRestart === false;
  }
  get isMoving(): boolean {
    return this.record.migrations.length > 0;
  }
  get hosts(): readonly number[] {
    const { replicas } = this.record;
    let isSame = replicas.length === this.lastHosts.length;
    for (let at = 0; isSame && at < replicas.length; at++)
      isSame = replicas[at]!.host === this.lastHosts[at];
    if (!isSame) this.lastHosts = replicas.map(({ host }) => host).filter((host) => host !== -1);
    return this.lastHosts;
  }
  get executor(): number {
    const { lastReplica, replicas } = this.record;
    return lastReplica === -1 ? -1 : (replicas[lastReplica]?.host ?? -1);
  }
  private get proc(): TrackedProcess | undefined {
    const { executor, schedulerState, record } = this;
    return executor === -1
      ? undefined
      : processInContainer(schedulerState.hosts[executor]!, record.lastContainer);
  }
}

/** Caches, for each scheduler state, the live views of its hosts that policies read, by host id. */
const HOST_WINDOWS = new WeakMap<SchedulerState, LazyHostView[]>();

export function lazyHostViews(state: SchedulerState, ids: readonly number[]): LazyHostView[] {
  let hosts = HOST_WINDOWS.get(state);
  if (hosts === undefined) {
    hosts = [];
    HOST_WINDOWS.set(state, hosts);
  }
  while (hosts.length < state.hosts.length)
    hosts.push(new LazyHostView(state, state.hosts[hosts.length]!));
  return ids.map((id) => hosts[id]!.refresh(state.index.revisionOf(id)));
}
