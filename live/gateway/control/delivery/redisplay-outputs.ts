import { buildMessage, newHeader } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { NotebookOutput } from '../../../protocol/jupyter/output-collector.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { collectCellOutputs } from './cell-outputs.ts';

/** For each cell, the number of the latest cell that redisplayed it with `nbos.output()`. */
const shownUnder = new WeakMap<GatewayCell, number>();

/** Implements `nbos.output(n)`: an earlier cell's outputs, as outputs of the running cell. */
export function replayEarlierOutputs(
  kernel: LiveKernel,
  asked: JupyterMessage,
  by: number,
): JupyterMessage[] {
  const count = parseObject(asked.content)?.['count'];
  const cell = [...kernel.cellQueue.known.values()].find((each) => each.count === count);
  const note = (text: string): JupyterMessage =>
    buildStreamNote('output', text, asked.parent, kernel.id);
  if (cell === undefined) return [note(`the output of cell ${count} is not kept.`)];
  // Redisplay a cell's outputs only once per calling cell. They can be megabytes in size, and the
  // caller may use `nbos.output()` in a loop.
  if (by <= (shownUnder.get(cell) ?? -1))
    return [note(`the output of cell ${count} is shown above.`)];
  shownUnder.set(cell, by);
  const outputs = collectCellOutputs(kernel, cell).outputs();
  if (outputs.length === 0) return [note(`cell ${count} had no output.`)];
  return outputs.map((output) => messageFor(kernel, output, asked.parent));
}

/**
 * Converts a stored output to an iopub message. An execute_result becomes display_data, because the
 * cell that redisplays it has a result of its own.
 */
function messageFor(
  kernel: LiveKernel,
  output: NotebookOutput,
  parent: Uint8Array,
): JupyterMessage {
  const { output_type: kind } = output;
  const type = kind === 'execute_result' ? 'display_data' : kind;
  const header = newHeader(type, kernel.id);
  switch (output.output_type) {
    case 'stream':
      return buildMessage({ header, parent, content: { name: output.name, text: output.text } });
    case 'error': {
      const { ename, evalue, traceback } = output;
      return buildMessage({ header, parent, content: { ename, evalue, traceback } });
    }
    default: {
      const { data, metadata } = output;
      return buildMessage({ header, parent, content: { data, metadata, transient: {} } });
    }
  }
}
