import { existsSync, realpathSync } from 'node:fs';
import { delimiter, dirname, isAbsolute, join } from 'node:path';
import { isIn } from '../../../live/gateway/index.ts';
import type { ClusterFile } from './cluster-file.ts';

/** Where `nbos install` and our images put a JupyterLab that is not in the Python of kernels. */
export const LAB_ENVIRONMENT = '/opt/nbos/jupyterlab';

/** The `share/jupyter` directories in which the gateway looks for JupyterLab, in order. */
export function labPlaces(cluster: ClusterFile): string[] {
  const { python, workspace, jupyterlab: named, docker, joins, grants } = cluster;
  if (named === 'none') return [];
  if (named) return [join(named, 'share/jupyter'), named];
  const commands = (process.env['PATH'] ?? '')
    .split(delimiter)
    .map((folder) => join(folder, 'jupyter-lab'))
    .filter((path) => isAbsolute(path) && existsSync(path))
    .map((path) => realpathSync(path));
  const prefixes = [python, ...commands].filter(isAbsolute).map((path) => dirname(dirname(path)));
  // Whoever can write JupyterLab's files can run script in everybody's page.
  const keepsUsersApart = Boolean(docker ?? joins ?? grants?.accounts);
  return [...prefixes, LAB_ENVIRONMENT]
    .filter((prefix) => !(keepsUsersApart && isIn(prefix, workspace)))
    .map((prefix) => join(prefix, 'share/jupyter'));
}
