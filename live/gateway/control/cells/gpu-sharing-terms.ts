import type { CellSubmitted } from '../../../../core/events.ts';
import type { SchedulerState } from '../../../../core/state/state.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { mayBeOutOfMemoryError } from '../../../protocol/wire/gpu-memory.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import {
  cellSourceOf,
  hasExecutionCount,
  jobSharingOf,
  wantsWholeGpus,
} from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { type CodeOutcome, GpuFailureHistory } from './gpu-failure-history.ts';

type Terms = Pick<CellSubmitted, 'wholeGpus' | 'repeat' | 'sweep' | 'leavesGpu'>;

/** Tells the scheduler on what terms a cell or job shares a GPU. */
export class GpuSharingTerms {
  readonly #repeats = new WeakMap<LiveKernel, GpuFailureHistory>();
  /** the kernels whose next GPU cell should move to a free GPU, as their user was advised */
  readonly #leaving = new WeakSet<LiveKernel>();

  of(kernel: LiveKernel, { submit }: GatewayCell): Terms {
    if (kernel.isJob) return jobSharingOf(submit) ?? { wholeGpus: true };
    if (wantsWholeGpus(kernel.meta, submit)) return { wholeGpus: true };
    const repeat = this.#repeats.get(kernel)?.repeatOf(cellSourceOf(submit).code);
    // Do not move a kernel that has unsavable state, which the interrupted cell may have created.
    const leaves = this.#leaving.has(kernel) && kernel.unsavedStateText === '';
    return { ...(repeat && { repeat }), ...(leaves && { leavesGpu: true }) };
  }

  answered({ sharesGpus, sessions }: SchedulerState, kernel: LiveKernel, cell: GatewayCell): void {
    if (!sharesGpus || kernel.isJob || cell.attempt === 0) return;
    if (cell.knowsOfFreeGpu && cell.wasInterrupted) this.#leaving.add(kernel);
    else if (cell.devices.length > 0) this.#leaving.delete(kernel);
    const usesCuda = cell.usesCuda || Boolean(sessions[kernel.session]?.gpuUse?.neededMb);
    const outcome = outcomeOf(cell, usesCuda && cell.devices.length > 0);
    if (hasExecutionCount(cell.submit))
      kernel.mutable.cellQueue.lacksGpuMemory = outcome === 'lacked-memory';
    if (outcome !== 'fine' && !this.#repeats.has(kernel))
      this.#repeats.set(kernel, new GpuFailureHistory());
    const repeats = this.#repeats.get(kernel);
    if (repeats !== undefined && hasExecutionCount(cell.submit))
      repeats.ended(cellSourceOf(cell.submit).code, outcome);
  }
}

function outcomeOf({ decision, isExhausted }: GatewayCell, usedCuda: boolean): CodeOutcome {
  if (isExhausted) return 'lacked-memory';
  if (!usedCuda || decision === undefined) return 'fine';
  if (decision.type === 'abort')
    return decision.entry.reason === 'executor-died' ? 'failed' : 'fine';
  const {
    status,
    ename,
    evalue,
    nbos_exit_code: exitCode,
  } = parseObject(encodeUtf8(decision.reply.content)) ?? {};
  if (!mayBeOutOfMemoryError(String(ename), String(evalue))) return 'fine';
  // A failed `!python train.py` leaves the status `ok`.
  return status === 'error' || exitCode !== undefined ? 'failed' : 'fine';
}
