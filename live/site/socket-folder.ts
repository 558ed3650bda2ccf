import { createHash } from 'node:crypto';
import { chmodSync, lstatSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { unwritableError } from '../../util/files/output.ts';
import { userRuntimeFolder } from '../../util/files/user-runtime-folder.ts';

/** The folder for a system's Unix sockets, inside a per-user folder. */
export function socketFolderPath(data: string, env = process.env): string {
  return join(userRuntimeFolder(env), createHash('sha256').update(data).digest('hex').slice(0, 8));
}

/**
 * Creates the socket folder with mode 0700. Its path is short, since socket paths are limited to
 * 107 bytes.
 * @throws NbosError file-unwritable, also if another user owns the folder
 */
export function createSocketFolder(data: string, env = process.env): string {
  const uid = process.getuid?.() ?? 0;
  const folder = socketFolderPath(data, env);
  const base = dirname(folder);
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    for (const each of [base, folder]) {
      const stat = lstatSync(each);
      if (!stat.isDirectory() || stat.uid !== uid)
        throw new NbosError(
          'file-unwritable',
          `${each} belongs to somebody else`,
          'Set XDG_RUNTIME_DIR to a folder of yours with a short path.',
        );
      chmodSync(each, 0o700);
    }
  } catch (error) {
    throw unwritableError(folder, error);
  }
  return folder;
}
