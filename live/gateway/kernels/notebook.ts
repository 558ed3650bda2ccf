import { readFile, stat } from 'node:fs/promises';
import { basename, extname, isAbsolute, join } from 'node:path';
import type { KernelMeta } from '../../log/entries.ts';
import type { WorkspaceSettings } from '../user-folders.ts';
import { type KernelFolder, kernelFolder, reachedPath } from './folders.ts';
import type { CreateKernel } from './service.ts';

/** A new notebook is smaller. */
const BLANK_BYTES = 16_384;

/** The notebook for which somebody asks for a kernel. */
export interface Notebook {
  /** see KernelMeta */
  file: string;
  /** none of its cells has any code yet */
  isBlank: boolean;
}

/** Finds the folder and the notebook of a new kernel. */
export type Locate = (
  request: CreateKernel,
) => Promise<{ folder: KernelFolder; notebook: Notebook | undefined }>;

export function locateIn(workspace: WorkspaceSettings, ofAccount?: readonly string[]): Locate {
  return async (request) => {
    const folder = await kernelFolder(request, workspace, ofAccount);
    return { folder, notebook: await notebookOf(request, folder, workspace) };
  };
}

/**
 * Looks at the notebook's file, which lies in the folder of its kernel. undefined where no notebook
 * is opened that could be opened again: consoles, and names that clients make up for one time. A
 * Jupyter server on another machine names its notebooks by whole paths, and is believed.
 */
export async function notebookOf(
  { path, type }: Pick<CreateKernel, 'path' | 'type'>,
  { cwd, notice }: KernelFolder,
  settings: WorkspaceSettings,
): Promise<Notebook | undefined> {
  if (type === 'console' || extname(path) === '') return undefined;
  const place = reachedPath(join(cwd, basename(path)), settings);
  const found = notice === '' ? await stat(place).catch(() => undefined) : undefined;
  if (found?.isFile() !== true) return isAbsolute(path) ? { file: '', isBlank: false } : undefined;
  const isBlank = found.size <= BLANK_BYTES && hasNoCode(await readFile(place, 'utf8').catch(none));
  // The time tells the file from a former one, whose number it may have.
  return { file: `${found.ino}-${Math.trunc(found.birthtimeMs)}`, isBlank };
}

function none(): string {
  return '';
}

function hasNoCode(text: string): boolean {
  try {
    const { cells } = JSON.parse(text) as { cells?: { source?: string | string[] }[] };
    return cells?.every(({ source = '' }) => [source].flat().join('').trim() === '') === true;
  } catch {
    return false;
  }
}

/** Whether a kernel that was made as `known` serves the notebook for which `wanted` was to be one. */
export function isSameNotebook(
  known: KernelMeta,
  wanted: KernelMeta,
  { file, isBlank }: Notebook,
): boolean {
  const { userId, spec, need, path, cwd } = wanted;
  if (known.userId !== userId || known.spec !== spec || known.file === undefined) return false;
  if (known.need.gpuMillis !== need.gpuMillis) return false;
  if (file !== '' && known.file === file) return true;
  // A new notebook often has the name of one that was renamed or deleted.
  return known.path === path && known.cwd === cwd && !isBlank;
}
