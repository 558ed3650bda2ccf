import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { chmod, mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { HttpFailure } from '../../../live/client/http-errors.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import { pathKindOf } from '../../../util/files/input.ts';
import { systemErrorText } from '../../../util/files/output.ts';
import { type ParsedArguments, printResult, requireString } from '../../arguments.ts';

const REMOTE = 'server:';
const PART = `.${process.pid}.part`;
const CHUNK_BYTES = 4 * 2 ** 20;
const CHUNK_MS = 120_000;
const LAST_CHUNK = -1;
const FOLDERS_NAMED = 2;

interface Entry {
  path: string;
  type: string;
  mode: number;
  /** the same for every path that leads to one directory */
  identity: string;
}

const isNotFound = (error: unknown): boolean =>
  error instanceof HttpFailure && error.httpStatus === 404;
const isLocalFolder = (path: string): boolean => existsSync(`${path}/.`);
const encoded = (path: string): string => path.split('/').map(encodeURIComponent).join('/');
const contents = (path: string): string => `/api/contents/${encoded(path)}?whole=1`;

/** `nbos cp`: copies as `cp -rL` does, with modes, or fails. A file is replaced only once its copy is complete. */
export async function runCopyCommand(given: ParsedArguments): Promise<void> {
  const [from, to] = [requireString(given, 'from'), requireString(given, 'to')];
  if (from.startsWith(REMOTE) === to.startsWith(REMOTE))
    throw new NbosError(
      'usage',
      `cp: exactly one of the paths must begin with "${REMOTE}"`,
      `For example: nbos cp thesis ${REMOTE}ann`,
    );
  const copier = new Copier(new AdminClient(findGatewayAddress()));
  const copying = to.startsWith(REMOTE)
    ? copier.toServer(from, to.slice(REMOTE.length))
    : copier.fromServer(from.slice(REMOTE.length), to);
  const path = await copying.catch((error: NodeJS.ErrnoException) => {
    if (error instanceof NbosError) throw error;
    const place = error.path === undefined ? '' : `${error.path.replace(PART, '')}: `;
    const done = `${pluralize(copier.files, 'file')} had been copied.`;
    throw new NbosError('file-unwritable', `cp: ${place}${systemErrorText(error)}`, done);
  });
  printResult(given, `${path}: ${pluralize(copier.files, 'file')} copied`, {
    path,
    files: copier.files,
  });
}

class Copier {
  files = 0;
  readonly #client: AdminClient;

  constructor(client: AdminClient) {
    this.#client = client;
  }

  /** Resolves with the path of the copy. */
  async toServer(from: string, to: string): Promise<string> {
    await this.#entry('');
    const there = await this.#entry(to).catch((error) => {
      if (!isNotFound(error)) throw error;
    });
    const isInto =
      there?.type === 'directory' || (to.endsWith('/') && pathKindOf(from) !== 'folder');
    const path = isInto ? posix.join(to, basename(resolve(from))) : to.replace(/\/+$/, '');
    await this.#upload(from, path).catch(async (error: unknown) => {
      if (!isNotFound(error)) throw error;
      const { content } = await this.#client.json<{ content: Entry[] }>('/api/contents');
      const tops = content.filter(({ type }) => type === 'directory').slice(0, FOLDERS_NAMED);
      const names = tops.map((each) => REMOTE + each.path).join(' or ');
      const hint = `Name a folder as JupyterLab shows it, such as ${names || REMOTE}`;
      throw new NbosError(
        'file-not-found',
        `cp: the folder for ${REMOTE}${path} is missing or not yours`,
        hint,
      );
    });
    return REMOTE + path;
  }

  async fromServer(from: string, to: string): Promise<string> {
    const entry = await this.#entry(from).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
      throw new NbosError(
        'file-not-found',
        `cp: No such file or directory: ${from}`,
        'Write the path as JupyterLab shows it.',
      );
    });
    const folder = to.endsWith('/') ? to : dirname(to);
    if (entry.type !== 'directory' && !isLocalFolder(folder))
      throw new NbosError(
        'file-not-found',
        `cp: ${folder} is not a folder`,
        'Make it, or name another.',
      );
    const path = isLocalFolder(to) ? join(to, posix.basename(from)) : to;
    await this.#download(entry, path);
    return path;
  }

  async #entry(path: string): Promise<Entry> {
    const entry = await this.#client.json<Entry>(`${contents(path)}&content=0`);
    if (entry.mode !== undefined) return entry;
    throw new NbosError(
      'request-refused',
      'cp: this server would leave out hidden files and modes',
      'Upgrade the server, or use the nbos of its version.',
    );
  }

  /** `above` identifies the directories that lead to `from`. */
  async #upload(from: string, to: string, above: readonly string[] = []): Promise<void> {
    const found = await stat(from);
    const mode = found.mode & 0o777;
    const wanted = { method: 'PUT', timeoutMs: CHUNK_MS, signal: interruptController.signal };
    const put = (body: object) =>
      this.#client.send(contents(to), { ...wanted, body: { ...body, mode } });
    if (found.isDirectory()) {
      const inside = entered(above, `${found.dev}:${found.ino}`, from);
      const names = await readdir(from);
      await put({ type: 'directory' });
      for (const name of names) await this.#upload(join(from, name), `${to}/${name}`, inside);
      return;
    }
    if (!found.isFile()) throw uncopyable(from, 'it is no ordinary file');
    // Each piece is held back until it is known whether it is the last.
    const file = { type: 'file', format: 'base64', content: '' };
    let chunk = 0;
    for await (const piece of createReadStream(from, { highWaterMark: CHUNK_BYTES })) {
      if (file.content !== '') await put({ ...file, chunk: ++chunk });
      file.content = piece.toString('base64');
    }
    await put({ ...file, ...(chunk > 0 && { chunk: LAST_CHUNK }) });
    this.files++;
  }

  async #download(entry: Entry, to: string, above: readonly string[] = []): Promise<void> {
    const { path, type } = entry;
    const mode = entry.mode & 0o777;
    if (type === 'directory') {
      const inside = entered(above, entry.identity, REMOTE + path);
      const { content } = await this.#client.json<{ content: Entry[] }>(contents(path));
      const isNew = (await mkdir(to, { recursive: true })) !== undefined;
      if (isNew) await chmod(to, mode | 0o700);
      for (const each of content) {
        const name = basename(each.path);
        // A name from the server must not lead out of the folder.
        if (['', '.', '..'].includes(name)) throw uncopyable(REMOTE + each.path, 'it has no name');
        await this.#download(each, join(to, name), inside);
      }
      return;
    }
    const part = to + PART;
    try {
      const url = `/files/${encoded(path)}?whole=1`;
      const bytes = await this.#client.download(url, interruptController.signal);
      await pipeline(bytes, createWriteStream(part, { mode: 0o600 }));
      await chmod(part, mode);
      await rename(part, to);
    } finally {
      await rm(part, { force: true });
    }
    this.files++;
  }
}

/** Adds a directory to those `above` it. @throws NbosError if a link has led in a circle */
function entered(above: readonly string[], identity: string, path: string): string[] {
  if (above.includes(identity)) throw uncopyable(path, 'it is a link to a directory above it');
  return [...above, identity];
}

function uncopyable(path: string, why: string): NbosError {
  const hint = 'The copy is incomplete. Move that entry away, and copy again.';
  return new NbosError('file-unwritable', `cp: ${path} cannot be copied: ${why}`, hint);
}
