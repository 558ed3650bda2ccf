import { existsSync, realpathSync } from 'node:fs';
import { basename, delimiter, dirname, isAbsolute, join } from 'node:path';
import { isInsideFolder } from '../gateway/index.ts';
import type { StoredClusterSettings } from './cluster-file.ts';

/** Where `nbos install` and our images put a JupyterLab that is not in the Python of kernels. */
export const JUPYTERLAB_VENV_FOLDER = '/opt/nbos/jupyterlab';

/** The `share/jupyter` directories in which the gateway looks for JupyterLab and extensions. */
export function jupyterLabSearchPaths(
  cluster: StoredClusterSettings,
): Record<'lab' | 'extensions', string[]> {
  const { python, workspace, jupyterlab: named, docker, joins, grants } = cluster;
  if (named === 'none') return { lab: [], extensions: [] };
  const commands = (process.env['PATH'] ?? '')
    .split(delimiter)
    .map((folder) => join(folder, 'jupyter-lab'))
    .filter((path) => isAbsolute(path) && existsSync(path))
    .map((path) => realpathSync(path));
  // Whoever can write JupyterLab's files can run script in everybody's page.
  const keepsUsersApart = Boolean(docker ?? joins ?? grants?.accounts);
  const sharesOf = (...programs: string[]): string[] =>
    programs
      .filter(isAbsolute)
      .map((path) => dirname(dirname(path)))
      // The system's pip installs below /usr/local.
      .flatMap((prefix) => (prefix === '/usr' ? ['/usr/local', prefix] : [prefix]))
      .filter((prefix) => !(keepsUsersApart && isInsideFolder(prefix, workspace)))
      .map((prefix) => join(prefix, 'share/jupyter'));
  // The extensions of the kernels' Python come first, because they match its packages' versions.
  if (named) {
    const folder = basename(dirname(named)) === 'bin' ? dirname(dirname(named)) : named;
    return { lab: [join(folder, 'share/jupyter'), folder], extensions: sharesOf(python) };
  }
  const ours = join(JUPYTERLAB_VENV_FOLDER, 'bin/python');
  return { lab: sharesOf(python, ...commands, ours), extensions: sharesOf(python, ours) };
}
