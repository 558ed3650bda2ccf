import type {
  ExecuteCell,
  SchedulerEffect,
  StartContainer,
  StopContainer,
} from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import type { CellEffectRunner } from './cells/cell-effect-runner.ts';
import type { SuspensionReconciler } from './cells/suspension-reconciler.ts';
import type { PickDependencies } from './dependencies.ts';
import { askIdleProcessToVacateGpu } from './hosts/gpu-memory-reports.ts';
import { reportKeptGpus } from './hosts/gpus-held-between-cells.ts';
import type { HostRegistry } from './hosts/host-registry.ts';
import type { PrewarmPools } from './hosts/prewarm-pools.ts';
import type { ProvisioningController } from './hosts/provisioning-controller.ts';
import { gpuFailureText } from './hosts/unusable-gpus.ts';
import type { LifecycleRunner } from './kernel-actions/lifecycle-runner.ts';
import { isUnstarted } from './kernels/cell.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import { isCellProcessStarting } from './kernels/lifecycle/hibernation-checks.ts';
import type { PendingReplicaStart } from './kernels/lifecycle-state.ts';

export interface EffectDispatcherOptions
  extends PickDependencies<'links' | 'log' | 'loop' | 'table'> {
  hosts: HostRegistry;
  provisioning: ProvisioningController;
  lifecycle: LifecycleRunner;
  cells: CellEffectRunner;
  suspensions: SuspensionReconciler;
  pools: PrewarmPools;
}

const LOSSES: ReadonlySet<string> = new Set(['container-lost', 'host-lost', 'session-closed']);

/** Dispatches the scheduler's effects, in order, to the components that perform them. */
export class EffectDispatcher {
  readonly #options: EffectDispatcherOptions;
  /**
   * For kernels that have a process only while a cell runs: the container of each running cell, by
   * the scheduler's execution number.
   */
  readonly #runs = new Map<number, number>();

  constructor(options: EffectDispatcherOptions) {
    this.#options = options;
  }

  perform(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    const { loop, provisioning, cells, table, pools, lifecycle } = this.#options;
    this.#before(event);
    const started = new Set<number>();
    for (const effect of effects) {
      switch (effect.kind) {
        case 'execute':
          this.#execute(effect);
          break;
        case 'park-execution':
        case 'resume-execution':
          this.#options.suspensions.perform(effect);
          break;
        case 'vacate-gpu':
          askIdleProcessToVacateGpu(this.#options, effect);
          break;
        case 'abort':
          cells.aborted(effect, this.#lossOf(event));
          break;
        case 'reply':
          cells.replied(effect);
          break;
        case 'start-container':
          if (effect.session === -1) pools.start(effect);
          else if (!started.has(effect.session)) this.#start(effect.session, effects);
          started.add(effect.session);
          break;
        case 'stop-container':
          this.#stop(effect);
          break;
        case 'join-replica': {
          const kernel = table.bySession(effect.session);
          if (kernel) lifecycle.step(kernel, { kind: 'join', container: effect.container });
          break;
        }
        case 'hibernate': {
          const kernel = table.bySession(effect.session);
          if (kernel) lifecycle.step(kernel, { kind: 'sleep-asked', force: false });
          break;
        }
        case 'set-timer':
          loop.setTimer(effect.timer, effect.key, effect.at);
          break;
        case 'provision-host':
          provisioning.wanted(effect.host);
          break;
        case 'release-host':
          provisioning.released(effect.host);
          break;
        default: // rates and checkpoints are not asked for by policies that run here
      }
    }
    // The container's prewarmed process failed to start after the scheduler had given the container
    // to a cell. Take the container away from that cell's kernel.
    if (event.kind === 'container-failed' && !loop.core.state.containers.has(event.container))
      this.#takeBack(event.container);
    if (LOSSES.has(event.kind)) this.#forgetLost();
    if (event.kind === 'session-adopted' || event.kind === 'execution-adopted')
      this.#reportProcesses(event.session);
  }

  /** Heartbeats repeat a process's memory only every few seconds, and it must not seem free. */
  #reportProcesses(session: number): void {
    const { loop, table } = this.#options;
    const kernel = table.bySession(session);
    if (kernel === undefined || !loop.core.state.sharesGpus) return;
    for (const { host, position } of kernel.members.values())
      if (position !== undefined) reportKeptGpus(loop, kernel, host, position);
  }

  /**
   * Removes lost containers and ended kernels from `table.owners`. The scheduler emits no stop for
   * a lost container, so its entry would otherwise keep the kernel in memory.
   */
  #forgetLost(): void {
    const { table, loop } = this.#options;
    for (const [container, kernel] of table.owners)
      if (kernel.isDeletedOrHandedOver || !loop.core.state.containers.has(container))
        table.owners.delete(container);
  }

  #before(event: SchedulerEvent): void {
    const { loop, table, pools } = this.#options;
    if (
      event.kind === 'session-adopted' ||
      event.kind === 'replica-adopted' ||
      event.kind === 'execution-adopted'
    ) {
      const kernel = table.bySession(event.session)!;
      for (const { container } of kernel.members.values())
        if (container !== -1) table.owners.set(container, kernel);
    } else if (event.kind === 'execution-released' || event.kind === 'execution-failed') {
      // A container that returns to the scheduler's pool needs a fresh prewarmed process.
      const known = loop.core.state.containers.get(this.#runs.get(event.execution) ?? -1);
      this.#runs.delete(event.execution);
      if (known?.role === 'pool') pools.startSpare(known);
    }
  }

  /** Describes the GPU that the event took from a cell. '' for other events, such as host loss. */
  #lossOf(event: SchedulerEvent): string {
    if (event.kind !== 'device-excluded') return '';
    const host = this.#options.hosts.byNumber(event.host);
    return host === undefined ? '' : gpuFailureText(host, event.device);
  }

  /**
   * Runs a cell. A kernel that has a process only while a cell runs is first started in the cell's
   * container, if it is not there yet.
   */
  #execute(run: ExecuteCell): void {
    const { cells, table, pools, lifecycle } = this.#options;
    const { container, execution, ticket } = run;
    const kernel = table.bySession(run.session);
    if (kernel?.isPerCell) this.#runs.set(execution, container);
    cells.bind(run);
    const cell = kernel?.cellQueue.cellAt(run.cell);
    if (
      kernel === undefined ||
      kernel.isDeletedOrHandedOver ||
      cell?.ticket !== ticket ||
      !isUnstarted(cell)
    )
      return;
    // A ready replica in this container is not enough: the kernel may be moving to another
    // container, for a cell that has since been cancelled.
    const isHere =
      kernel.memberOfContainer(container)?.ready === true && !isCellProcessStarting(kernel);
    if (isHere || !kernel.isPerCell) cells.place(run);
    else {
      const starts = [this.#give(kernel, run, pools.has(container))];
      // Copy the effect: the scheduler owns the object, and it is needed after this step.
      lifecycle.step(kernel, { kind: 'start', starts, run: { ...run } });
    }
  }

  /** Starts all of a session's new containers together, so that its replicas know their peers. */
  #start(session: number, effects: readonly SchedulerEffect[]): void {
    const { table, loop, lifecycle } = this.#options;
    const kernel = table.bySession(session);
    const own = effects.filter(
      (effect): effect is StartContainer =>
        effect.kind === 'start-container' && effect.session === session,
    );
    if (kernel === undefined || kernel.isDeletedOrHandedOver) {
      for (const { container } of own) loop.post({ kind: 'container-lost', container });
      return;
    }
    const starts = own.map((effect) => this.#give(kernel, effect, effect.start === 'prewarmed'));
    lifecycle.step(kernel, { kind: 'start', starts });
  }

  /** Assigns the container to the kernel, and stops the process of its previous kernel. */
  #give(
    kernel: LiveKernel,
    effect: ExecuteCell | StartContainer,
    isPrewarmed: boolean,
  ): PendingReplicaStart {
    const { table, hosts, pools, lifecycle } = this.#options;
    const { container } = effect;
    const host = hosts.byNumber(effect.host)?.id ?? '';
    const pooled = isPrewarmed ? pools.nameOf(container) : '';
    const former = table.owners.get(container) ?? kernel;
    const rest = former === kernel ? undefined : former.memberOfContainer(container)?.rest;
    if (former !== kernel) this.#takeBack(container);
    table.owners.set(container, kernel);
    const isFree = (): boolean => rest?.endingSince === undefined;
    const start = { container, host, pooled, isOccupied: !isFree() };
    if (start.isOccupied)
      void lifecycle
        .until(former, isFree)
        .then(() => lifecycle.step(kernel, { kind: 'vacated', start }));
    return start;
  }

  #stop(effect: StopContainer): void {
    const { table, pools } = this.#options;
    if (!table.owners.has(effect.container) || pools.has(effect.container)) pools.stop(effect);
    this.#takeBack(effect.container);
  }

  #takeBack(container: number): void {
    const { table, lifecycle } = this.#options;
    const kernel = table.owners.get(container);
    table.owners.delete(container);
    if (kernel !== undefined) lifecycle.step(kernel, { kind: 'stop', container });
  }
}
