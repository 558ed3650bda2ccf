import type { CellSubmitted } from '../../../core/events.ts';
import type { State } from '../../../core/state/state.ts';
import { parseObject } from '../../jupyter/fields.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import { mayBeForMemory } from '../../wire/gpu-memory.ts';
import type { Cell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { isCounted, jobSharingOf, sourceOf, wantsWholeGpus } from '../kernels/request.ts';
import { type CodeOutcome, Repeats } from './repeats.ts';

type Terms = Pick<CellSubmitted, 'wholeGpus' | 'repeat' | 'sweep' | 'leavesGpu'>;

/** Tells the scheduler on what terms a cell or job shares a GPU. */
export class SharingTerms {
  readonly #repeats = new WeakMap<LiveKernel, Repeats>();
  /** the kernels whose next GPU cell should move to a free GPU, as their user was advised */
  readonly #leaving = new WeakSet<LiveKernel>();

  of(kernel: LiveKernel, { submit }: Cell): Terms {
    if (kernel.isJob) return jobSharingOf(submit) ?? { wholeGpus: true };
    if (wantsWholeGpus(kernel.meta, submit)) return { wholeGpus: true };
    const repeat = this.#repeats.get(kernel)?.repeatOf(sourceOf(submit).code);
    // Do not move a kernel that has unsavable state, which the interrupted cell may have created.
    const leaves = this.#leaving.has(kernel) && kernel.holds === '';
    return { ...(repeat && { repeat }), ...(leaves && { leavesGpu: true }) };
  }

  answered({ sharesGpus, sessions }: State, kernel: LiveKernel, cell: Cell): void {
    if (!sharesGpus || kernel.isJob || cell.attempt === 0) return;
    if (cell.knowsOfFreeGpu && cell.wasInterrupted) this.#leaving.add(kernel);
    else if (cell.devices.length > 0) this.#leaving.delete(kernel);
    const usesCuda = cell.usesCuda || Boolean(sessions[kernel.session]?.gpuUse?.neededMb);
    const outcome = outcomeOf(cell, usesCuda && cell.devices.length > 0);
    if (isCounted(cell.submit)) kernel.own.line.lacksGpuMemory = outcome === 'lacked-memory';
    if (outcome !== 'fine' && !this.#repeats.has(kernel)) this.#repeats.set(kernel, new Repeats());
    const repeats = this.#repeats.get(kernel);
    if (repeats !== undefined && isCounted(cell.submit))
      repeats.ended(sourceOf(cell.submit).code, outcome);
  }
}

function outcomeOf({ decision, isExhausted }: Cell, usedCuda: boolean): CodeOutcome {
  if (isExhausted) return 'lacked-memory';
  if (!usedCuda || decision === undefined) return 'fine';
  if (decision.type === 'abort')
    return decision.entry.reason === 'executor-died' ? 'failed' : 'fine';
  const {
    status,
    ename,
    evalue,
    nbos_exit_code: exitCode,
  } = parseObject(bytesOf(decision.reply.content)) ?? {};
  if (!mayBeForMemory(String(ename), String(evalue))) return 'fine';
  // A failed `!python train.py` leaves the status `ok`.
  return status === 'error' || exitCode !== undefined ? 'failed' : 'fine';
}
