import { sizeOf } from '../jupyter/message.ts';
import { jupyterOf } from '../wire/codec.ts';
import type { AgentNotice } from '../wire/messages.ts';
import type { CellLimits } from './cells/cell-limits.ts';
import type { Cells } from './cells/cells.ts';
import type { Prompts } from './cells/prompts.ts';
import type { Reconciler } from './cells/reconcile.ts';
import { takeUserLoads, type UserLoadParts } from './cells/user-loads.ts';
import type { WaitNotices } from './cells/wait-notices.ts';
import type { Delivery } from './delivery/delivery.ts';
import type { Hosts } from './hosts/hosts.ts';
import type { Pools } from './hosts/prewarm-pools.ts';
import { isExcluding, reportGpuMemory } from './hosts/shared-gpus.ts';
import { excludeUnfit } from './hosts/unfit-gpus.ts';
import type { LifecycleRunner } from './kernel-control/lifecycle-runner.ts';
import type { Recovery } from './kernel-control/recovery.ts';
import type { Router } from './kernel-control/router.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import type { Uses } from './shared.ts';

export interface NoticesOptions extends Uses<'loop'>, UserLoadParts {
  hosts: Hosts;
  cells: Cells;
  cellLimits: CellLimits;
  delivery: Delivery;
  router: Router;
  prompts: Prompts;
  notices: WaitNotices;
  pools: Pools;
  reconciler: Reconciler;
  recovery: Recovery;
  lifecycle: LifecycleRunner;
}

type Of<T extends AgentNotice['t']> = Extract<AgentNotice, { t: T }>;

/** Dispatches each notice from an agent to the component that handles it. */
export class Notices {
  readonly #options: NoticesOptions;

  constructor(options: NoticesOptions) {
    this.#options = options;
  }

  take(host: string, notice: AgentNotice, frames: readonly Uint8Array[]): void {
    const { hosts, pools, cells, lifecycle, log, loop } = this.#options;
    switch (notice.t) {
      case 'hello':
      case 'want-grant':
        return; // handled in gateway.ts
      case 'agent-beat': {
        hosts.heartbeat(host, notice.positions, notice.vitals, notice.memory);
        takeUserLoads(this.#options, host, notice.memory?.users ?? []);
        const known = hosts.get(host);
        if (known === undefined) return;
        known.gpuReport = notice.gpuReport;
        known.driverError = notice.driverError;
        reportGpuMemory(loop, known);
        const unfit = (notice.unfitGpus ?? []).filter((each) => isExcluding(loop, known, each));
        excludeUnfit(this.#options, known, unfit);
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
      if (kernel.moving) kernel.line.missedEntries();
      return;
    }
    const isOfLife = notice.entry.type === 'create' || notice.entry.type === 'reset';
    if (cells.applied(kernel, notice) && isOfLife)
      lifecycle.step(kernel, { kind: 'applied', notice });
    if (notice.entry.type === 'start' && kernel.running?.ticket === 0)
      lifecycle.step(kernel, { kind: 'reconciled' });
    if (kernel.line.needsReport) reconciler.requestReport(kernel);
  }

  #message(
    kernel: LiveKernel,
    notice: Of<'output' | 'from-kernel'>,
    frames: readonly Uint8Array[],
  ): void {
    const message = jupyterOf(frames);
    if (message === undefined) return;
    const { cellLimits, delivery, router } = this.#options;
    if (notice.t === 'output') {
      cellLimits.output(kernel, sizeOf(message));
      delivery.output(kernel, notice, message);
      this.#options.notices.endWait(kernel);
    } else router.fromKernel(kernel, notice.member, notice.channel, message);
    this.#options.prompts.observe(kernel, message);
  }
}
