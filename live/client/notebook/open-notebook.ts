import { posix, resolve } from 'node:path';
import type { AdminClient } from '../admin-client.ts';
import { HttpFailure } from '../http-errors.ts';
import { type FileNoteListener, LocalNotebook, type NotebookFile } from './notebook-file.ts';
import { NotebookJsonEditor } from './notebook-json-editor.ts';

export const SERVER_PATH_PREFIX = 'server:';
/** How often an edit is made anew, because somebody else has saved the notebook meanwhile. */
const MAX_EDITS = 50;

/** A name for a notebook that does not depend on the working directory. */
export function absoluteNotebookName(name: string): string {
  return name.startsWith(SERVER_PATH_PREFIX) ? name : resolve(name);
}

/** The path and the URL in the contents API of the notebook `server:PATH`. */
export function serverNotebookLocation(name: string): { path: string; url: string } {
  const path = posix.normalize(name.slice(SERVER_PATH_PREFIX.length)).replace(/^\/+/, '');
  return { path, url: `/api/contents/${path.split('/').map(encodeURIComponent).join('/')}` };
}

/**
 * Opens a notebook by name: a local file, or `server:PATH`, which is read and saved through the
 * contents API.
 */
export function openNotebookByName(
  client: AdminClient,
  name: string,
  onNote: FileNoteListener,
): NotebookFile {
  return name.startsWith(SERVER_PATH_PREFIX)
    ? new ServerNotebook(client, name)
    : new LocalNotebook(name, client, onNote);
}

interface Model {
  content: object;
  hash: string;
  last_modified: string;
  size: number;
}

function stampOf({ last_modified, size }: Model): string {
  return `${last_modified} ${size}`;
}

class ServerNotebook implements NotebookFile {
  readonly name: string;
  readonly #client: AdminClient;
  readonly #url: string;
  /** the content as last read, and the file's time and size then */
  #known: { notebook: NotebookJsonEditor; stamp: string } | undefined;

  constructor(client: AdminClient, name: string) {
    this.name = name;
    this.#client = client;
    this.#url = serverNotebookLocation(name).url;
  }

  async read(): Promise<NotebookJsonEditor> {
    const now = this.#known && (await this.#client.json<Model>(`${this.#url}?content=0`));
    if (!now || stampOf(now) !== this.#known?.stamp) this.#known = await this.#fetch();
    return this.#known.notebook;
  }

  async change<Result>(edit: (notebook: NotebookJsonEditor) => Result): Promise<Result> {
    for (let round = 1; ; round++) {
      const { notebook, hash } = await this.#fetch();
      const wasHarmless = !notebook.bytes.needsTrust;
      const result = edit(notebook);
      if (!notebook.isChanged) return result;
      const content = JSON.parse(Buffer.concat(notebook.bytes.pieces).toString());
      // The server sets `trusted` on the existing code cells. A cell without the flag is new, and
      // can be trusted because its outputs come from the user's own kernel.
      for (const { cell_type, metadata } of content.cells)
        if (cell_type === 'code' && metadata)
          metadata.trusted = wasHarmless || (metadata.trusted ?? true);
      try {
        const body = { type: 'notebook', content, replaces: hash };
        await this.#client.send(this.#url, { method: 'PUT', body });
        return result;
      } catch (error) {
        if (!isSaveConflict(error) || round === MAX_EDITS) throw error;
      }
    }
  }

  async #fetch(): Promise<{ notebook: NotebookJsonEditor; hash: string; stamp: string }> {
    const model = await this.#client.json<Model>(`${this.#url}?hash=1&merge=0`);
    const notebook = new NotebookJsonEditor(Buffer.from(JSON.stringify(model.content)), this.name);
    return { notebook, hash: model.hash, stamp: stampOf(model) };
  }
}

/** Whether the server has refused a save, because the file is not the one named by `replaces`. */
export function isSaveConflict(error: unknown): boolean {
  return error instanceof HttpFailure && error.httpStatus === 412;
}
