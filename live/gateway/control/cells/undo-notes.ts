import type { GuestReplyMetadata } from '../../../protocol/jupyter/guest-client.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { isSameCellSender, SENDER_LABELS, senderOf } from '../../../protocol/log/cell-sender.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { hasExecutionCount } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** What a `%undo` or `%restore` has taken back. Undefined for other cells, and after a refusal. */
export function undoResultOf({ decision }: GatewayCell): GuestReplyMetadata | undefined {
  const metadata = decision?.type === 'end' ? decision.reply.metadata : '';
  if (!/"(undoneTo|restored)"/.test(metadata)) return undefined;
  return parseObject(encodeUtf8(metadata))?.['nbos'] as GuestReplyMetadata | undefined;
}

/** A note for a new cell, if another client has undone its client's previous cell since. */
export function undoByOtherClientNotes(
  { cellQueue: line }: LiveKernel,
  cell: GatewayCell,
): string[] {
  const decided = [...line.decided.values()];
  const undo = decided.findLast((each) => undoResultOf(each)?.undoneTo !== undefined);
  // A host's report does not say who sent a cell.
  if (undo === undefined || undo.isInherited || !hasExecutionCount(cell.submit)) return [];
  const sender = senderOf(cell.submit);
  const previous = [...decided, ...line.cells.values()].findLast(
    (each) =>
      each !== cell &&
      hasExecutionCount(each.submit) &&
      isSameCellSender(senderOf(each.submit), sender),
  );
  const to = undoResultOf(undo)!.undoneTo!;
  if (previous === undefined || previous.cell >= undo.cell || previous.count <= to) return [];
  return [
    `${SENDER_LABELS[senderOf(undo.submit).kind]} has undone your cells after [${to}], with a %undo in [${undo.count}]. Run again those whose variables you need.`,
  ];
}
