import { createHash } from 'node:crypto';
import type {
  NotebookOutput,
  OutputWithDisplayId,
} from '../../protocol/jupyter/output-collector.ts';
import {
  isWidgetProgressBar,
  WIDGET_VIEW_MIME_TYPE,
} from '../../protocol/jupyter/widget-progress-bars.ts';
import { cellSourceText, type NotebookJsonEditor } from '../notebook/notebook-json-editor.ts';
import type { DisplayEntry } from './sent-cells-journal.ts';

/** A cell that has run, with its outputs as the gateway has them. */
export interface ExecutedCell {
  code: string;
  count: number;
  outputs: readonly OutputWithDisplayId[];
}

/** The outputs that go into the cell itself. */
export function outputsForCell(outputs: readonly OutputWithDisplayId[]): NotebookOutput[] {
  return outputs.flatMap(({ display_id: _, ...output }) =>
    output.output_type === 'update_display_data' ? [] : withBarAsText(output),
  );
}

/**
 * Keeps only the text of a widget progress bar. The notebook file has no widget state, so Jupyter
 * would show an error in place of the widget.
 */
function withBarAsText(output: NotebookOutput): NotebookOutput {
  if (output.output_type !== 'display_data' || !isWidgetProgressBar(output.data)) return output;
  const { [WIDGET_VIEW_MIME_TYPE]: _view, ...data } = output.data;
  return { ...output, data };
}

/**
 * Gives the `known` displays of earlier cells the content that `cell` has shown under their ids.
 * Returns them together with the displays of `cell`, which must be in the notebook.
 */
export function updateDisplays(
  notebook: NotebookJsonEditor,
  known: readonly DisplayEntry[],
  { code, count, outputs }: ExecutedCell,
): DisplayEntry[] {
  const latest = new Map(outputs.map((output) => [output.display_id, output]));
  for (const display of known) {
    const update = latest.get(display.id);
    if (update === undefined || !('data' in update)) continue;
    const index = notebook.cells.findIndex(
      (cell) =>
        cell.execution_count === display.count && hashOf(cellSourceText(cell)) === display.codeHash,
    );
    const shown = index < 0 ? [] : [...(notebook.cellWithOutputs(index).outputs ?? [])];
    const old = shown[display.at] as NotebookOutput | undefined;
    if (old === undefined || !('data' in old)) continue;
    shown[display.at] = { ...old, data: update.data, metadata: update.metadata };
    notebook.setOutputs(index, display.count, shown);
  }
  const own = outputs
    .filter(({ output_type }) => output_type !== 'update_display_data')
    .flatMap(({ display_id: id }, at) => (id ? { id, count, codeHash: hashOf(code), at } : []));
  return [...known, ...own];
}

function hashOf(code: string): string {
  return createHash('sha256').update(code).digest('base64url').slice(0, 12);
}
