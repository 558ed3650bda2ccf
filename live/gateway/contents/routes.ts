import { posix } from 'node:path';
import { z } from 'zod';
import type { KernelService } from '../control/kernels/service-interface.ts';
import type { HttpLimits } from '../http/limits.ts';
import { readBody, readJsonBody, validateShape } from '../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../http/responses.ts';
import { CHECKPOINT_ID } from './checkpoints.ts';
import { ContentsConverterThread } from './converter-thread.ts';
import { streamFileDownload } from './download.ts';
import { streamFolderAsTarGz } from './folder-download.ts';
import { LastSeenVersionStore } from './last-seen-versions.ts';
import {
  contentsModelOf,
  contentTypeOf,
  formatJupyterTime,
  locationHeaderOf,
  respondWithContent,
  validationMessageField,
} from './models.ts';
import { NotebookStore, type SaveOutcome, sha256 } from './notebook-store.ts';
import { checkedPathSegments, isHiddenPath } from './path-resolver.ts';
import { FileRequestQueue } from './request-queue.ts';
import { updateSessionPathsAfterMove } from './sessions-of-moved-files.ts';
import { type TextNotebook, type TextNotebookConverter, textNotebookAt } from './text-notebooks.ts';
import { TrustedNotebooks } from './trust.ts';
import { ChunkedUploadTracker } from './uploads.ts';
import {
  findWorkspaceEntry,
  MAX_EMPTY_TRASH_CALLS,
  type UserFileAccess,
  type UserWorkspace,
} from './user-files.ts';
import type { WorkspaceEntry } from './workspace.ts';

const TYPE = z.enum(['notebook', 'file', 'directory']);
const FORMAT = z.enum(['json', 'text', 'base64']);
const SHA256 = z.string().regex(/^[0-9a-f]{64}$/);
/** Sent as `nbos_merged`. The classic notebook would show a `message` as a failed validation. */
const MERGED_TEXT =
  'The file differs from what was sent, because it was merged with the changes since this copy ' +
  'was read. To replace the file, remove metadata.nbos_reader from the content and save again.';

export const SAVE_FILE_BODY = z.object({
  type: TYPE,
  format: FORMAT.nullish(),
  chunk: z.int().nullish(),
  /** the permission bits that the file or a new directory gets */
  mode: z.int().min(0).max(0o777).optional(),
  /** the SHA-256 that an existing file must have; '' if no file may exist */
  replaces: SHA256.or(z.literal('')).optional(),
  path: z.string().nullish(),
  copy_from: z.null('Cannot copy with PUT, only POST').optional(),
});
export const NEW_FILE_BODY = z.object({
  type: TYPE.or(z.literal('')).nullish(),
  ext: z
    .string()
    .regex(/^[^/]{0,32}$/)
    .nullish(),
  copy_from: z.string().nullish(),
});
export const RENAME_FILE_BODY = z.object({ path: z.string() });
/** A new version of a notebook, which is trusted if the version `from` is, or without `from`. */
export const TRUST_NOTEBOOK_BODY = z.object({ from: SHA256.optional(), to: SHA256 });
const QUERY = z.object({
  type: TYPE.optional(),
  format: FORMAT.optional(),
  content: z.string().optional(),
  hash: z.enum(['0', '1']).optional(),
  /** '0' from a client that merges by itself, and saves with `replaces` */
  merge: z.enum(['0', '1']).optional(),
});

const EMPTY_NOTEBOOK = Buffer.from(
  `${JSON.stringify({ cells: [], metadata: {}, nbformat: 4, nbformat_minor: 5 }, null, 1)}\n`,
);
/** Matches the /trust and /checkpoints suffixes of a file's path. */
const OF_FILE = /^(.+?)\/(?:(trust)|checkpoints(?:\/([\w-]+))?)\/?$/;

/** Dependencies of the routes that serve users' files. */
export interface ContentsDependencies {
  files: UserFileAccess;
  service: Pick<KernelService, 'list' | 'sessionOf' | 'annotate' | 'checkNotebook'>;
  limits: HttpLimits;
  /** the file that stores which notebooks users trust */
  trustFile?: string | undefined;
  /** the directory that stores which version of a notebook each client has read */
  readersFolder?: string | undefined;
  textNotebooks?: TextNotebookConverter | undefined;
}

/** One request, together with the dependencies of its handler. */
interface Asked {
  context: ApiContext;
  user: string;
  path: string;
  files: UserWorkspace;
  service: ContentsDependencies['service'];
  limits: HttpLimits;
  thread: ContentsConverterThread;
  trust: TrustedNotebooks;
  notebooks: NotebookStore;
  uploads: ChunkedUploadTracker;
  textNotebookAt(path: string): Promise<TextNotebook | undefined>;
}

/** /api/contents and /files on the workspace folder, for clients that connect directly. */
export function contentsRoutes(parts: ContentsDependencies): Route[] {
  const { files, service, limits, trustFile, readersFolder } = parts;
  const thread = new ContentsConverterThread(limits.contentsBytes);
  const trust = new TrustedNotebooks(trustFile, limits.trustedNotebooks);
  const readers = new LastSeenVersionStore(readersFolder, limits.notebookReaders);
  const notebooks = new NotebookStore({ thread, trust, readers, maxBytes: limits.contentsBytes });
  const shared = {
    service,
    limits,
    thread,
    trust,
    notebooks,
    uploads: new ChunkedUploadTracker(limits.uploads),
  };
  const queue = new FileRequestQueue(limits);
  const handlers = { GET: get, PUT: save, POST: make, PATCH: rename, DELETE: remove };
  const methods = Object.keys(handlers) as (keyof typeof handlers)[];
  const answer = async (method: keyof typeof handlers, context: ApiContext): Promise<Response> => {
    const user = context.get('user');
    const path = context.req.param('path') ?? '';
    const asked = {
      ...shared,
      context,
      path,
      user: user.id,
      files: await files.of(user, isWhole(context)),
      textNotebookAt: (file: string) => textNotebookAt(parts.textNotebooks, user, file),
    };
    return (await answerOfFile(asked)) ?? handlers[method](asked);
  };
  const routes = ['/api/contents', '/api/contents/:path{.+}'].flatMap((path) =>
    methods.map((method) => ({
      method,
      path,
      handle: (context: ApiContext) => queue.take(context, () => answer(method, context)),
    })),
  );
  // Downloads have their own queue, so that long ones do not keep a user from saving.
  const downloads = new FileRequestQueue(limits);
  const fetched = (path: string, send: typeof streamFolderAsTarGz): Route => ({
    method: 'GET',
    path: `${path}/:path{.+}`,
    handle: (context) =>
      downloads.take(context, async () => {
        const own = await files.of(context.get('user'), isWhole(context));
        return send(context, own, context.req.param('path')!, limits.folderEntries);
      }),
  });
  const restore: Route = {
    method: 'POST',
    path: '/nbos/trash/restore',
    handle: (context) =>
      queue.take(context, async () => {
        const { path } = await readJsonBody(context, RENAME_FILE_BODY, limits.bodyBytes);
        const own = await files.of(context.get('user'));
        return context.json({ path: await own.restore(path, limits.folderEntries) });
      }),
  };
  const passTrust: Route = {
    method: 'POST',
    path: '/nbos/trust',
    handle: async (context) => {
      const { from, to } = await readJsonBody(context, TRUST_NOTEBOOK_BODY, limits.bodyBytes);
      const user = context.get('user').id;
      if (from === undefined || (await trust.has(user, from))) await trust.add(user, to);
      return context.body(null, 204);
    },
  };
  const trash = (['GET', 'DELETE'] as const).map((method) => ({
    method,
    path: '/nbos/trash',
    handle: (context: ApiContext) =>
      queue.take(context, async () =>
        answerOfTrash(context, await files.of(context.get('user')), limits.folderEntries),
      ),
  }));
  return [
    ...routes,
    ...trash,
    restore,
    passTrust,
    fetched('/files', streamFileDownload),
    fetched('/nbos/archives', streamFolderAsTarGz),
  ];
}

/** Whether the request is for a copy, which has hidden files and modes, and leaves nothing out. */
function isWhole(context: ApiContext): boolean {
  return context.req.query('whole') === '1';
}

async function answerOfTrash(
  context: ApiContext,
  files: UserWorkspace,
  max: number,
): Promise<Response> {
  if (context.req.method !== 'DELETE') return context.json(await files.listTrash(max));
  for (let round = 0; round < MAX_EMPTY_TRASH_CALLS; round++)
    if (!(await files.emptyTrash(max))) break;
  const [left] = await files.listTrash(max);
  if (left === undefined) return context.body(null, 204);
  throw new HttpError(
    409,
    `${left.path} could not be deleted: check its permissions in a terminal`,
  );
}

/**
 * Handles requests for FILE/checkpoints and FILE/trust. Returns undefined for other paths,
 * including a directory's entries that happen to be named "checkpoints" or "trust".
 */
async function answerOfFile(asked: Asked): Promise<Response | undefined> {
  const { context, files, trust, user } = asked;
  const [, path, trusts, id] = OF_FILE.exec(asked.path) ?? [];
  if (path === undefined) return undefined;
  const entry = await files.entry(path).catch(() => undefined);
  if (entry?.directory !== false) return undefined;
  const modelsOf = (made: Date | undefined) =>
    made === undefined ? [] : [{ id: CHECKPOINT_ID, last_modified: formatJupyterTime(made) }];
  const action = `${context.req.method} ${trusts ?? (id === undefined ? 'all' : 'one')}`;
  if (action === 'GET all') return context.json(modelsOf(await files.checkpoint(path)));
  if (action === 'POST all') {
    const [model] = modelsOf(await files.makeCheckpoint(path));
    return context.json(
      model ?? {},
      201,
      locationHeaderOf(`${entry.path}/checkpoints/${CHECKPOINT_ID}`),
    );
  }
  if (action === 'POST trust') {
    await trust.add(user, await files.hash(path));
    return context.body(null, 201);
  }
  if (action !== 'POST one' && action !== 'DELETE one') return undefined;
  if (id !== CHECKPOINT_ID || (await files.checkpoint(path)) === undefined)
    throw new HttpError(404, `Checkpoint does not exist: ${path}@${id}`);
  await (action === 'POST one' ? files.restoreCheckpoint(path) : files.removeCheckpoint(path));
  return context.body(null, 204);
}

async function get(asked: Asked): Promise<Response> {
  const { context, files, limits, thread } = asked;
  const query = QUERY.safeParse(context.req.query());
  if (!query.success) throw new HttpError(400, `Wrong query: ${query.error.issues[0]?.message}`);
  const { type, format, content } = query.data;
  const entry = await files.entry(asked.path);
  const { path, directory } = entry;
  if (directory && type !== undefined && type !== 'directory')
    throw new HttpError(400, `${path} is a directory, not a ${type}`);
  if (!directory && type === 'directory') throw new HttpError(400, `${path} is not a directory`);
  const as = type ?? contentTypeOf(entry);
  const wantsHash = query.data.hash === '1' && !directory;
  const forCopy = ({ mode, identity }: WorkspaceEntry) => isWhole(context) && { mode, identity };
  if (content === '0') {
    const hash = wantsHash ? await files.hash(path) : null;
    return context.json({ ...contentsModelOf(entry, as, hash), ...forCopy(entry) });
  }
  if (directory) {
    const entries = await files.list(path, limits.folderEntries, isWhole(context));
    const content = entries.map((each) => ({ ...contentsModelOf(each), ...forCopy(each) }));
    return context.json({ ...contentsModelOf(entry, as), content, format: 'json' });
  }
  const asText = as === 'notebook' ? await asked.textNotebookAt(path) : undefined;
  if (as === 'notebook' && asText === undefined) {
    const { shown, hash } = await asked.notebooks.open(asked, entry, query.data.merge !== '0');
    // After reading a notebook, JupyterLab connects to the session that has the same path. End that
    // session first if it belongs to an earlier file, or this notebook would get the wrong kernel.
    await asked.service.checkNotebook(path, context.get('user'));
    return respondWithContent(context, contentsModelOf(entry, as, wantsHash ? hash : null), shown);
  }
  const bytes = await files.read(path, limits.contentsBytes);
  const model = contentsModelOf(entry, as, wantsHash ? await sha256(bytes) : null);
  const failure = `Unreadable file: ${path}`;
  if (asText === undefined)
    return respondWithContent(
      context,
      model,
      await thread.run('showFile', { bytes, format }, failure),
    );
  // The user controls the converter, so its result may not run scripts in the page.
  const version = {
    data: new Uint8Array(await asText.toNotebook(bytes)),
    isTrusted: false,
    reader: undefined,
  };
  await asked.service.checkNotebook(path, context.get('user'));
  return respondWithContent(context, model, await thread.run('showNotebook', version, failure));
}

async function save(asked: Asked): Promise<Response> {
  const { context, path, files, limits, thread } = asked;
  const body = await readBody(context, limits.contentsBytes);
  const usual = contentTypeOf({ name: path, directory: false });
  const saved = await thread.run('parseSave', { body, usual }, `${path} was not saved`);
  const { type, chunk, mode, replaces, path: named } = validateShape(saved.fields, SAVE_FILE_BODY);
  refuseHidden(files, 'create', path, named ?? '');
  if (type === 'directory')
    return created(context, await files.makeFolder(path, mode), await files.entry(path));
  const empty = type === 'notebook' ? EMPTY_NOTEBOOK : Buffer.alloc(0);
  const isEmpty = !saved.hasContent && (await findWorkspaceEntry(files, path)) === undefined;
  const sent = isEmpty ? empty : saved.data;
  if (sent === undefined)
    throw new HttpError(
      400,
      type === 'notebook'
        ? 'Wrong field in JSON data: content: a notebook is an object'
        : "Must specify format of file contents as 'text' or 'base64', and content in that format",
    );
  if (chunk != null) return saveChunk(asked, { type, mode }, chunk, sent);
  const asText = type === 'notebook' ? await asked.textNotebookAt(path) : undefined;
  const data = (await asText?.toText(sent)) ?? sent;
  const notebook = asText ? undefined : saved.notebook;
  const { isNew, differs }: SaveOutcome =
    notebook === undefined
      ? { isNew: await files.write(path, data, mode, replaces) }
      : await asked.notebooks.save(asked, { ...notebook, data }, { mode, replaces });
  const hash = replaces === undefined ? null : (notebook?.hash ?? (await sha256(data)));
  const model = {
    ...contentsModelOf(await files.entry(path), type, hash),
    ...validationMessageField(notebook?.fault),
    ...(differs && { nbos_merged: MERGED_TEXT }),
  };
  return context.json(model, isNew ? 201 : 200, locationHeaderOf(model.path));
}

async function saveChunk(
  asked: Asked,
  { type, mode }: Pick<z.infer<typeof SAVE_FILE_BODY>, 'type' | 'mode'>,
  number: number,
  data: Uint8Array,
) {
  const { context, files, limits, uploads, user } = asked;
  if (type !== 'file')
    throw new HttpError(400, `File type "${type}" is not supported for large file transfer`);
  const path = checkedPathSegments(asked.path).join('/');
  const { entry, isNew } = await uploads.take(user, path, { number, bytes: data.length }, (chunk) =>
    files.upload(path, data, chunk, limits.folderEntries, mode),
  );
  return context.json(contentsModelOf(entry, 'file'), isNew ? 201 : 200, locationHeaderOf(path));
}

async function make(asked: Asked): Promise<Response> {
  const { context, user, path, files, service, limits } = asked;
  const { bodyBytes, folderEntries: entries, copyBytes } = limits;
  const { type, ext, copy_from: from } = await readJsonBody(context, NEW_FILE_BODY, bodyBytes);
  if (from) refuseHidden(files, 'copy', path, from);
  const folder = path || files.home;
  const there = from ? await findWorkspaceEntry(files, folder) : await files.entry(folder);
  if (there?.directory === false)
    throw new HttpError(400, `${folder} is not a directory: cannot POST to files, use PUT instead`);
  let made: string;
  if (from) {
    const name = posix.basename(from).replace(/-Copy\d*\./, '.');
    // As in Jupyter, a missing path becomes the copied file, or the parent of the copied folder.
    const isCopyPath = there === undefined && !(await files.entry(from)).directory;
    if (there === undefined && !isCopyPath) await files.makeFolder(folder);
    made = isCopyPath ? folder : await files.unusedName(folder, name, '-Copy', entries);
    await files.copy(from, made, { entries, bytes: copyBytes });
  } else if (type === 'directory') {
    made = await files.unusedName(folder, 'Untitled Folder', ' ', entries);
    await files.makeFolder(made);
  } else {
    const isNotebook = type === 'notebook' || ext === '.ipynb';
    // jupytext's launcher asks for a notebook with an extension such as `py:percent`.
    const format = isNotebook ? (ext ?? '').replace(/^\./, '') : '';
    const textName = `Untitled.${format.split(':')[0]}`;
    const text = await (await asked.textNotebookAt(textName))?.toText(EMPTY_NOTEBOOK, format);
    let name = isNotebook ? 'Untitled.ipynb' : `untitled${ext ?? ''}`;
    if (text) name = textName;
    // A file that was deleted in a shell keeps its session, which a new namesake would join.
    const sessions = service
      .list({ id: user, admin: false })
      .map(({ id }) => service.sessionOf(id));
    const open = sessions.filter(({ id }) => id !== '').map((each) => each.path);
    made = await files.unusedName(folder, name, '', entries, open);
    await files.write(made, text ?? (isNotebook ? EMPTY_NOTEBOOK : Buffer.alloc(0)));
  }
  return created(context, true, await files.entry(made));
}

async function rename({ context, path, files, service, limits }: Asked): Promise<Response> {
  const { path: to } = await readJsonBody(context, RENAME_FILE_BODY, limits.bodyBytes);
  refuseHidden(files, 'rename', path, to);
  await files.move(path, to);
  await updateSessionPathsAfterMove(service, context.get('user'), path, to);
  return created(context, false, await files.entry(to));
}

async function remove({ context, path, files, limits }: Asked): Promise<Response> {
  refuseHidden(files, 'delete', path);
  await files.remove(path, limits.folderEntries);
  return context.body(null, 204);
}

function refuseHidden({ showsHidden }: UserWorkspace, verb: string, ...paths: string[]): void {
  const hidden = paths.find(isHiddenPath);
  if (hidden !== undefined && !showsHidden)
    throw new HttpError(400, `Cannot ${verb} hidden file or directory ${hidden.slice(0, 200)}`);
}

function created(context: ApiContext, isNew: boolean, entry: WorkspaceEntry): Response {
  return context.json(contentsModelOf(entry), isNew ? 201 : 200, locationHeaderOf(entry.path));
}
