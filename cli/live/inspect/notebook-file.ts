import { existsSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { CellRecord } from '../../../live/api/admin-types.ts';
import { unwritable } from '../../../traces/files/output.ts';
import { NotebookText, sourceOf } from './notebook-text.ts';
import { keepingTrust } from './notebook-trust.ts';

export interface CellWithOutputs extends CellRecord {
  /** the cell's outputs in nbformat, the JSON format of .ipynb files */
  outputs: readonly unknown[];
}

/** A notebook that a command reads and changes, on this machine or on the server. */
export interface NotebookFile {
  readonly name: string;
  /** @throws NbosError file-not-found, file-corrupt */
  read(): Promise<NotebookText>;
  /**
   * Applies `edit` to the notebook's current content, so that changes saved by others are kept.
   * @throws NbosError as `read`, and file-unwritable
   */
  change<Result>(edit: (notebook: NotebookText) => Result): Promise<Result>;
}

/**
 * How long to retry reading a notebook that does not parse. Jupyter saves in place, so the file is
 * incomplete during a save.
 */
const MAX_SAVE_MS = 2_000;
const SAVE_POLL_MS = 50;
/** Outputs that Jupyter shows in full only in a trusted notebook. */
const NEEDS_TRUST =
  /"(text\/(html|markdown)|image\/svg\+xml|application\/(javascript|vnd\.[^"]*))"/;

export function localNotebook(path: string, onNote: (text: string) => void): NotebookFile {
  const read = async (): Promise<NotebookText> => {
    const deadline = performance.now() + MAX_SAVE_MS;
    for (;;)
      try {
        return readNotebook(path);
      } catch (error) {
        if ((error as NbosError).code !== 'file-corrupt' || performance.now() > deadline)
          throw error;
        await sleep(SAVE_POLL_MS);
      }
  };
  async function change<Result>(edit: (notebook: NotebookText) => Result): Promise<Result> {
    let result: Result | undefined;
    let isChanged = false;
    const write = async (): Promise<void> => {
      const notebook = await read();
      const before = notebook.text;
      result = edit(notebook);
      isChanged = notebook.text !== before;
      if (isChanged) overwrite(path, before, notebook.text);
    };
    if (!NEEDS_TRUST.test((await read()).text)) await write();
    else if (!(await keepingTrust(path, write)) && isChanged)
      onNote(`if Jupyter shows figures or widgets as text: jupyter trust ${path}`);
    return result as Result;
  }
  return { name: path, read, change };
}

function readNotebook(path: string): NotebookText {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    throw new NbosError('file-not-found', `${path}: no such notebook`, 'Name an .ipynb file.');
  }
  return new NotebookText(text, path);
}

/**
 * Writes in place, as Jupyter does. The file keeps its owner, its links, and the inode by which its
 * kernel is found. After a crash, Jupyter restores a damaged notebook from the backup.
 */
function overwrite(path: string, before: string, text: string): void {
  const usual = join(dirname(path), `.~${basename(path)}`);
  const backup = existsSync(usual) ? `${usual}.${process.pid}` : usual;
  const put = (content: string): void => {
    // Truncate after writing, so that the file keeps its blocks and the old content can be restored
    // on a full disk.
    writeFileSync(path, content, { flag: 'r+', flush: true });
    truncateSync(path, Buffer.byteLength(content));
  };
  try {
    writeFileSync(backup, before, { mode: statSync(path).mode & 0o666, flush: true });
    put(text);
  } catch (error) {
    // Restore the old content. If that fails too, the backup file is kept.
    if (readFileSync(path, 'utf8') !== before) put(before);
    rmSync(backup, { force: true });
    throw unwritable(path, error);
  }
  rmSync(backup);
}

/**
 * Writes a kernel's cell outputs into a notebook. Cells are matched by id, else by source, else by
 * execution count.
 */
export function insertOutputs(
  notebook: NotebookText,
  cells: readonly CellWithOutputs[],
): { filled: number; missed: number } {
  const filled = new Set<number>();
  let missed = 0;
  for (const cell of cells) {
    const at = placeOf(notebook, cell, filled);
    if (at === undefined) missed++;
    else {
      notebook.setOutputs(at, cell.count, cell.outputs);
      filled.add(at);
    }
  }
  return { filled: filled.size, missed };
}

function placeOf(
  notebook: NotebookText,
  cell: CellWithOutputs,
  filled: ReadonlySet<number>,
): number | undefined {
  const code = [...notebook.cells.entries()].filter(([, each]) => each.cell_type === 'code');
  const byId = cell.cellId ? code.find(([, { id }]) => id === cell.cellId) : undefined;
  if (byId !== undefined) return byId[0];
  if (cell.code !== undefined) {
    const same = code.filter(([, each]) => sourceOf(each) === cell.code).map(([at]) => at);
    // Cells with identical source are assumed to have run in notebook order.
    return same.find((at) => !filled.has(at)) ?? same.at(-1);
  }
  if (cell.count === 0) return undefined;
  return code.find(([, each]) => each.execution_count === cell.count)?.[0];
}
