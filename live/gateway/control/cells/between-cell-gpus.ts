import { backoffMs } from '../../../../core/backoff.ts';
import { encodeUtf8, newHeader } from '../../../protocol/jupyter/headers.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import { defaultCellResources, type SubmitEntry } from '../../../protocol/log/entries.ts';
import {
  BETWEEN_CELL_GPU_SESSION,
  isBetweenCellGpuRequest,
} from '../../../protocol/wire/between-cell-gpu.ts';
import type { ReplicaHeartbeat } from '../../../protocol/wire/messages.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import { newCell } from '../kernels/cell.ts';
import { resourcesOfGpus } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { CellEffectRunner } from './cell-effect-runner.ts';
import type { GpuRequestLimits } from './gpu-request-limits.ts';

export interface BetweenCellGpuOptions extends PickDependencies<'loop' | 'isDraining'> {
  cells: CellEffectRunner;
  allowance: GpuRequestLimits;
  delivery: MessageDelivery;
}

/** Backoff between leases that leave the process still in need, as when its GPU is full. */
const RETRY_MS = 500;
const MAX_RETRY_MS = 30_000;
const EMPTY_CELL = JSON.stringify({
  code: '',
  silent: true,
  store_history: false,
  allow_stdin: false,
  stop_on_error: false,
});

/**
 * Gives a process its GPUs back for a widget, a thread or a child. It submits an empty cell, so
 * that the queue, quotas and fair share apply as to any other.
 */
export class BetweenCellGpuRequests {
  readonly #options: BetweenCellGpuOptions;
  readonly #tries = new WeakMap<LiveKernel, { count: number; nextAt: number }>();

  constructor(options: BetweenCellGpuOptions) {
    this.#options = options;
  }

  /** Call with each heartbeat of the replica that ran the kernel's last cell. */
  align(kernel: LiveKernel, { wantsGpu, kept }: ReplicaHeartbeat): void {
    const { loop, cells, allowance, delivery, isDraining } = this.#options;
    if (wantsGpu === undefined) {
      if (kept?.state !== 'parked') this.#tries.delete(kernel);
      withdrawGpuRequest(cells, kernel);
      return;
    }
    if (kernel.cells.size > 0 || kernel.state !== 'idle' || kernel.isRetained || isDraining())
      return;
    const { count = 0, nextAt = 0 } = this.#tries.get(kernel) ?? {};
    if (loop.now() < nextAt) return;
    const waitMs = backoffMs(RETRY_MS, count, MAX_RETRY_MS);
    this.#tries.set(kernel, { count: count + 1, nextAt: loop.now() + waitMs });
    const usual = defaultCellResources(kernel.meta);
    const gpus = kept?.cards.length ?? 1;
    const need = Math.ceil(usual.gpuMillis / 1000) === gpus ? usual : resourcesOfGpus(gpus);
    const refusal = allowance.whyNot(kernel, need.gpuMillis);
    if (refusal === '') this.#submit(kernel, need, wantsGpu === 'room');
    else if (wantsGpu === 'turn') {
      const text = `a widget's callback cannot have a GPU: ${refusal}`;
      delivery.broadcast(kernel, buildStreamNote('limit', text, encodeUtf8('{}'), kernel.id), -1);
      cells.interrupt(kernel);
    }
  }

  #submit(kernel: LiveKernel, need: SubmitEntry['need'], background: boolean): void {
    const header = newHeader('execute_request', BETWEEN_CELL_GPU_SESSION);
    const submit: SubmitEntry = {
      v: 1,
      type: 'submit',
      ...kernel.mutable.cellQueue.newNumbers(),
      session: BETWEEN_CELL_GPU_SESSION,
      msgId: header.msg_id,
      userId: kernel.meta.userId,
      submittedAt: Date.now(),
      need,
      header: JSON.stringify(header),
      metadata: JSON.stringify({ nbos: { background } }),
      content: EMPTY_CELL,
      buffers: [],
    };
    const cell = newCell(submit, undefined);
    cell.gpuReason = background ? 'a thread or child uses it' : "a widget's callback may use it";
    kernel.cellQueue.add(cell);
    this.#options.cells.step(kernel, cell, { kind: 'received', isStopped: false });
  }
}

/** Takes such a cell out of the queue, so that the user's own cells never wait behind it. */
export function withdrawGpuRequest(cells: CellEffectRunner, kernel: LiveKernel): void {
  const [cell] = kernel.cells.values();
  if (cell === undefined || !isBetweenCellGpuRequest(cell.submit) || cell.ticket > 0 || cell.ending)
    return;
  if (!kernel.waiting().includes(cell)) return;
  const message = 'the GPU is no longer needed';
  cells.step(kernel, cell, { kind: 'withdrawn', reason: 'stop-on-error', message, hasLog: true });
}
