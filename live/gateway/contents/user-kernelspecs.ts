import { createHash } from 'node:crypto';
import { lstat } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { z } from 'zod';
import { withFile } from '../../../util/files/folder-relative-files.ts';
import { OpenFolder } from '../../../util/files/open-folder.ts';
import { VARIABLE_NAME_PATTERN } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KernelSpec } from '../control/kernels/service-interface.ts';
import { gatewayPathOf } from '../control/kernels/working-directory.ts';
import { isInsideFolder, type WorkspaceSettings } from '../users/folders.ts';
import { listFolderNames, withOpenFolder } from './folder-trees.ts';

/** Finds a user's own virtual environments and kernelspecs. Reads files, and runs nothing. */

const VENV = '.venv';
/** Where `ipykernel install --user` writes, below a home directory. */
const INSTALLED = '.local/share/jupyter/kernels';
const NAME = /^[\w.-]{1,90}$/;
const MAX_ENTRIES = 500;
const MAX_DEPTH = 20;
const SPEC_BYTES = 16_384;

const TEXT = z.string().regex(/^[^\0]*$/);
const KERNEL_JSON = z.object({
  argv: z
    .array(TEXT)
    .refine((argv) => argv.join().includes('{connection_file}'), 'expected {connection_file}'),
  env: z
    .record(z.string().regex(VARIABLE_NAME_PATTERN), TEXT)
    // NVIDIA's container runtime reads these variables as root, and hands out GPUs by them.
    .refine(
      (env) => !Object.keys(env).some((name) => name.startsWith('NVIDIA_')),
      'only the operator may set NVIDIA_ variables',
    )
    .default({}),
  display_name: TEXT,
  language: TEXT.default(''),
  interrupt_mode: TEXT.default('signal'),
  metadata: z.record(z.string(), z.unknown()).default({}),
});

/** Where to look. All paths are absolute, as kernels see them. */
export interface KernelSpecSearchPaths {
  workspace: WorkspaceSettings;
  /** the user's directory */
  top: string;
  /** the user's home directories */
  homes: readonly string[];
  /** directories of notebooks, in and above which a `.venv` may lie */
  near: readonly string[];
  /** Set only in a process of the user's own account, where no link can lead to others' files. */
  followsLinks?: true;
  /** whether this entry of `top` belongs to other users */
  isOfOthers?: (name: string) => boolean;
}

export async function findUserKernelSpecs(search: KernelSpecSearchPaths): Promise<KernelSpec[]> {
  const found: (KernelSpec | undefined)[] = [];
  for (const folder of new Set(search.homes.map((home) => join(home, INSTALLED))))
    for (const name of await namesAt(search, folder))
      if (NAME.test(name)) found.push(await installedSpec(search, join(folder, name), name));
  for (const project of await projectsOf(search)) {
    const prefix = join(search.top, project, VENV);
    if (await at(search, prefix, (folder) => lstat(folder.at('pyvenv.cfg'))))
      found.push(venvSpec(project, prefix));
  }
  return found.filter((each) => each !== undefined);
}

/** The directories that may hold a `.venv`, relative to `top`. A whole home is too large to search. */
async function projectsOf(search: KernelSpecSearchPaths): Promise<string[]> {
  const { top, near, isOfOthers } = search;
  const visible = (await namesAt(search, top)).filter((name) => !name.startsWith('.'));
  const above = near
    .filter((path) => isInsideFolder(path, top))
    .map((path) => relative(top, path).split('/', MAX_DEPTH))
    .flatMap((names) => names.map((_, last) => names.slice(0, last + 1).join('/')));
  const all = [...new Set(['', ...visible, ...above])];
  return all.filter((path) => !isOfOthers?.(path.split('/')[0]!));
}

/** Notebooks store the kernelspec's name, so the name depends only on the project's path. */
function venvSpec(project: string, prefix: string): KernelSpec {
  const plain = /^[a-z0-9_/-]{0,80}$/.test(project)
    ? project.replaceAll('/', '.')
    : createHash('sha256').update(project).digest('hex').slice(0, 12);
  return ownSpec(plain === '' ? 'venv' : `venv-${plain}`, {
    argv: [join(prefix, 'bin/python'), '-m', 'ipykernel_launcher', '-f', '{connection_file}'],
    env: {},
    display_name: `Python (${join(project, VENV)})`,
    language: 'python',
    interrupt_mode: 'message',
    metadata: { debugger: true },
  });
}

async function installedSpec(search: KernelSpecSearchPaths, path: string, name: string) {
  const text = await at(search, path, (folder) =>
    withFile({ folder, name: 'kernel.json' }, async (file) => {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(SPEC_BYTES));
      return buffer.toString('utf8', 0, bytesRead);
    }),
  );
  if (text === undefined) return undefined;
  try {
    const spec = KERNEL_JSON.parse(JSON.parse(text));
    // The kernelspec of `nbos kernelspec install` would only connect back to the gateway.
    if (spec.metadata['nbos_relay'] !== undefined) return undefined;
    const [program, ...words] = spec.argv.map((word) => word.replaceAll('{resource_dir}', path));
    return ownSpec(name, {
      ...spec,
      argv: [program === 'python' ? 'python3' : program!, ...words],
    });
  } catch (error) {
    const why = error instanceof z.ZodError ? z.prettifyError(error) : (error as Error).message;
    const spec = { argv: [], display_name: `${name} (invalid)`, language: '' };
    return { ...ownSpec(name, spec), problem: `${path}/kernel.json: ${why}` };
  }
}

function ownSpec(name: string, spec: z.input<typeof KERNEL_JSON>): KernelSpec {
  return { name: name.toLowerCase(), spec, folder: '', isOwn: true };
}

async function namesAt(search: KernelSpecSearchPaths, path: string): Promise<string[]> {
  return (
    (await at(search, path, (folder) => listFolderNames(folder, path, MAX_ENTRIES)))?.sort() ?? []
  );
}

/** Calls `use` in a directory. Undefined if something is missing or cannot be read. */
async function at<T>(
  { workspace, followsLinks }: KernelSpecSearchPaths,
  path: string,
  use: (folder: OpenFolder) => Promise<T>,
): Promise<T | undefined> {
  const start = followsLinks ? path : workspace.folder;
  const descend = (folder: OpenFolder, [name, ...rest]: string[]): Promise<T> =>
    name ? withOpenFolder({ folder, name }, (inner) => descend(inner, rest)) : use(folder);
  return OpenFolder.open(gatewayPathOf(start, workspace))
    .then((root) => descend(root, relative(start, path).split('/')).finally(() => root.close()))
    .catch(() => undefined);
}
