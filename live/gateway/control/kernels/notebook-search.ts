import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { WorkspaceSettings } from '../../users/folders.ts';
import { gatewayPathOf, type KernelFolder, notebookCopyAdvice } from './working-directory.ts';

const MAX_DEPTH = 4;
const MAX_FOLDERS = 2_000;
const MAX_SEARCH_MS = 3_000;
const FOLDERS_NAMED = 3;
const SKIPPED = /^(\.|(node_modules|site-packages|__pycache__|venv|(ana|mini)(conda|forge)3?)$)/;

/**
 * The folder for a notebook of which only the file's name is known, as with VS Code by URL: the
 * only one below `home` that has such a file. Otherwise the kernel stays at home, with a notice.
 */
export async function findNotebookFolder(
  name: string,
  home: KernelFolder,
  settings: WorkspaceSettings,
): Promise<KernelFolder> {
  const found = await foldersWith(name, home.cwd, settings);
  if (found[0] === home.cwd && found.length === 1) return home;
  const start = "VS Code does not tell a server the notebook's folder.\nThis kernel works in";
  if (found.length === 1) {
    const guess = `${start} ${found[0]}, which has a ${name}. ${notebookCopyAdvice('your folder')}`;
    return { ...home, cwd: found[0]!, guess };
  }
  const why =
    found.length === 0
      ? `no ${name} was found below it`
      : `several folders have a ${name}, such as ${found.slice(0, FOLDERS_NAMED).join(' and ')}`;
  return { ...home, guess: `${start} ${home.cwd}, because ${why}. %cd FOLDER changes that.` };
}

/** Searches breadth first. It follows no link, which could lead into another user's directory. */
async function foldersWith(name: string, top: string, settings: WorkspaceSettings) {
  const deadline = performance.now() + MAX_SEARCH_MS;
  const found: string[] = [];
  const queue = [{ folder: top, depth: 0 }];
  for (const { folder, depth } of queue) {
    if (performance.now() > deadline) break;
    if (settings.hidden.includes(folder)) continue;
    const listing = readdir(gatewayPathOf(folder, settings), { withFileTypes: true });
    for (const entry of await listing.catch(() => [])) {
      if (entry.name === name && entry.isFile()) found.push(folder);
      const hasRoom = depth < MAX_DEPTH && queue.length < MAX_FOLDERS;
      if (hasRoom && entry.isDirectory() && !SKIPPED.test(entry.name))
        queue.push({ folder: join(folder, entry.name), depth: depth + 1 });
    }
  }
  return found;
}
