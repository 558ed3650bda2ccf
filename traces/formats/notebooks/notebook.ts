import { NbosError } from '../../../core/errors.ts';
import type { OnProgress } from '../../../util/files/input.ts';
import { type JsonObject, memberAt } from '../../tables/json.ts';
import { RowError } from '../../tables/row-errors.ts';
import { readText } from '../../tables/text.ts';
import { type CellRunTimes, lastCellRunOf } from './cell-times.ts';

/** Node cannot hold a string of much more than twice this length. */
const MAX_NOTEBOOK_BYTES = 256 << 20;
/** Python writes these words for numbers that JSON does not have, and Jupyter reads them. */
const NOT_A_NUMBER = /-?\b(NaN|Infinity)\b/g;
const CELL_TYPES: readonly unknown[] = ['code', 'markdown', 'raw', 'heading'];
const GPU_LIBRARIES =
  'torch\\w*|tensorflow\\w*|keras\\w*|jax|flax|cupy|cudf|cuml|transformers|sentence_transformers|diffusers|' +
  'accelerate|vllm|unsloth|fastai|lightning|pytorch_lightning|ultralytics|mxnet|paddle|pycuda';
/** Matches code that imports a library which takes a GPU where there is one, or that asks for one. */
const GPU_SIGN = new RegExp(
  `^[ \\t]*(?:from|import(?: [\\w., ]{1,200},)?) *(?:${GPU_LIBRARIES})\\b|\\bcuda\\b|nvidia-smi`,
  'im',
);

export interface CellRunWithCount extends CellRunTimes {
  /** the kernel's count of executions at this run; undefined if the notebook does not keep it */
  readonly count: number | undefined;
}

/** What the trace importer extracts from an `.ipynb` file, such as when its cells ran. */
export interface NotebookRuns {
  /** in the order of the cells */
  readonly runs: readonly CellRunWithCount[];
  /** number of cells whose run has no end, or impossible times */
  readonly incomplete: number;
  /** whether the notebook's settings or its code suggest that it uses a GPU */
  readonly showsGpu: boolean;
}

/**
 * Reads the times of a notebook's cells. An empty file, as `touch` leaves it, has no cells.
 * @throws RowError file-corrupt, whose message quotes nothing from the file
 */
export async function readNotebook(path: string, onProgress?: OnProgress): Promise<NotebookRuns> {
  const notebook = parse(path, await textOf(path, onProgress));
  const cells = cellsOf(path, notebook).filter((cell) => cell['cell_type'] === 'code');
  const runs: CellRunWithCount[] = [];
  let incomplete = 0;
  for (const cell of cells) {
    const run = lastCellRunOf(cell);
    const count = cell['execution_count'];
    if (run === 'incomplete') incomplete++;
    else if (run) runs.push({ ...run, count: typeof count === 'number' ? count : undefined });
  }
  const showsGpu = asksForGpu(notebook) || cells.some((cell) => GPU_SIGN.test(codeOf(cell)));
  return { runs, incomplete, showsGpu };
}

async function textOf(path: string, onProgress: OnProgress | undefined): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of readText(path, { onProgress })) {
      bytes += chunk.length;
      if (bytes > MAX_NOTEBOOK_BYTES) break;
      chunks.push(chunk);
    }
  } catch (error) {
    if (!(error instanceof NbosError) || error.code === 'interrupted') throw error;
    throw unreadable(path, error.message.replace(`${path}: `, '').replace(path, 'it'));
  }
  if (bytes > MAX_NOTEBOOK_BYTES)
    throw unreadable(path, `it has more than ${MAX_NOTEBOOK_BYTES >> 20} MiB; clear its outputs`);
  return Buffer.concat(chunks).toString();
}

function parse(path: string, text: string): unknown {
  if (text.trim() === '') return { cells: [] };
  const notebook = jsonIn(text) ?? jsonIn(text.replace(NOT_A_NUMBER, 'null'));
  if (notebook !== undefined) return notebook;
  if (/^<{7} /m.test(text)) throw unreadable(path, 'it has the markers of a merge conflict');
  if (text.trimStart().startsWith('<')) throw unreadable(path, 'it is a web page');
  throw unreadable(path, 'it is not JSON, or is cut off');
}

function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The parser's message would quote the notebook.
    return undefined;
  }
}

/** Before version 4 of the notebook format, cells were grouped in worksheets. */
function cellsOf(path: string, notebook: unknown): JsonObject[] {
  const cells = memberAt(notebook, ['cells']) ?? memberAt(notebook, ['worksheets', '0', 'cells']);
  if (!Array.isArray(cells)) throw unreadable(path, 'it has no list of cells');
  const odd = cells.findIndex((cell) => !CELL_TYPES.includes(memberAt(cell, ['cell_type'])));
  if (odd !== -1)
    throw unreadable(path, `the cell_type of cell ${odd + 1} is none of ${CELL_TYPES.join(', ')}`);
  return cells;
}

function codeOf(cell: JsonObject): string {
  const lines = [cell['source'] ?? cell['input']].flat();
  return lines.filter((line) => typeof line === 'string').join('');
}

/** Whether the notebook is set to run on a GPU in Colab or Kaggle. */
function asksForGpu(notebook: unknown): boolean {
  const setting = (...steps: string[]): unknown => memberAt(notebook, ['metadata', ...steps]);
  return setting('accelerator') === 'GPU' || setting('kaggle', 'isGpuEnabled') === true;
}

function unreadable(path: string, why: string): RowError {
  const hint = 'Repair it, or leave such files out with --bad-rows drop.';
  return new RowError('file-corrupt', path, `expected a notebook: ${why}`, why, hint);
}
