import { homedir } from 'node:os';
import { join, resolve } from 'node:path';

/** Where Jupyter looks for kernelspecs and extensions: below a prefix, or of this user. */
export function jupyterFolder(prefix: string | undefined, env = process.env): string {
  if (prefix !== undefined) return join(resolve(prefix), 'share', 'jupyter');
  if (env['JUPYTER_DATA_DIR']) return env['JUPYTER_DATA_DIR'];
  if (process.platform === 'darwin') return join(homedir(), 'Library', 'Jupyter');
  return join(env['XDG_DATA_HOME'] || join(homedir(), '.local', 'share'), 'jupyter');
}
