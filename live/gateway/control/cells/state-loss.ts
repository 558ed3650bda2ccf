import { isFromGuestClient } from '../../../protocol/jupyter/guest-client-metadata.ts';
import type {
  AbortReason,
  LossAudience,
  LossesBeforeCellStart,
  ProcessEnding,
  UntoldLosses,
} from '../../../protocol/log/entries.ts';
import { historyCommandOf } from '../../../protocol/log/undo-history-command.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { cellSourceOf, hasExecutionCount } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { untoldAccepting } from '../kernels/lifecycle/untold-losses.ts';
import { undoResultOf } from './undo-notes.ts';

/** The gateway's part in stopping the first cell after a loss. The kernel's host stops the cell. */

const PROCESS_LOST: readonly AbortReason[] = ['executor-died', 'host-lost', 'fenced'];
const OTHER_LANGUAGE_TEXT =
  'this kernel has a new process. Its variables are lost, because only Python variables are saved: run its cells again.';
const PYTHON_TEXT = 'changes of the last cells may be missing.';

/** Whether a request runs the user's code, unlike a frontend's own, an empty cell or `%undo`. */
function runsUsersCode({ submit }: GatewayCell): boolean {
  const { code } = cellSourceOf(submit);
  return hasExecutionCount(submit) && code.trim() !== '' && historyCommandOf(code) === undefined;
}

function audienceOf({ submit }: GatewayCell): LossAudience {
  return isFromGuestClient(submit) ? 'exec' : 'others';
}

/** What has ended the process of the kernel's last cell, as far as the gateway knows. */
function processEnding(
  { notices, members, executor, life, report }: LiveKernel,
  isUp: (host: string) => boolean,
): ProcessEnding | undefined {
  const last = members.get(executor);
  if (notices.crash !== undefined) return 'crash';
  if (report.isAfterRestart) return 'restart';
  if (last === undefined && life.lostExecutor === executor) return 'host-lost';
  if (notices.hasSlept && life.slept !== undefined) return 'hibernation';
  return last !== undefined && !isUp(last.host) ? 'host-lost' : undefined;
}

/** Tells a starting cell what its kernel has lost, and which losses the user has accepted. */
export function stateLossesAtStart(
  kernel: LiveKernel,
  cell: GatewayCell,
  isUp: (host: string) => boolean,
): LossesBeforeCellStart | undefined {
  const { losses = [], accepted, acceptedBy, toldTo } = kernel.meta.untold ?? {};
  const lost = runsUsersCode(cell) && toldTo !== audienceOf(cell) ? losses : [];
  const event = lost.at(-1)?.event ?? processEnding(kernel, isUp);
  if (kernel.isJob || (lost.length === 0 && !accepted && !event)) return undefined;
  const text = kernel.meta.language === 'python' ? PYTHON_TEXT : OTHER_LANGUAGE_TEXT;
  const exit = event === 'crash' ? kernel.notices.crash?.exit : undefined;
  return { texts: lost.length > 0 ? [text] : [], lost, accepted, acceptedBy, event, exit };
}

/** Call when a cell has ended. Returns the new value of `meta.untold`, if it changes. */
export function untoldAfterCell(
  { meta, isJob }: LiveKernel,
  cell: GatewayCell,
): UntoldLosses | undefined {
  const { decision } = cell;
  const { losses = [], accepted, toldTo } = meta.untold ?? {};
  const audience = audienceOf(cell);
  // The reply of a cell that ended under an earlier gateway may only be repeated now.
  const isRepeated = cell.isInherited && cell.submit.submittedAt === 0;
  if (decision === undefined || isJob || isRepeated) return undefined;
  const hasHadLosses = losses.length > 0 && cell.lastLossId === losses.at(-1)!.id;
  if (decision.type === 'abort') {
    const { reason, attempt } = decision.entry;
    // The error of a cell that has ended with its process names that process's pins.
    if (PROCESS_LOST.includes(reason) && hasExecutionCount(cell.submit))
      return meta.language === 'python' ? untoldAccepting(meta, 'pins', audience) : undefined;
    const isStopped = reason === 'rejected' && attempt > 0 && meta.language !== 'python';
    if (!isStopped || !hasHadLosses) return undefined;
    return toldTo === undefined ? { losses, toldTo: audience } : {};
  }
  if (losses.length > 0 && undoResultOf(cell)?.undoneTo !== undefined)
    return untoldAccepting(meta, 'all', audience);
  // From here on the helper keeps the losses, for the audience that it has not told.
  if (hasHadLosses) return {};
  return accepted && runsUsersCode(cell) ? { losses, toldTo } : undefined;
}
