import { posix } from 'node:path';
import { z } from 'zod';
import { holdsFolders } from '../../open-folder.ts';
import { readBody, readJson, shaped } from '../http/bodies.ts';
import type { HttpLimits } from '../http/limits.ts';
import { type ApiContext, Refusal, type Route } from '../http/responses.ts';
import { foldersOf, makeFolders, SHARED_FOLDER, type WorkspaceSettings } from '../user-folders.ts';
import type { Users } from '../users.ts';
import { ContentsThread, type ShownContent } from './json-thread.ts';
import { FileTurns } from './turns.ts';
import { type Entry, Workspace } from './workspace.ts';

const TYPE = z.enum(['notebook', 'file', 'directory']);
export const SAVE = z.object({
  type: TYPE,
  format: z.enum(['json', 'text', 'base64']).nullish(),
  chunk: z.number().nullish(),
});
export const NEW = z.object({
  type: TYPE.nullish(),
  ext: z.string().max(32).nullish(),
  copy_from: z.string().nullish(),
});
export const RENAME = z.object({ path: z.string() });
const QUERY = z.object({
  type: TYPE.optional(),
  format: z.enum(['json', 'text', 'base64']).optional(),
  content: z.string().optional(),
});

const EMPTY_NOTEBOOK = { cells: [], metadata: {}, nbformat: 4, nbformat_minor: 5 };

/** What the routes work with. */
interface Parts {
  workspace: WorkspaceSettings;
  users: Users;
  thread: ContentsThread;
  limits: HttpLimits;
}

/** /api/contents on the workspace folder, for clients that connect directly. */
export function contentsRoutes(shared: Omit<Parts, 'thread'>): Route[] {
  const parts = { ...shared, thread: new ContentsThread() };
  const { limits } = parts;
  const turns = new FileTurns(limits);
  const paths = ['/api/contents', '/api/contents/:path{.+}'];
  const handlers = [
    { method: 'GET', handle: (context) => turns.take(context, () => get(parts, context)) },
    { method: 'PUT', handle: (context) => turns.take(context, () => save(parts, context)) },
    { method: 'POST', handle: (context) => make(parts, context) },
    {
      method: 'PATCH',
      handle: async (context) => {
        const { path } = await readJson(context, RENAME, limits.bodyBytes);
        const workspace = await workspaceOf(parts, context);
        await workspace.move(pathOf(context), path);
        return context.json(modelOf(await workspace.entry(path)));
      },
    },
    {
      method: 'DELETE',
      handle: async (context) => {
        await (await workspaceOf(parts, context)).remove(pathOf(context));
        return context.body(null, 204);
      },
    },
  ] satisfies Omit<Route, 'path'>[];
  return paths.flatMap((path) => handlers.map((handler) => ({ ...handler, path })));
}

/**
 * Where folders cannot be held open, a kernel in a container could lead the gateway to files that
 * the kernel does not reach itself. One that is a plain process gains nothing.
 * @throws Refusal 501
 */
export function refuseUnheld({ isContained }: WorkspaceSettings, holds = holdsFolders): void {
  if (holds || !isContained) return;
  throw new Refusal(501, 'Files are not served: this system cannot hold folders open', {
    reason: 'Run the gateway on Linux, or use the files of a Jupyter server in gateway mode.',
  });
}

/** The workspace as far as whoever asks may see it. */
async function workspaceOf(parts: Parts, context: ApiContext): Promise<Workspace> {
  refuseUnheld(parts.workspace);
  const { reached, isShared, hidden } = parts.workspace;
  const user = context.get('user');
  const folders = foldersOf(user, isShared);
  if (folders !== undefined) await makeFolders(parts.workspace, folders);
  const isOfOthers = (top: string): boolean =>
    !isShared && top !== user.id && (top === SHARED_FOLDER || parts.users.has(top));
  return new Workspace(reached, { folders, hidden, isOfOthers });
}

/** No checkpoints are kept: a client is told so, and saves all the same. */
function checkpointed(path: string): string | undefined {
  return /^(.+)\/checkpoints$/.exec(path)?.[1];
}

function pathOf(context: ApiContext): string {
  return context.req.param('path') ?? '';
}

async function get(parts: Parts, context: ApiContext): Promise<Response> {
  const { thread, limits } = parts;
  if (checkpointed(pathOf(context)) !== undefined) return context.json([]);
  const query = QUERY.safeParse(context.req.query());
  if (!query.success) throw new Refusal(400, `Wrong query: ${query.error.issues[0]?.message}`);
  const { type, format, content } = query.data;
  const workspace = await workspaceOf(parts, context);
  const entry = await workspace.entry(pathOf(context));
  if (entry.directory && type !== undefined && type !== 'directory')
    throw new Refusal(400, `${entry.path} is a directory, not a ${type}`);
  if (!entry.directory && type === 'directory')
    throw new Refusal(400, `${entry.path} is not a directory`);
  const as = type ?? typeOf(entry);
  if (content === '0') return context.json(modelOf(entry, as));
  if (entry.directory) {
    const entries = await workspace.list(entry.path, limits.folderEntries);
    const content = entries.map((each) => modelOf(each));
    return context.json({ ...modelOf(entry, as), content, format: 'json' });
  }
  const bytes = await workspace.read(entry.path, limits.contentsBytes);
  const shown = await thread.show(bytes, as, format).catch((error: Error) => {
    if (!(error instanceof Refusal) || error.status !== 400) throw error;
    const what = as === 'notebook' ? 'Unreadable Notebook' : 'Unreadable file';
    throw new Refusal(400, `${what}: ${entry.path} ${error.message}`);
  });
  return withContent(context, modelOf(entry, as), shown);
}

/** The model with a content that is JSON already. */
function withContent(context: ApiContext, model: object, shown: ShownContent): Response {
  const { format, mimetype, data } = shown;
  const { content: _, ...fields } = { content: null, ...model, format, mimetype };
  const head = `${JSON.stringify(fields).slice(0, -1)},"content":`;
  const body = Buffer.concat([Buffer.from(head), data, Buffer.from('}')]);
  return context.body(new Uint8Array(body), 200, { 'content-type': 'application/json' });
}

async function save(parts: Parts, context: ApiContext): Promise<Response> {
  const { thread, limits } = parts;
  const path = pathOf(context);
  const body = await readBody(context, limits.contentsBytes);
  const { fields, data } = await thread.save(body).catch((error: Error) => {
    if (!(error instanceof Refusal) || error.status !== 400) throw error;
    throw new Refusal(400, 'Invalid JSON in body of request');
  });
  const { type, chunk } = shaped(fields, SAVE);
  if (chunk != null) throw new Refusal(400, 'Files are saved whole here, not in chunks');
  const workspace = await workspaceOf(parts, context);
  if (type === 'directory')
    return created(context, await workspace.makeFolder(path), await workspace.entry(path), type);
  if (data === null)
    throw new Refusal(
      400,
      type === 'notebook'
        ? 'Wrong field in JSON data: content: a notebook is an object'
        : "Must specify format of file contents as 'text' or 'base64'",
    );
  const isNew = await workspace.write(path, Buffer.from(data.buffer));
  return created(context, isNew, await workspace.entry(path), type);
}

async function make(parts: Parts, context: ApiContext): Promise<Response> {
  const workspace = await workspaceOf(parts, context);
  const folder = pathOf(context) || workspace.home;
  const saved = checkpointed(folder);
  if (saved !== undefined) {
    const { modifiedAt } = await workspace.entry(saved);
    return context.json({ id: 'saved', last_modified: stamp(modifiedAt) }, 201);
  }
  const { bodyBytes, folderEntries } = parts.limits;
  const { type, ext, copy_from } = await readJson(context, NEW, bodyBytes);
  if (!(await workspace.entry(folder)).directory)
    throw new Refusal(400, `${folder} is not a directory`);
  if (copy_from) {
    const { name, ext: extension } = posix.parse(copy_from);
    const path = await workspace.unusedName(folder, `${name}-Copy`, extension, folderEntries);
    await workspace.copy(copy_from, path);
    return created(context, true, await workspace.entry(path));
  }
  if (type === 'directory') {
    const path = await workspace.unusedName(folder, 'Untitled Folder', '', folderEntries);
    await workspace.makeFolder(path);
    return created(context, true, await workspace.entry(path));
  }
  const notebook = type === 'notebook' || ext === '.ipynb';
  const path = notebook
    ? await workspace.unusedName(folder, 'Untitled', '.ipynb', folderEntries)
    : await workspace.unusedName(folder, 'untitled', ext ?? '.txt', folderEntries);
  const text = notebook ? `${JSON.stringify(EMPTY_NOTEBOOK, null, 1)}\n` : '';
  await workspace.write(path, Buffer.from(text));
  return created(context, true, await workspace.entry(path));
}

function created(
  context: ApiContext,
  isNew: boolean,
  entry: Entry,
  type: z.output<typeof TYPE> = typeOf(entry),
): Response {
  const location = `/api/contents/${entry.path.split('/').map(encodeURIComponent).join('/')}`;
  return context.json(modelOf(entry, type), isNew ? 201 : 200, { location });
}

function typeOf({ directory, name }: Entry): z.output<typeof TYPE> {
  if (directory) return 'directory';
  return name.endsWith('.ipynb') ? 'notebook' : 'file';
}

/** Jupyter's model of a file, without its content. */
function modelOf(entry: Entry, type: z.output<typeof TYPE> = typeOf(entry)) {
  return {
    name: entry.name,
    path: entry.path,
    last_modified: stamp(entry.modifiedAt),
    created: stamp(entry.createdAt),
    content: null,
    format: null,
    mimetype: null,
    size: entry.directory ? null : entry.size,
    writable: entry.writable,
    hash: null,
    hash_algorithm: null,
    type,
  };
}

/** With microseconds, as Jupyter's clients expect. */
function stamp(date: Date): string {
  return date.toISOString().replace('Z', '000Z');
}
