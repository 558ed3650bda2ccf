import type { GuestReplyMetadata } from '../../../protocol/jupyter/guest-client-metadata.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { isSameCellSender, SENDER_LABELS, senderOf } from '../../../protocol/log/cell-sender.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { cellSourceOf, hasExecutionCount } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** What a `%undo` or `%restore` has taken back. Undefined for other cells, and after a refusal. */
export function undoResultOf({ decision }: GatewayCell): GuestReplyMetadata | undefined {
  const metadata = decision?.type === 'end' ? decision.reply.metadata : '';
  if (!/"(undoneTo|restored)"/.test(metadata)) return undefined;
  return parseObject(encodeUtf8(metadata))?.['nbos'] as GuestReplyMetadata | undefined;
}

/** A note for a client's first cell after another client has undone some of its cells. */
export function undoByOtherClientNotes({ cellQueue }: LiveKernel, cell: GatewayCell): string[] {
  const decided = [...cellQueue.decided.values()];
  const undo = decided.findLast((each) => undoResultOf(each)?.undoneTo !== undefined);
  // A host's report does not say who sent a cell.
  if (undo === undefined || undo.isInherited || !hasExecutionCount(cell.submit)) return [];
  const sender = senderOf(cell.submit);
  const isOwn = ({ submit }: GatewayCell): boolean =>
    hasExecutionCount(submit) && isSameCellSender(senderOf(submit), sender);
  const others = [...decided, ...cellQueue.cells.values()].filter((each) => each !== cell);
  const since = others.filter((each) => each.cell > undo.cell);
  if (since.some(isOwn)) return [];
  const rerun = new Set(since.map(({ submit }) => cellSourceOf(submit).cellId).filter(Boolean));
  const { ofOthers = [] } = undoResultOf(undo)!;
  const missing = decided
    .filter((each) => each.cell < undo.cell && ofOthers.includes(each.count) && isOwn(each))
    .filter(({ submit }) => !rerun.has(cellSourceOf(submit).cellId));
  if (missing.length === 0) return [];
  const counts = [...new Set(missing.map(({ count }) => `[${count}]`))].join(', ');
  return [
    `${SENDER_LABELS[senderOf(undo.submit).kind]} has taken back your ${counts}, with the %undo in [${undo.count}]. The variables no longer have those changes.`,
  ];
}
