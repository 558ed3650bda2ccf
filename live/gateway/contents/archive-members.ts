import { constants } from 'node:fs';
import { access, lstat, readlink } from 'node:fs/promises';
import { succeeds } from '../../../util/async/succeeds.ts';
import { withFile } from '../../../util/files/folder-relative-files.ts';
import type { OpenFolder } from '../../../util/files/open-folder.ts';
import { HttpError } from '../http/responses.ts';
import {
  type FolderScanLimits,
  listFolderNames,
  MAX_FOLDER_DEPTH,
  tooManyEntriesError,
  withOpenFolder,
} from './folder-trees.ts';
import { accessDeniedError } from './path-resolver.ts';

/** The trash, unfinished saves and installed packages. */
const LEFT_OUT = /^\.nbos($|-)/;

/** An entry of a directory's archive. */
export interface ArchiveMember {
  /** its path below the directory */
  name: string;
  type: 'file' | 'directory' | 'symlink';
  size: number;
  mode: number;
  mtime: Date;
  linkname?: string;
}

/**
 * Lists a tree without following its links. `path` is for error messages.
 * @throws HttpError 400, 413, and 403 for an unreadable file, which would break the download off
 */
export async function listArchiveMembers(
  top: OpenFolder,
  path: string,
  { entries, check }: Pick<FolderScanLimits, 'entries' | 'check'>,
): Promise<ArchiveMember[]> {
  const listed: ArchiveMember[] = [];
  const scan = async (folder: OpenFolder, above: readonly string[]): Promise<void> => {
    if (above.length > MAX_FOLDER_DEPTH)
      throw new HttpError(400, `${path} has more than ${MAX_FOLDER_DEPTH} levels`);
    await check(await folder.stat());
    for (const name of (await listFolderNames(folder, path, entries)).sort()) {
      if (LEFT_OUT.test(name)) continue;
      if (listed.length >= entries) throw tooManyEntriesError(path, entries);
      const at = folder.rawAt(name);
      const stats = await lstat(at);
      const names = [...above, name];
      const member = {
        name: names.join('/'),
        size: 0,
        mode: stats.mode & 0o777,
        mtime: stats.mtime,
      };
      if (stats.isSymbolicLink())
        listed.push({ ...member, type: 'symlink', linkname: await readlink(at) });
      else if (!(await succeeds(access(at, constants.R_OK))))
        throw accessDeniedError(`${path}/${member.name}`);
      else if (stats.isFile()) listed.push({ ...member, type: 'file', size: stats.size });
      else if (stats.isDirectory()) {
        listed.push({ ...member, type: 'directory' });
        await withOpenFolder({ folder, name }, (inner) => scan(inner, names));
      }
    }
  };
  await scan(top, []);
  return listed;
}

/** Reads from a file for an archive. @throws HttpError 409 if it shrank since it was listed */
export async function readArchiveMember(
  folder: OpenFolder,
  [name = '', ...below]: readonly string[],
  piece: { offset: number; bytes: number },
  limits: Pick<FolderScanLimits, 'check'>,
): Promise<Buffer> {
  await limits.check(await folder.stat());
  if (below.length > 0)
    return withOpenFolder({ folder, name }, (inner) =>
      readArchiveMember(inner, below, piece, limits),
    );
  return withFile({ folder, name }, async (file, stats) => {
    await limits.check(stats);
    const { offset, bytes } = piece;
    const { buffer, bytesRead } = await file.read(Buffer.alloc(bytes), 0, bytes, offset);
    if (bytesRead === bytes) return buffer;
    throw new HttpError(409, `${name} changed while it was read: download it again`);
  });
}
