import { stat } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join, relative, resolve, sep } from 'node:path';
import {
  accessibleFoldersOf,
  isInsideFolder,
  makeFolders,
  type WorkspaceSettings,
} from '../../users/folders.ts';
import type { CreateKernelRequest } from './service-interface.ts';

/** How many names at the end of a laptop's path are looked for in the user's directory. */
const DEEPEST_COPY = 6;

/** Where a kernel starts, and what its user is told when that is not the notebook's folder. */
export interface KernelFolder {
  cwd: string;
  /** top-level workspace folders that the kernel's user may access; omitted for all */
  folders?: readonly string[];
  /** warning that `cwd` is not the notebook's folder; absent if it is, or none was named */
  notice?: string;
  /** tells the user that `cwd` was chosen by its name, and may hold other files */
  guess?: string;
}

/**
 * Chooses a kernel's working directory: KERNEL_WORKING_DIR if the client sends it (a Jupyter server
 * in gateway mode does), else the folder of the session's path in the workspace. A folder that is
 * not on this machine is mapped into the workspace; see `behindName`. If that is missing too, or is
 * another user's, the kernel starts in its user's top folder, with a notice. `ofAccount` lists the
 * existing folders of a user with a Unix account.
 */
export async function chooseKernelFolder(
  { user, env, path }: Pick<CreateKernelRequest, 'user' | 'env' | 'path'>,
  settings: WorkspaceSettings,
  ofAccount?: readonly string[],
): Promise<KernelFolder> {
  const { folder: workspace, isShared, isContained } = settings;
  const folders = ofAccount ?? accessibleFoldersOf(user, isShared);
  if (folders !== undefined && ofAccount === undefined) await makeFolders(settings, folders);
  const own = folders?.map((name) => join(workspace, name)) ?? [workspace];
  const home = own[0]!;
  const wished = env['KERNEL_WORKING_DIR'] ?? '';
  const folder = wished === '' ? folderOfPath(path, workspace) : resolve(workspace, wished);
  const mayStart = (place: string): boolean =>
    own.some((each) => isInsideFolder(place, each)) ||
    !(isContained || isInsideFolder(place, workspace));
  const places = [folder, ...behindName(folder, workspace), ...behindName(folder, home)];
  // This is where `nbos cp FOLDER server:USER` puts a folder at or above a laptop's notebook.
  if (path !== '' && isAbsolute(wished))
    places.push(...endsOf(folder).map((end) => join(home, end)));
  const given = folders === undefined ? {} : { folders };
  if (folder === workspace) return { cwd: home, ...given };
  for (const place of places)
    if (mayStart(place) && (await isFolder(place, settings)))
      return {
        cwd: place,
        ...given,
        ...(place !== folder && isAbsolute(wished) && { guess: guessedFolderText(place, folder) }),
      };
  const advice = user.admin
    ? 'Start `nbos up` in the folder of your notebooks, or name it with --workspace.'
    : `To copy them there, run this in the notebook's folder: nbos cp FILE server:${home === workspace ? '' : basename(home)}`;
  return {
    cwd: home,
    ...given,
    notice:
      `the notebook's folder ${folder} is not on the kernels' machine, or not yours. ` +
      `This kernel works in ${home}: files beside the notebook are not found by their ` +
      `names alone. ${advice}`,
  };
}

export function guessedFolderText(used: string, wished: string): string {
  return `this kernel works in the server's ${used}. ${notebookCopyAdvice(wished)}`;
}

export function notebookCopyAdvice(original: string): string {
  return `If that is only a copy of ${original}, nbos cp updates it.`;
}

/** The directory of a notebook's path, or the workspace if the path leads outside of it. */
function folderOfPath(path: string, workspace: string): string {
  const folder = join(workspace, dirname(path));
  return isInsideFolder(folder, workspace) ? folder : workspace;
}

/** Maps /home/ann/work/a to /data/work/a for the workspace /data/work, at the last "work". */
function behindName(folder: string, workspace: string): string[] {
  const names = folder.split(sep);
  const at = names.lastIndexOf(basename(workspace));
  return at < 1 ? [] : [join(workspace, ...names.slice(at + 1))];
}

/** a/b/c, b/c and c for /a/b/c. */
function endsOf(folder: string): string[] {
  const names = folder.split(sep).slice(1).slice(-DEEPEST_COPY);
  return names.map((_, at) => join(...names.slice(at)));
}

async function isFolder(path: string, settings: WorkspaceSettings): Promise<boolean> {
  const found = await stat(gatewayPathOf(path, settings)).catch(() => undefined);
  return found?.isDirectory() === true;
}

/** The path by which this process reaches a path that kernels use. */
export function gatewayPathOf(path: string, { folder, reached }: WorkspaceSettings): string {
  return isInsideFolder(path, folder) ? join(reached, relative(folder, path)) : path;
}
