import type { AbortReason, LossesBeforeCellStart } from '../../../protocol/log/entries.ts';
import { isStoppedByLoss } from '../../../protocol/log/stop-on-error.ts';
import { historyCommandOf } from '../../../protocol/log/undo-history-command.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { cellSourceOf, hasExecutionCount } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { KernelNotice } from '../kernels/pending-notices.ts';

/** The gateway's part in stopping the first cell after a loss. The kernel's host stops the cell. */

const PROCESS_LOST: readonly AbortReason[] = ['executor-died', 'host-lost', 'fenced'];

/** Whether a request runs the user's code, unlike a frontend's own, an empty cell or `%undo`. */
function runsUsersCode({ submit }: GatewayCell): boolean {
  const { code } = cellSourceOf(submit);
  return hasExecutionCount(submit) && code.trim() !== '' && historyCommandOf(code) === undefined;
}

/** Tells a starting cell what its kernel has lost, and which losses the user has accepted. */
export function stateLossesAtStart(
  kernel: LiveKernel,
  cell: GatewayCell,
): LossesBeforeCellStart | undefined {
  const { accepted, lossTexts } = kernel.notices;
  if (kernel.isJob || (accepted === undefined && lossTexts.length === 0)) return undefined;
  return { texts: runsUsersCode(cell) ? lossTexts : [], ...(accepted && { accepted }) };
}

/**
 * Call before a cell's reply. Returns the notices of losses that must be shown under the cell,
 * because its host has let it run.
 */
export function lossNoticesAfterCell(
  { notices, meta }: LiveKernel,
  cell: GatewayCell,
): KernelNotice[] {
  const { decision } = cell;
  if (decision?.type === 'abort') {
    const { reason, attempt } = decision.entry;
    // The error of a cell that has ended with its process names that process's pins.
    if (PROCESS_LOST.includes(reason) && hasExecutionCount(cell.submit)) {
      notices.accept('pins');
      notices.forgetHeld();
    }
    const isStopped = reason === 'rejected' && attempt > 0 && meta.language !== 'python';
    if (isStopped && runsUsersCode(cell)) notices.takeLosses();
    return [];
  }
  if (decision === undefined || !notices.awaitsCell || !runsUsersCode(cell)) return [];
  const losses = notices.takeLosses();
  return isStoppedByLoss(decision.reply.content) ? [] : losses;
}
