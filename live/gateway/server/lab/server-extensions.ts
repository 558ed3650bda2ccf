import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { readJsonFile } from './json-file.ts';

/** Server extensions that come with Jupyter or with ours, and that no panel needs by itself. */
const NOT_NEEDED = [
  'jupyterlab',
  'notebook',
  'notebook_shim',
  'nbclassic',
  'jupyter_server_terminals',
  'jupyter_server_fileid',
  'jupyter_server_mathjax',
  'nbos_jupyter',
];
/** JupyterLab installs this server extension, which is idle without its front end. */
export const LSP_MODULE = 'jupyter_lsp';
const LSP_FRONT_END = '@jupyter-lsp/jupyterlab-lsp';
export const JUPYTEXT_MODULE = 'jupyterlab_jupytext';

/** Extensions that cannot work here, with their JupyterLab packages. */
export const UNSUPPORTED_EXTENSIONS = [
  {
    name: 'jupyter-collaboration',
    module: 'jupyter_server_ydoc',
    frontEnds: ['@jupyter/collaboration-extension', '@jupyter/docprovider-extension'],
    why: 'real-time collaboration writes notebooks by itself, and would erase what NotebookOS merges from other tabs and agents',
  },
  {
    name: 'jupyter-resource-usage',
    module: 'jupyter_resource_usage',
    frontEnds: ['@jupyter-server/resource-usage'],
    why: "it would show the memory of the extension server instead of the kernels'. A notebook's toolbar shows its RAM",
  },
] as const;

const CONFIG = z.object({
  ServerApp: z
    .object({ jpserver_extensions: z.record(z.string(), z.boolean()).optional() })
    .optional(),
});

/** The Jupyter Server extensions that users get. One Python runs them all. */
export interface ServerExtensions {
  /** the `share/jupyter` directory of their environment; '' if there are none */
  share: string;
  python: string;
  modules: string[];
  /** the modules that the server must not load */
  leftOut: string[];
  /** why installed extensions are left out */
  warnings: string[];
}

/** Reads the first environment that has server extensions. `places` are `share/jupyter` directories. */
export async function findServerExtensions(places: readonly string[]): Promise<ServerExtensions> {
  const leftOut: string[] = UNSUPPORTED_EXTENSIONS.map(({ module }) => module);
  const found: ServerExtensions = { share: '', python: '', modules: [], leftOut, warnings: [] };
  for (const share of new Set(places)) {
    const prefix = join(share, '../..');
    const modules = (await enabledModulesOf(prefix, found.warnings)).filter(
      (name) =>
        !NOT_NEEDED.includes(name) &&
        !leftOut.includes(name) &&
        (name !== LSP_MODULE || existsSync(join(share, 'labextensions', LSP_FRONT_END))),
    );
    const others = modules.filter((name) => !found.modules.includes(name));
    if (others.length === 0) continue;
    if (found.share === '') Object.assign(found, { share, modules, python: pythonOf(prefix) });
    else
      found.warnings.push(
        `the server extensions ${others.join(', ')} in ${prefix} are left out: one Python runs all of them, so install them into ${join(found.share, '../..')}`,
      );
  }
  return found;
}

/** The system's pip installs below /usr/local, which has no Python. */
function pythonOf(prefix: string): string {
  const own = join(prefix, 'bin/python3');
  return prefix === '/usr/local' && !existsSync(own) ? '/usr/bin/python3' : own;
}

async function enabledModulesOf(prefix: string, warnings: string[]): Promise<string[]> {
  const main = join(prefix, 'etc/jupyter/jupyter_server_config');
  const parts = (await readdir(`${main}.d`).catch(() => [])).filter((name) =>
    name.endsWith('.json'),
  );
  const enabled: Record<string, boolean> = {};
  for (const path of [...parts.sort().map((name) => join(`${main}.d`, name)), `${main}.json`])
    await readJsonFile(path, CONFIG).then(
      ({ ServerApp }) => Object.assign(enabled, ServerApp?.jpserver_extensions),
      ({ message }: Error) => warnings.push(`a server extension is left out: ${message}`),
    );
  return Object.keys(enabled).filter((name) => enabled[name]);
}
