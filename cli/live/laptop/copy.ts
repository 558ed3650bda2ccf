import { createReadStream, createWriteStream, existsSync, statSync } from 'node:fs';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../../core/errors.ts';
import { counted } from '../../../core/text.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { HttpFailure } from '../../../live/client/failures.ts';
import { findSystem } from '../../../live/client/running.ts';
import { kindOf } from '../../../traces/files/input.ts';
import { reasonOf } from '../../../traces/files/output.ts';
import {
  type Arguments,
  demandedText,
  interruption,
  printNote,
  printResult,
} from '../../arguments.ts';

const REMOTE = 'server:';
const PART = `.${process.pid}.part`;
const CHUNK_BYTES = 4 * 2 ** 20;
const CHUNK_MS = 120_000;
const LAST_CHUNK = -1;
const FOLDERS_NAMED = 2;

interface Entry {
  path: string;
  type: string;
}

const isNotFound = (error: unknown): boolean =>
  error instanceof HttpFailure && error.httpStatus === 404;
const isLocalFolder = (path: string): boolean => existsSync(`${path}/.`);
const encoded = (path: string): string => path.split('/').map(encodeURIComponent).join('/');
const contents = (path: string): string => `/api/contents/${encoded(path)}`;

/** `nbos cp`: copies as `cp -r` does. A file is replaced only once its copy is complete. */
export async function copy(given: Arguments): Promise<void> {
  const [from, to] = [demandedText(given, 'from'), demandedText(given, 'to')];
  if (from.startsWith(REMOTE) === to.startsWith(REMOTE))
    throw new NbosError(
      'usage',
      `cp: exactly one of the paths must begin with "${REMOTE}"`,
      `For example: nbos cp thesis ${REMOTE}ann`,
    );
  const copier = new Copier(new AdminClient(findSystem()), (text) => printNote(given, text));
  const copying = to.startsWith(REMOTE)
    ? copier.toServer(from, to.slice(REMOTE.length))
    : copier.fromServer(from.slice(REMOTE.length), to);
  const path = await copying.catch((error: NodeJS.ErrnoException) => {
    if (error instanceof NbosError) throw error;
    const place = error.path === undefined ? '' : `${error.path.replace(PART, '')}: `;
    const done = `${counted(copier.files, 'file')} had been copied.`;
    throw new NbosError('file-unwritable', `cp: ${place}${reasonOf(error)}`, done);
  });
  printResult(given, `${path}: ${counted(copier.files, 'file')} copied`, {
    path,
    files: copier.files,
  });
}

class Copier {
  files = 0;
  /** the first uploaded file that is executable, or closed to other users */
  #needsChmod = '';
  readonly #client: AdminClient;
  readonly #note: (text: string) => void;

  constructor(client: AdminClient, note: (text: string) => void) {
    this.#client = client;
    this.#note = note;
  }

  /** Resolves with the path of the copy. */
  async toServer(from: string, to: string): Promise<string> {
    const there = await this.#entry(to).catch((error) => {
      if (!isNotFound(error)) throw error;
    });
    const isInto = there?.type === 'directory' || (to.endsWith('/') && kindOf(from) !== 'folder');
    const path = isInto ? posix.join(to, basename(resolve(from))) : to.replace(/\/+$/, '');
    await this.#upload(from, path).catch(async (error: unknown) => {
      if (!isNotFound(error)) throw error;
      const { content } = await this.#client.json<{ content: Entry[] }>(contents(''));
      const tops = content.filter(({ type }) => type === 'directory').slice(0, FOLDERS_NAMED);
      const names = tops.map((each) => REMOTE + each.path).join(' or ');
      const hint = `Name a folder as JupyterLab shows it, such as ${names || REMOTE}`;
      throw new NbosError(
        'file-not-found',
        `cp: the folder for ${REMOTE}${path} is missing or not yours`,
        hint,
      );
    });
    if (this.#needsChmod !== '')
      this.#note(
        `note: permissions are not copied, so programs and private files need chmod, such as ${this.#needsChmod}`,
      );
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
    if (entry.type === 'directory') this.#note('note: the server does not list hidden files');
    await this.#download(entry, path);
    return path;
  }

  #entry(path: string): Promise<Entry> {
    return this.#client.json(`${contents(path)}?content=0`);
  }

  async #upload(from: string, to: string): Promise<void> {
    const wanted = { method: 'PUT', timeoutMs: CHUNK_MS, signal: interruption.signal };
    const put = (body: object) => this.#client.send(contents(to), { ...wanted, body });
    if (kindOf(from) === 'folder') {
      await put({ type: 'directory' });
      for (const each of await readdir(from, { withFileTypes: true }))
        if (each.name.startsWith('.') || !(each.isFile() || each.isDirectory()))
          this.#note(`left out, because it is hidden or a link: ${join(from, each.name)}`);
        else await this.#upload(join(from, each.name), `${to}/${each.name}`);
      return;
    }
    if ((statSync(from).mode & 0o104) !== 0o004) this.#needsChmod ||= to;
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

  async #download({ path, type }: Entry, to: string): Promise<void> {
    if (type === 'directory') {
      await mkdir(to, { recursive: true });
      const { content } = await this.#client.json<{ content: Entry[] }>(contents(path));
      // A name such as ".." from the server must not lead out of the folder.
      for (const each of content.filter((entry) => !basename(entry.path).startsWith('.')))
        await this.#download(each, join(to, basename(each.path)));
      return;
    }
    const part = to + PART;
    try {
      const bytes = await this.#client.download(`/files/${encoded(path)}`, interruption.signal);
      await pipeline(bytes, createWriteStream(part));
      await rename(part, to);
    } finally {
      await rm(part, { force: true });
    }
    this.files++;
  }
}
