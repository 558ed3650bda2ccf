import { homedir } from 'node:os';
import { join, resolve } from 'node:path';

/**
 * The directory in which Jupyter looks for kernelspecs and extensions: PREFIX/share/jupyter if a
 * prefix is given, else the current user's Jupyter data directory.
 */
export function jupyterDataDirFor(prefix: string | undefined, env = process.env): string {
  if (prefix !== undefined) return join(resolve(prefix), 'share', 'jupyter');
  if (env['JUPYTER_DATA_DIR']) return env['JUPYTER_DATA_DIR'];
  if (process.platform === 'darwin') return join(homedir(), 'Library', 'Jupyter');
  return join(env['XDG_DATA_HOME'] || join(homedir(), '.local', 'share'), 'jupyter');
}
