import type { ParkExecution, ResumeExecution } from '../../../../core/effects.ts';
import { isAwaitingRoom } from '../../../../core/state/execution.ts';
import { deviceBitsOf } from '../../../../core/state/gpu.ts';
import { cellOrJobNoun } from '../../../protocol/api/job-types.ts';
import { buildDisplayNote, buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';

import type { AnswerTo, ReplicaHeartbeat } from '../../../protocol/wire/messages.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import { isInteractive } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { CellEffectRunner } from './cell-effect-runner.ts';
import type { GpuRequestLimits } from './gpu-request-limits.ts';
import type { InputPromptTracker } from './input-prompts.ts';
import { resourcesForGpuCount } from './on-demand-gpus.ts';
import { schedulerExecutionOf } from './scheduler-queries.ts';
import { sharedGpuClaimFor } from './shared-gpu-claim.ts';
import type { SuspensionNotices } from './suspension-notices.ts';

export interface SuspensionReconcilerOptions
  extends PickDependencies<'loop' | 'table' | 'links' | 'log' | 'limits'> {
  hosts: HostRegistry;
  delivery: MessageDelivery;
  suspensionNotices: SuspensionNotices;
  prompts: InputPromptTracker;
  allowance: GpuRequestLimits;
  cells: CellEffectRunner;
}

/**
 * Suspends and resumes cells on their agents to match the scheduler's state. Every heartbeat
 * reconciles the two, so lost requests and gateway restarts need no special handling. In the
 * kernel's log, a suspended cell counts as running.
 */
export class SuspensionReconciler {
  readonly #options: SuspensionReconcilerOptions;
  /** cells for which a suspend or resume request to the agent is in flight */
  readonly #asked = new WeakSet<GatewayCell>();
  readonly #maxMb = new WeakMap<GatewayCell, number>();
  /** cells whose user was already told that the cell could not be suspended */
  readonly #refused = new WeakSet<GatewayCell>();

  constructor(options: SuspensionReconcilerOptions) {
    this.#options = options;
  }

  perform(effect: ParkExecution | ResumeExecution): void {
    const { table, hosts, loop } = this.#options;
    const { session, execution, ticket } = effect;
    const kernel = table.bySession(session);
    const cell = kernel?.running;
    const host = hosts.get(kernel?.members.get(cell?.executor ?? 0)?.host ?? '');
    const runs = cell?.state === 'running' && cell.ticket === ticket && host !== undefined;
    if (effect.kind === 'park-execution') {
      if (!runs) {
        loop.post({ kind: 'suspension-refused', execution, ticket, why: 'busy' });
        return;
      }
      this.#maxMb.set(cell, effect.mostMb);
    }
    if (runs) this.align(kernel!);
  }

  /**
   * Suspends or resumes the kernel's running cell to match the scheduler's state. `position` is
   * given when a heartbeat has reported the cell's state on its host.
   */
  align(kernel: LiveKernel, position?: ReplicaHeartbeat): void {
    const { isSuspended, lateGpus, awaitedMb = 0 } = position ?? {};
    const cell = kernel.running;
    if (cell?.state !== 'running' || kernel.isDeletedOrHandedOver) return;
    this.#options.prompts.align(kernel);
    const execution = schedulerExecutionOf(this.#options.loop, cell);
    if (lateGpus?.length && execution?.state === 'running' && execution.need.gpuMillis === 0) {
      this.#leaseLate(kernel, cell, lateGpus);
      return;
    }
    // A wait for room while variables load is part of the cell's preparation.
    const on = position?.awaitsRoom === true && !cell.isPreparing;
    if (execution !== undefined && position !== undefined && on !== isAwaitingRoom(execution))
      this.#options.loop.post({ kind: 'room-awaited', session: kernel.session, on });
    if (execution !== undefined) this.#options.suspensionNotices.update(kernel, cell, execution);
    if (this.#asked.has(cell)) return;
    const state = execution?.state;
    const isStopped = execution?.turn?.pause !== undefined;
    const knownMb = execution?.turn?.awaitedMb;
    const mayQueue = state === 'suspended' || (state === 'running' && !isStopped);
    if (position !== undefined && mayQueue && awaitedMb !== (knownMb ?? 0)) {
      const run = { execution: cell.execution, ticket: cell.ticket };
      const wait = { neededMb: awaitedMb, ...(!cell.inputShown && { isLoading: true as const }) };
      this.#options.loop.post({ kind: 'memory-awaited', ...run, ...wait });
    } else if (state === 'suspending') this.#suspend(kernel, cell, this.#maxMb.get(cell) ?? 0);
    else if (state !== 'suspended' && (isStopped || isSuspended)) this.#resume(kernel, cell);
    // A cell that is queued for memory keeps its process on the GPU.
    else if (state === 'suspended' && position && !isSuspended && knownMb === undefined)
      this.#suspend(kernel, cell, Number.MAX_SAFE_INTEGER);
  }

  /** Queues a cell that began without GPUs for those of its parked process. */
  #leaseLate(kernel: LiveKernel, cell: GatewayCell, gpus: readonly number[]): void {
    const { loop, allowance, cells, delivery } = this.#options;
    const { execution, ticket } = cell;
    const need = resourcesForGpuCount(kernel, cell, gpus.length);
    const needs = { session: kernel.session, cell: cell.index, need, devices: deviceBitsOf(gpus) };
    const limit = allowance.whyNot(kernel, need.gpuMillis);
    cell.gpuReason = 'it called CUDA while it ran';
    // A call of CUDA cannot be interrupted, so even a cell over its quota needs the GPUs to stop.
    if (limit !== '') {
      const text = `this cell is interrupted, because it needs a GPU: ${limit}`;
      delivery.broadcast(
        kernel,
        buildStreamNote('limit', text, requestHeaderOf(cell), kernel.id),
        cell.cell,
      );
      cells.interrupt(kernel);
    }
    loop.post({ kind: 'execution-yielded', execution, ticket, needs });
  }

  #suspend(kernel: LiveKernel, cell: GatewayCell, maxMb: number): void {
    const { execution, ticket } = cell;
    this.#ask(kernel, cell, { t: 'suspend-cell', mostMb: maxMb }, (answer) => {
      if ('refused' in answer && answer.refused === 'unparkable')
        this.#notifyRefusal(kernel, cell, answer.reason ?? 'its process cannot be parked');
      const about = { execution, ticket, usedMb: answer.usedMb };
      this.#options.loop.post(
        'refused' in answer
          ? { kind: 'suspension-refused', ...about, why: answer.refused }
          : {
              kind: 'execution-parked',
              ...about,
              devices: deviceBitsOf(answer.devices) || undefined,
            },
      );
      return true;
    });
  }

  #notifyRefusal(kernel: LiveKernel, cell: GatewayCell, reason: string): void {
    if (kernel.running !== cell || !isInteractive(cell.submit)) return;
    const text = `another notebook had to wait for GPUs, because this ${cellOrJobNoun(kernel.meta)} could not be suspended: ${reason}.`;
    const id = `nbos-unsuspended-${cell.cell}`;
    const message = buildDisplayNote(
      { kind: 'gpu', text },
      { parent: requestHeaderOf(cell), session: kernel.id, id, isUpdate: this.#refused.has(cell) },
    );
    this.#refused.add(cell);
    this.#options.delivery.broadcast(kernel, message, cell.cell);
  }

  #resume(kernel: LiveKernel, cell: GatewayCell): void {
    const { execution, ticket } = cell;
    const { loop, table } = this.#options;
    const claim = sharedGpuClaimFor(loop.core.state, schedulerExecutionOf(loop, cell), table);
    this.#ask(
      kernel,
      cell,
      { t: 'resume-cell', ...(claim && { claim }) },
      ({ isResumed, lacksRoom, cards }) => {
        if (isResumed) loop.post({ kind: 'execution-resumed', execution, ticket, cards });
        else if (lacksRoom) loop.post({ kind: 'resumption-refused', execution, ticket });
        return isResumed;
      },
    );
  }

  /**
   * Sends a suspend or resume request to the cell's agent, and passes the answer to `take`. If
   * `take` returns true, `align` runs again at once. Otherwise the next heartbeat retries.
   */
  #ask<Kind extends 'suspend-cell' | 'resume-cell'>(
    kernel: LiveKernel,
    cell: GatewayCell,
    what: { t: Kind } & ({ t: 'suspend-cell'; mostMb: number } | { t: 'resume-cell' }),
    take: (answer: AnswerTo<Kind>) => boolean,
  ): void {
    const { links, limits, log } = this.#options;
    const { executor: member, attempt } = cell;
    const host = kernel.members.get(member)?.host;
    if (host === undefined) return;
    const request = { ...what, kernel: kernel.id, member, attempt };
    this.#asked.add(cell);
    links
      .request<Kind>(host, request, limits.startMs)
      .finally(() => this.#asked.delete(cell))
      .then((answer) => take(answer) && this.align(kernel))
      .catch((err) => log.warn({ err, kernel: kernel.id }, `${what.t} failed, and is asked again`));
  }
}
