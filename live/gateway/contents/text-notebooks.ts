import { isUtf8 } from 'node:buffer';
import { posix } from 'node:path';
import { HttpError } from '../http/responses.ts';
import type { User } from '../users/known-users.ts';

type Conversion = { path: string; format: string } & ({ text: string } | { notebook: string });

/** Converts between a notebook's JSON and a script or Markdown file, if jupytext is installed. */
export interface TextNotebookConverter {
  isOffered(): Promise<boolean>;
  /** @throws HttpError 400, 503 */
  convert(user: User, wanted: Conversion): Promise<Buffer>;
}

/** A file such as `train.py` that its user opens as a notebook. */
export interface TextNotebook {
  toNotebook(text: Uint8Array): Promise<Buffer>;
  /** `format` is jupytext's name, such as `py:percent`. By default the notebook's metadata says it. */
  toText(notebook: Uint8Array, format?: string): Promise<Buffer>;
}

/** Undefined if the file is a notebook in JSON, as all are where jupytext is not installed. */
export async function textNotebookAt(
  converter: TextNotebookConverter | undefined,
  user: User,
  path: string,
): Promise<TextNotebook | undefined> {
  const extension = posix.extname(path).slice(1);
  if (['', 'ipynb'].includes(extension) || !(await converter?.isOffered())) return undefined;
  const decoded = (bytes: Uint8Array): string => {
    if (!isUtf8(bytes)) throw new HttpError(400, `${path} is not UTF-8 text`);
    return new TextDecoder().decode(bytes);
  };
  return {
    toNotebook: (text) =>
      converter!.convert(user, { path, format: extension, text: decoded(text) }),
    toText: (notebook, format = extension) =>
      converter!.convert(user, { path, format, notebook: decoded(notebook) }),
  };
}
