import { posix, resolve } from 'node:path';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import { localNotebook, type NotebookFile } from '../inspect/notebook-file.ts';
import { NotebookText } from '../inspect/notebook-text.ts';

export const REMOTE = 'server:';

/** A name for a notebook that does not depend on the working directory. */
export function fullName(name: string): string {
  return name.startsWith(REMOTE) ? name : resolve(name);
}

/** The path and the URL in the contents API of the notebook `server:PATH`. */
export function onServer(name: string): { path: string; url: string } {
  const path = posix.normalize(name.slice(REMOTE.length)).replace(/^\/+/, '');
  return { path, url: `/api/contents/${path.split('/').map(encodeURIComponent).join('/')}` };
}

/**
 * Opens a notebook by name: a local file, or `server:PATH`, which is read and saved through the
 * contents API.
 */
export function namedNotebook(
  client: AdminClient,
  name: string,
  onNote: (text: string) => void,
): NotebookFile {
  if (!name.startsWith(REMOTE)) return localNotebook(name, onNote);
  const { url } = onServer(name);
  const read = async (): Promise<NotebookText> =>
    new NotebookText(JSON.stringify((await client.json<{ content: object }>(url)).content), name);
  async function change<Result>(edit: (notebook: NotebookText) => Result): Promise<Result> {
    const notebook = await read();
    const before = notebook.text;
    const result = edit(notebook);
    if (notebook.text === before) return result;
    const content = JSON.parse(notebook.text);
    // The server sets `trusted` on the existing code cells. A cell without the flag is new, and can
    // be trusted because its outputs come from the user's own kernel.
    for (const { cell_type, metadata } of content.cells)
      if (cell_type === 'code' && metadata) metadata.trusted ??= true;
    await client.send(url, { method: 'PUT', body: { type: 'notebook', content } });
    return result;
  }
  return { name, read, change };
}
