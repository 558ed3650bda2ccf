import type { Logger } from 'pino';
import { LAST_WORDS } from '../exit-diagnosis.ts';
import { sizeOf } from '../jupyter/message.ts';
import { jupyterOf } from '../wire/codec.ts';
import type { AgentNotice } from '../wire/messages.ts';
import type { CellLimits } from './cells/cell-limits.ts';
import type { Cells } from './cells/cells.ts';
import type { LifecycleRunner } from './control/lifecycle-runner.ts';
import type { Router } from './control/router.ts';
import type { CoreLoop } from './core-loop.ts';
import type { Delivery } from './delivery/delivery.ts';
import type { Hosts } from './hosts/hosts.ts';
import { UnfitGpus } from './hosts/unfit-gpus.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import type { KernelTable } from './kernels/table.ts';
import type { Recovery } from './recovery/recovery.ts';
import type { Pools } from './replicas/pools.ts';
import type { Reconciler } from './replicas/reconcile.ts';
import type { Replicas } from './replicas/replicas.ts';

export interface NoticesOptions {
  loop: CoreLoop;
  table: KernelTable;
  hosts: Hosts;
  replicas: Replicas;
  cells: Cells;
  cellLimits: CellLimits;
  delivery: Delivery;
  router: Router;
  log: Logger;
  pools: Pools;
  reconciler: Reconciler;
  recovery: Recovery;
  lifecycle: LifecycleRunner;
}

type Of<T extends AgentNotice['t']> = Extract<AgentNotice, { t: T }>;

/** Gives each word of an agent to the part that it concerns. */
export class Notices {
  readonly #options: NoticesOptions;
  readonly #unfitGpus: UnfitGpus;

  constructor(options: NoticesOptions) {
    this.#options = options;
    this.#unfitGpus = new UnfitGpus(options);
  }

  take(host: string, notice: AgentNotice, frames: readonly Uint8Array[]): void {
    const { hosts, pools, cells } = this.#options;
    switch (notice.t) {
      case 'hello':
        return; // taken by the link
      case 'agent-beat': {
        hosts.beat(host, notice.positions, notice.vitals);
        const known = hosts.get(host);
        if (known !== undefined) this.#unfitGpus.told(known, notice.unfitGpus ?? []);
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
        // Logs of such a kernel that are not its own any more tell of nothing that is so.
        if (kernel.visits && 'member' in notice && !kernel.members.has(notice.member)) return;
        if (notice.t === 'applied') this.#applied(kernel, notice);
        else if (notice.t === 'yielded') cells.yielded(kernel, notice.cell, notice.attempt);
        else if (notice.t === 'output' || notice.t === 'from-kernel')
          this.#message(kernel, notice, frames);
        else this.#replica(kernel, notice);
      }
    }
  }

  #applied(kernel: LiveKernel, notice: Of<'applied'>): void {
    const { cells, replicas, reconciler, lifecycle } = this.#options;
    const { entry } = notice;
    const isNew = cells.applied(kernel, notice);
    if (isNew && entry.type === 'create')
      lifecycle.step(kernel, { kind: 'annotation-applied', meta: entry.meta });
    if (isNew && entry.type === 'reset') {
      replicas.resetAt(kernel, notice.index);
      lifecycle.step(kernel, { kind: 'reset-applied', epoch: entry.epoch });
    }
    if (kernel.needsReport) reconciler.look(kernel);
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
    } else router.fromKernel(kernel, notice.member, notice.channel, message);
  }

  #replica(
    kernel: LiveKernel,
    notice: Of<
      'replica-ready' | 'replica-failed' | 'process-died' | 'lost-quorum' | 'kernel-state'
    >,
  ): void {
    const { loop, replicas, log } = this.#options;
    if (notice.t === 'kernel-state') {
      const pinned = notice.pinned.length > 0;
      if (pinned !== kernel.pinned.length > 0)
        loop.post({ kind: 'session-pinned', session: kernel.session, pinned });
      const { unreplicated, stateBytes, savedMs } = notice;
      Object.assign(kernel, { unreplicated, pinned: notice.pinned, stateBytes, savedMs });
      return;
    }
    const member = kernel.members.get(notice.member);
    if (member === undefined) return;
    switch (notice.t) {
      case 'replica-ready':
        if (member.position !== undefined) member.position.pid = notice.pid;
        replicas.ready(kernel, member);
        break;
      case 'replica-failed':
        log.warn({ ...notice }, 'a replica did not start');
        replicas.failed(kernel, member, notice.message);
        break;
      case 'process-died':
        log.warn({ ...notice }, 'a kernel process died');
        replicas.died(kernel, member);
        if (kernel.meta.language !== 'python' && !kernel.visits)
          this.#lostState(kernel, notice.exit);
        break;
      default:
        kernel.stall = { index: kernel.appliedIndex, hasLeader: false };
    }
  }

  /** The state of this kernel was in its process only: clients are told as by plain Jupyter. */
  #lostState(kernel: LiveKernel, exit: string): void {
    if (!kernel.everReady || kernel.restarting) return;
    // The error of a running cell says what is lost.
    const [how] = exit.split(LAST_WORDS);
    if (kernel.running === undefined && kernel.count > 0)
      kernel.notice =
        `NotebookOS: the process of this kernel had died (${how}) and was started anew. Its ` +
        'variables are lost, since only those of Python can be brought back: run its cells again.\n';
    this.#options.lifecycle.step(kernel, { kind: 'state-died' });
  }
}
