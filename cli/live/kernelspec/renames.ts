import { readdir, stat } from 'node:fs/promises';
import { dirname, extname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 500;
const MOST_FOLDERS = 100;

/**
 * Reports a notebook's new path after each rename, because Jupyter does not tell a running kernel.
 * Runs until the process exits. A report that fails is repeated.
 */
export async function followRenames(
  first: string,
  report: (path: string) => Promise<unknown>,
): Promise<void> {
  let [path, reported] = [first, first];
  let id = await fileId(path);
  for (;;) {
    await sleep(POLL_MS, undefined, { ref: false });
    const now = await fileId(path);
    const moved = id !== '' && now !== id ? await findNear(path, id) : undefined;
    if (moved === undefined) id = now;
    else path = moved;
    if (path === reported) continue;
    const [outcome] = await Promise.allSettled([report(path)]);
    if (outcome.status === 'fulfilled') reported = path;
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

/**
 * Finds a moved file by its `fileId`, in its old folder, the parent folder and direct subfolders.
 */
async function findNear(path: string, id: string): Promise<string | undefined> {
  const list = async (folder: string) =>
    (await readdir(folder, { withFileTypes: true }).catch(() => [])).filter(
      ({ name }) => !name.startsWith('.'),
    );
  const here = dirname(path);
  const below = (await list(here)).filter((each) => each.isDirectory()).slice(0, MOST_FOLDERS);
  for (const folder of [here, dirname(here), ...below.map(({ name }) => join(here, name))])
    for (const { name } of await list(folder))
      if (extname(name) === extname(path) && (await fileId(join(folder, name))) === id)
        return join(folder, name);
  return undefined;
}
