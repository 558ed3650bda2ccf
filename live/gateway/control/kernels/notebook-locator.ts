import { basename, dirname, extname, isAbsolute, join } from 'node:path';
import { withoutVsCodeIds } from '../../../protocol/api/vscode-session-path.ts';
import type { KernelMeta } from '../../../protocol/log/entries.ts';
import {
  fileIdAt,
  type NotebookIdentity,
  notebookFileIdsIn,
  readFirstCellIds,
  readNotebookIdentity,
} from '../../../protocol/notebook/notebook-identity.ts';
import type { WorkspaceSettings } from '../../users/folders.ts';
import { findNotebookFolder } from './notebook-search.ts';
import type { CreateKernelRequest } from './service-interface.ts';
import { chooseKernelFolder, gatewayPathOf, type KernelFolder } from './working-directory.ts';

/** Finds the folder and the notebook of a new kernel. `folderId` is as from `fileIdOf`. */
export type NotebookLocator = (
  request: CreateKernelRequest,
) => Promise<{ folder: KernelFolder; folderId?: string; notebook: NotebookIdentity | undefined }>;

/** Returns the function that finds a new kernel's working directory and notebook in a workspace. */
export function createNotebookLocator(
  workspace: WorkspaceSettings,
  ofAccount?: readonly string[],
): NotebookLocator {
  return async (request) => {
    const named = await chooseKernelFolder(request, workspace, ofAccount);
    const name = withoutVsCodeIds(request.path);
    const isOfVsCode =
      name !== request.path && request.type === 'notebook' && named.notice === undefined;
    const folder = isOfVsCode ? await findNotebookFolder(basename(name), named, workspace) : named;
    const folderId = await fileIdAt(gatewayPathOf(folder.cwd, workspace));
    return { folder, folderId, notebook: await identifyNotebookFile(request, folder, workspace) };
  };
}

/**
 * Identifies the notebook's file in the kernel's folder. Returns undefined if there is nothing to
 * reopen later: consoles, and one-off names that clients invent. An absolute path with no file is
 * accepted, because it may come from a Jupyter server on another machine.
 */
export async function identifyNotebookFile(
  { path, type }: Pick<CreateKernelRequest, 'path' | 'type'>,
  { cwd, notice }: KernelFolder,
  settings: WorkspaceSettings,
): Promise<NotebookIdentity | undefined> {
  if (type === 'console' || extname(path) === '') return undefined;
  const place = gatewayPathOf(join(cwd, basename(path)), settings);
  const found = notice === undefined ? await readNotebookIdentity(place) : undefined;
  if (found !== undefined)
    return {
      ...found,
      beside: await notebookFileIdsIn(dirname(place)),
      cellIds: await readFirstCellIds(place),
    };
  return isAbsolute(path) ? { file: '', isBlank: false } : undefined;
}

/** Whether the existing kernel `known` belongs to the notebook that `wanted` is requested for. */
export function isSameNotebook(
  known: KernelMeta,
  wanted: KernelMeta,
  { file, isBlank, beside = [] }: NotebookIdentity,
): boolean {
  const { userId, spec, need, path, cwd } = wanted;
  if (known.userId !== userId || known.spec !== spec || known.file === undefined) return false;
  if (known.need.gpuMillis !== need.gpuMillis) return false;
  if (file !== '' && known.file === file) return true;
  // The kernel's notebook was renamed, and another file has taken its name.
  if (known.file !== '' && beside.includes(known.file)) return false;
  // Do not match a blank notebook by path: a new notebook often has the name of one that was
  // renamed or deleted. The copy that a returning host made never had a notebook.
  const awaitsNotebook = known.setAsideFrom !== undefined && known.file === '';
  const isThere = known.path === path && [known.cwd, known.movedTo].includes(cwd);
  return isThere && (!isBlank || awaitsNotebook);
}
