import { messageBytes } from '../../protocol/jupyter/message.ts';
import { framesToJupyterMessage } from '../../protocol/wire/codec.ts';
import type { AgentNotification } from '../../protocol/wire/messages.ts';
import type { CellEffectRunner } from './cells/cell-effect-runner.ts';
import type { CellLimitEnforcer } from './cells/cell-limits.ts';
import type { InputPromptTracker } from './cells/input-prompts.ts';
import type { CellLogReconciler } from './cells/log-reconciler.ts';
import { handleUserLoadReport, type UserLoadDependencies } from './cells/user-load-reports.ts';
import type { WaitNotices } from './cells/wait-notices.ts';
import type { MessageDelivery } from './delivery/delivery.ts';
import type { PickDependencies } from './dependencies.ts';
import { faultExcludesGpu, reportGpuMemory } from './hosts/gpu-memory-reports.ts';
import type { HostRegistry } from './hosts/host-registry.ts';
import type { PrewarmPools } from './hosts/prewarm-pools.ts';
import { excludeUnusableGpus } from './hosts/unusable-gpus.ts';
import type { LifecycleRunner } from './kernel-actions/lifecycle-runner.ts';
import type { KernelMessageRouter } from './kernel-actions/message-router.ts';
import type { StartupRecovery } from './kernel-actions/startup-recovery.ts';
import type { LiveKernel } from './kernels/kernel.ts';

export interface AgentDispatcherOptions extends PickDependencies<'loop'>, UserLoadDependencies {
  hosts: HostRegistry;
  cells: CellEffectRunner;
  cellLimits: CellLimitEnforcer;
  delivery: MessageDelivery;
  router: KernelMessageRouter;
  prompts: InputPromptTracker;
  notices: WaitNotices;
  pools: PrewarmPools;
  reconciler: CellLogReconciler;
  recovery: StartupRecovery;
  lifecycle: LifecycleRunner;
}

type Of<T extends AgentNotification['t']> = Extract<AgentNotification, { t: T }>;

/** Dispatches each notice from an agent to the component that handles it. */
export class AgentMessageDispatcher {
  readonly #options: AgentDispatcherOptions;

  constructor(options: AgentDispatcherOptions) {
    this.#options = options;
  }

  take(host: string, notice: AgentNotification, frames: readonly Uint8Array[]): void {
    const { hosts, pools, cells, lifecycle, log, loop } = this.#options;
    switch (notice.t) {
      case 'hello':
      case 'want-grant':
        return; // handled in gateway.ts
      case 'agent-beat': {
        hosts.heartbeat(host, notice.positions, notice.vitals, notice.memory);
        handleUserLoadReport(this.#options, host, notice.memory?.users ?? []);
        const known = hosts.get(host);
        if (known === undefined) return;
        known.gpuReport = notice.gpuReport;
        known.driverError = notice.driverError;
        reportGpuMemory(loop, known);
        const unfit = (notice.unfitGpus ?? []).filter((each) =>
          faultExcludesGpu(loop, known, each),
        );
        excludeUnusableGpus(this.#options, known, unfit);
        return;
      }
      case 'pooled-ready':
        pools.ready(host, notice.pooled);
        return;
      case 'pooled-failed':
        pools.failed(notice.pooled);
        return;
      default: {
        const kernel = this.#options.table.get(notice.kernel);
        if (kernel === undefined) {
          this.#options.recovery.keep(host, notice);
          return;
        }
        // If the kernel has a process per cell, ignore notices from replicas that it no longer has:
        // their Raft logs are stale.
        if (kernel.isPerCell && 'member' in notice && !kernel.members.has(notice.member)) return;
        if (notice.t === 'applied') this.#applied(kernel, notice);
        else if (notice.t === 'yielded')
          cells.yielded(kernel, notice.cell, notice.attempt, notice.gpus, notice.why);
        else if (notice.t === 'output' || notice.t === 'from-kernel')
          this.#message(kernel, notice, frames);
        else {
          if (notice.t === 'replica-failed') log.warn({ ...notice }, 'a replica did not start');
          if (notice.t === 'process-died') log.warn({ ...notice }, 'a kernel process died');
          lifecycle.step(kernel, { kind: 'notice', notice });
        }
      }
    }
  }

  #applied(kernel: LiveKernel, notice: Of<'applied'>): void {
    const { cells, reconciler, lifecycle } = this.#options;
    if (kernel.isStale(notice.member)) {
      // If the restore fails, this log counts again.
      if (kernel.isRestoreInProgress) kernel.cellQueue.missedEntries();
      return;
    }
    const isOfLife = notice.entry.type === 'create' || notice.entry.type === 'reset';
    if (cells.applied(kernel, notice) && isOfLife)
      lifecycle.step(kernel, { kind: 'applied', notice });
    if (notice.entry.type === 'start' && kernel.running?.ticket === 0)
      lifecycle.step(kernel, { kind: 'reconciled' });
    if (kernel.cellQueue.needsReport) reconciler.requestReport(kernel);
  }

  #message(
    kernel: LiveKernel,
    notice: Of<'output' | 'from-kernel'>,
    frames: readonly Uint8Array[],
  ): void {
    const message = framesToJupyterMessage(frames);
    if (message === undefined) return;
    const { cellLimits, delivery, router } = this.#options;
    if (notice.t === 'output') {
      cellLimits.output(kernel, messageBytes(message));
      delivery.output(kernel, notice, message);
      this.#options.notices.endWait(kernel);
    } else router.fromKernel(kernel, notice.member, notice.channel, message);
    this.#options.prompts.observe(kernel, message);
  }
}
