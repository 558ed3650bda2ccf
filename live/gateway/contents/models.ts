import { getMimeType } from 'hono/utils/mime';
import type { ApiContext } from '../http/responses.ts';
import type { ContentsModelBody } from './contents-converter.ts';
import type { WorkspaceEntry } from './workspace.ts';

export type ContentType = 'notebook' | 'file' | 'directory';

/** MIME types of commonly edited files that hono's table lacks. */
const MORE_TYPES = { py: 'text/x-python', md: 'text/markdown', tsv: 'text/tab-separated-values' };

export function contentTypeOf({
  directory,
  name,
}: Pick<WorkspaceEntry, 'directory' | 'name'>): ContentType {
  if (directory) return 'directory';
  return name.endsWith('.ipynb') ? 'notebook' : 'file';
}

function mimetypeOf(name: string): string | null {
  // Hono maps .ts to a video type.
  if (name.endsWith('.ts')) return null;
  const found = getMimeType(name, MORE_TYPES) ?? getMimeType(name);
  return typeof found === 'string' ? found.split(';')[0]! : null;
}

/** Jupyter's model of a file, without its content. */
export function contentsModelOf(
  entry: WorkspaceEntry,
  type = contentTypeOf(entry),
  hash: string | null = null,
) {
  return {
    name: entry.name,
    path: entry.path,
    last_modified: formatJupyterTime(entry.modifiedAt),
    created: formatJupyterTime(entry.createdAt),
    content: null,
    format: null,
    mimetype: type === 'file' ? mimetypeOf(entry.name) : null,
    size: entry.directory ? null : entry.size,
    writable: entry.writable,
    hash,
    hash_algorithm: hash === null ? null : 'sha256',
    type,
  };
}

/** A file or directory as Jupyter's contents API describes it. */
export type ContentsModel = ReturnType<typeof contentsModelOf>;

/** The field in which Jupyter reports a notebook that fails validation. */
export function validationMessageField(fault: string | undefined): { message?: string } {
  return fault ? { message: `Notebook validation failed: ${fault}` } : {};
}

/** Responds with the model, splicing in content that is already serialized as JSON. */
export function respondWithContent(
  context: ApiContext,
  model: ContentsModel,
  shown: ContentsModelBody,
): Response {
  const { format, data, fault } = shown;
  const mimetype = model.mimetype ?? shown.mimetype;
  const { content: _, ...fields } = {
    ...model,
    format,
    mimetype,
    ...validationMessageField(fault),
  };
  const head = `${JSON.stringify(fields).slice(0, -1)},"content":`;
  const body = Buffer.concat([Buffer.from(head), data, Buffer.from('}')]);
  return context.body(new Uint8Array(body), 200, { 'content-type': 'application/json' });
}

export function locationHeaderOf(path: string): { location: string } {
  return { location: `/api/contents/${path.split('/').map(encodeURIComponent).join('/')}` };
}

/** Formats a date as ISO 8601 with microseconds, as Jupyter's clients expect. */
export function formatJupyterTime(date: Date): string {
  return date.toISOString().replace('Z', '000Z');
}
