import type { Stats } from 'node:fs';
import { type FileHandle, realpath } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import {
  type DirectoryEntryRef,
  readFileUpTo,
  withFile,
} from '../../../util/files/folder-relative-files.ts';
import { OpenFolder } from '../../../util/files/open-folder.ts';
import { systemErrorText, unwritableError } from '../../../util/files/output.ts';
import {
  backupFileOf,
  changeInPlace,
  withFileOrItsBackup,
} from '../../../util/files/write-in-place.ts';
import type { CellRecord } from '../../protocol/api/admin-types.ts';
import { DEFAULT_MAX_NOTEBOOK_BYTES } from '../../protocol/notebook/json-size.ts';
import type { AdminClient } from '../admin-client.ts';
import { cellSourceText, NotebookJsonEditor } from './notebook-json-editor.ts';
import { carryOverTrust } from './notebook-trust.ts';

export interface CellWithOutputs extends CellRecord {
  /** the cell's outputs in nbformat, the JSON format of .ipynb files */
  outputs: readonly unknown[];
}

/** A notebook that a command reads and changes, on this machine or on the server. */
export interface NotebookFile {
  readonly name: string;
  /** @throws NbosError file-not-found, file-corrupt */
  read(): Promise<NotebookJsonEditor>;
  /**
   * Applies `edit` to the notebook's current content, so that changes saved by others are kept.
   * `edit` is called again if somebody else has saved meanwhile.
   * @throws NbosError as `read`, and file-unwritable
   */
  change<Result>(edit: (notebook: NotebookJsonEditor) => Result): Promise<Result>;
}

/**
 * How long to retry reading a notebook that does not parse. Jupyter saves in place, so the file is
 * incomplete during a save.
 */
const MAX_SAVE_MS = 2_000;
const SAVE_POLL_MS = 50;

/** Receives a note for the user. The kind `trust` may come with every change. */
export type FileNoteListener = (text: string, kind: 'trust' | 'size') => void;

/** A notebook on this machine. It is locked and written as the gateway does it. */
export class LocalNotebook implements NotebookFile {
  readonly name: string;
  readonly #client: Pick<AdminClient, 'send'>;
  readonly #note: FileNoteListener;
  /** the content as last read or written, and the file's status then */
  #known: { notebook: NotebookJsonEditor; stats: Stats } | undefined;

  constructor(path: string, client: Pick<AdminClient, 'send'>, onNote: FileNoteListener) {
    this.name = path;
    this.#client = client;
    this.#note = onNote;
  }

  read(): Promise<NotebookJsonEditor> {
    const failure = (error: unknown): NbosError =>
      new NbosError('file-not-found', `${this.name} cannot be read: ${systemErrorText(error)}`);
    return this.#atFile(failure, (place, parse) =>
      withFileOrItsBackup(place, async (file, stats) => {
        if (!this.#known || !isUnchanged(this.#known.stats, stats))
          this.#known = { notebook: await parse(file, stats), stats };
        return this.#known.notebook;
      }),
    );
  }

  change<Result>(edit: (notebook: NotebookJsonEditor) => Result): Promise<Result> {
    const failure = (error: unknown): NbosError => unwritableError(this.name, error);
    return this.#atFile(failure, async (place, parse) => {
      let edited!: { notebook: NotebookJsonEditor; result: Result; oldSize: number };
      const stats = await changeInPlace(place, { keepsLinks: true }, async (file, before) => {
        const notebook = await parse(file, before);
        const old = notebook.bytes;
        edited = { notebook, result: edit(notebook), oldSize: before.size };
        if (!notebook.isChanged) return undefined;
        const now = notebook.bytes;
        // Trust comes first, because an open tab reads the new version at once.
        if (!(await carryOverTrust(this.#client, old, now)))
          this.#note(`if Jupyter shows figures as text: jupyter trust ${this.name}`, 'trust');
        return now.pieces;
      });
      this.#known = stats && { notebook: edited.notebook, stats };
      if (
        stats &&
        stats.size > DEFAULT_MAX_NOTEBOOK_BYTES &&
        edited.oldSize <= DEFAULT_MAX_NOTEBOOK_BYTES
      )
        this.#note(`${this.name} ${TOO_LARGE}`, 'size');
      return edited.result;
    });
  }

  /** Calls `use` again while the file does not parse, and at last with Jupyter's backup. */
  async #atFile<Result>(
    failure: (error: unknown) => NbosError,
    use: (place: DirectoryEntryRef, parse: Parse) => Promise<Result>,
  ): Promise<Result> {
    const path = await realpath(this.name).catch(() => {
      throw new NbosError(
        'file-not-found',
        `${this.name}: no such notebook`,
        'Name an .ipynb file.',
      );
    });
    const place = { folder: await OpenFolder.open(dirname(path)), name: basename(path) };
    const parse: Parse = async (file, { size }) => {
      this.#known = undefined;
      return new NotebookJsonEditor(await readFileUpTo(file, size), this.name);
    };
    const parseOrBackup: Parse = (file, stats) =>
      parse(file, stats).catch((error: unknown) =>
        withFile(backupFileOf(place), parse).catch(() => Promise.reject(error)),
      );
    try {
      for (const deadline = performance.now() + MAX_SAVE_MS; performance.now() < deadline;) {
        try {
          return await use(place, parse);
        } catch (error) {
          if ((error as NbosError).code !== 'file-corrupt') throw error;
        }
        await sleep(SAVE_POLL_MS);
      }
      return await use(place, parseOrBackup);
    } catch (error) {
      throw error instanceof NbosError ? error : failure(error);
    } finally {
      await place.folder.close();
    }
  }
}

type Parse = (file: FileHandle, stats: Stats) => Promise<NotebookJsonEditor>;

const TOO_LARGE = `now has over ${DEFAULT_MAX_NOTEBOOK_BYTES / 2 ** 20} MiB, more than the server's JupyterLab opens by default. Show smaller outputs, or save them as files.`;

function isUnchanged(a: Stats, b: Stats): boolean {
  return a.ino === b.ino && a.size === b.size && a.ctimeMs === b.ctimeMs;
}

/**
 * Writes a kernel's cell outputs into a notebook. Cells are matched by id, else by source, else by
 * execution count.
 */
export function fillNotebookOutputs(
  notebook: NotebookJsonEditor,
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
  notebook: NotebookJsonEditor,
  cell: CellWithOutputs,
  filled: ReadonlySet<number>,
): number | undefined {
  const code = [...notebook.cells.entries()].filter(([, each]) => each.cell_type === 'code');
  const byId = cell.cellId ? code.find(([, { id }]) => id === cell.cellId) : undefined;
  if (byId !== undefined) return byId[0];
  if (cell.code !== undefined) {
    const same = code.filter(([, each]) => cellSourceText(each) === cell.code).map(([at]) => at);
    // Cells with identical source are assumed to have run in notebook order.
    return same.find((at) => !filled.has(at)) ?? same.at(-1);
  }
  if (cell.count === 0) return undefined;
  return code.find(([, each]) => each.execution_count === cell.count)?.[0];
}
