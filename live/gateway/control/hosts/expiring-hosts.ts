import { mayProvision } from '../../../../core/hosts/provisioning.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { DrainedHosts } from './drained-hosts.ts';
import type { LiveHost } from './host-registry.ts';

export interface ExpiringHostOptions
  extends PickDependencies<'loop' | 'table' | 'limits' | 'notifyLifecycle'> {
  drains: DrainedHosts;
  cellLimits: { interrupt(kernel: LiveKernel, cell: GatewayCell, rule: string): void };
}

/** Replaces hosts that have a time limit, such as Slurm jobs, before they are taken away. */
export class ExpiringHostReplacer {
  readonly #options: ExpiringHostOptions;
  /** the scheduler's host objects that are close to their time limit and need a replacement */
  readonly #expiring = new WeakSet<object>();

  constructor(options: ExpiringHostOptions) {
    this.#options = options;
  }

  /** Handles a heartbeat of a host that has `leftMs` of its `limitMs` left. */
  announced(host: LiveHost, leftMs: number, limitMs: number): void {
    const { loop, limits, drains } = this.#options;
    const { state } = loop.core;
    const allocated = state.hosts[host.number];
    if (allocated === undefined || leftMs > Math.min(limits.successorMs, limitMs / 2)) return;
    this.#expiring.add(allocated);
    const expiring = state.up.filter((id) => this.#expiring.has(state.hosts[id]!)).length;
    const hasSuccessor = state.up.length - expiring >= state.config.replicas;
    const isLate = leftMs <= Math.min(limits.vacateMs, limitMs / 4);
    // A draining host starts no cells. So drain this host only once a replacement is up, its time
    // is nearly over, or it is empty.
    if (hasSuccessor || isLate || allocated.containers.length === 0) drains.leaves(host);
    else if (state.pending.length < expiring && mayProvision(state))
      loop.post({ kind: 'host-offered' });
    if (isLate) this.#vacate(host);
  }

  /** Interrupts the host's cells, and hibernates the kernels that have nowhere to go. */
  #vacate({ id }: LiveHost): void {
    const { loop, table, cellLimits, notifyLifecycle } = this.#options;
    for (const kernel of table) {
      notifyLifecycle(kernel, { kind: 'host-expiring', host: id });
      if (kernel.servingReplica()?.host !== id) continue;
      const isMoving = (loop.core.state.sessions[kernel.session]?.migrations.length ?? 0) > 0;
      if (kernel.running?.state === 'running')
        cellLimits.interrupt(kernel, kernel.running, "outlast their host's time limit");
      else if (!isMoving && !kernel.isNeeded && kernel.life.sleep === 'when-idle')
        notifyLifecycle(kernel, {
          kind: 'sleep-asked',
          force: kernel.unsavedStateText !== '' || kernel.report.verification === 'failed',
        });
    }
  }
}
