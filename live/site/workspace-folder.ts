import { type Stats, statSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';

/**
 * Checks that the workspace is a directory on this machine, and returns its file status.
 * @throws NbosError file-not-found
 */
export function statWorkspaceFolder(workspace: string): Stats {
  const stat = statSync(workspace, { throwIfNoEntry: false });
  if (stat?.isDirectory()) return stat;
  throw new NbosError(
    'file-not-found',
    `--workspace ${workspace}: there is no such folder`,
    'Make it, or name the working directory of kernels.',
  );
}
