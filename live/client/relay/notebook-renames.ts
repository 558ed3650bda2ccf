import { readdir, stat } from 'node:fs/promises';
import { dirname, extname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 500;
const MAX_FOLDERS = 100;
/** How long before the start of this process Jupyter may have read the notebook's name. */
const LAUNCH_MS = 2_000;

/** Follows a notebook through renames, because Jupyter does not tell a running kernel of them. */
export class NotebookRenameTracker {
  #path: string;
  #id: string;

  private constructor(path: string, id: string) {
    this.#path = path;
    this.#id = id;
  }

  /**
   * Finds the notebook that Jupyter called `path` when it started this process at `startedAt`. If
   * that file is gone, and exactly one notebook near it was renamed since, this is that notebook.
   */
  static async find(path: string, startedAt: number): Promise<NotebookRenameTracker> {
    const id = await fileId(path);
    if (id !== '' || extname(path) !== '.ipynb') return new NotebookRenameTracker(path, id);
    const renamed: string[] = [];
    for await (const other of filesNear(path)) {
      // A rename sets only the change time. A save sets the modification time as well.
      const { ctimeMs = 0, mtimeMs = 0 } = (await stat(other).catch(() => undefined)) ?? {};
      if (ctimeMs > mtimeMs && ctimeMs > startedAt - LAUNCH_MS) renamed.push(other);
    }
    const found = renamed.length === 1 ? renamed[0]! : path;
    return new NotebookRenameTracker(found, await fileId(found));
  }

  /** The notebook's present path. */
  async locate(): Promise<string> {
    const now = await fileId(this.#path);
    if (this.#id !== '' && now !== this.#id)
      for await (const other of filesNear(this.#path))
        if ((await fileId(other)) === this.#id) return (this.#path = other);
    this.#id = now;
    return this.#path;
  }

  /** Reports each later path, until the process exits. A report that fails is repeated. */
  async follow(report: (path: string) => Promise<unknown>): Promise<void> {
    for (let reported = this.#path; ; await sleep(POLL_MS, undefined, { ref: false })) {
      const path = await this.locate();
      if (path === reported) continue;
      const [outcome] = await Promise.allSettled([report(path)]);
      if (outcome.status === 'fulfilled') reported = path;
    }
  }
}

/**
 * Identifies a file by device, inode and creation time, which stay the same when Jupyter renames or
 * saves the file. Returns '' if the file does not exist.
 */
async function fileId(path: string): Promise<string> {
  const found = await stat(path, { bigint: true }).catch(() => undefined);
  return found === undefined ? '' : `${found.dev}-${found.ino}-${found.birthtimeMs}`;
}

/** The files with the extension of `path` in its folder, the parent and direct subfolders. */
async function* filesNear(path: string): AsyncGenerator<string> {
  const list = async (folder: string) =>
    (await readdir(folder, { withFileTypes: true }).catch(() => [])).filter(
      ({ name }) => !name.startsWith('.'),
    );
  const here = dirname(path);
  const below = (await list(here)).filter((each) => each.isDirectory()).slice(0, MAX_FOLDERS);
  for (const folder of new Set([here, dirname(here), ...below.map(({ name }) => join(here, name))]))
    for (const { name } of await list(folder))
      if (extname(name) === extname(path)) yield join(folder, name);
}
