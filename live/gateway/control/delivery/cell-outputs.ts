import { CellOutputCollector } from '../../../protocol/jupyter/output-collector.ts';
import { stderrNoteContent } from '../../../protocol/jupyter/user-notes.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

const NOT_KEPT = "the server no longer has this cell's earlier output, because it has restarted.";

/** Whether the cell has run under an earlier gateway, and no host has sent its outputs again. */
export function lacksBufferedOutputs({
  isInherited,
  attempt,
  inputShown,
  state,
}: GatewayCell): boolean {
  return isInherited === true && attempt > 0 && !inputShown && state === 'answered';
}

/** A cell's outputs so far, as a notebook shows them. A note stands for those that are gone. */
export function collectCellOutputs(kernel: LiveKernel, cell: GatewayCell): CellOutputCollector {
  const { replay } = kernel.clients;
  if (!lacksBufferedOutputs(cell) && !cell.stored?.isOver) return replay.outputsOf(cell.cell);
  const stored = cell.stored?.outputs();
  if (stored !== undefined && cell.stored!.isOver) return stored;
  const outputs = stored ?? new CellOutputCollector();
  if (stored === undefined) outputs.addOutput('stream', stderrNoteContent(NOT_KEPT), 'output-lost');
  for (const { type, content, note } of replay.outputsOf(cell.cell).messages())
    outputs.addOutput(type, content, note);
  return outputs;
}
