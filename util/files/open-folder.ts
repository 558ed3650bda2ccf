import { constants, existsSync, type Stats } from 'node:fs';
import { type FileHandle, open, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { toFsPath } from './non-utf8-file-names.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
/** On Linux, this directory has a link to each file that the process has open. */
const OWN_FILES = '/proc/self/fd';

/**
 * Whether paths can be resolved relative to an open folder. If not (macOS), each call resolves the
 * whole path, which is safe only while no other user can change the folders.
 */
export const supportsFolderHandles = existsSync(OWN_FILES);

/**
 * Flags to open a folder only for resolving paths. 0o10000000 is Linux's O_PATH, which needs no
 * read permission and has no constant in Node.
 */
const TO_PASS = supportsFolderHandles ? 0o10000000 | O_DIRECTORY : O_RDONLY | O_DIRECTORY;

/**
 * An open folder handle, which emulates `openat` (Node has none). Entries are reached through the
 * handle, so swapping a folder on its path for a symbolic link has no effect.
 */
export class OpenFolder {
  readonly #handle: FileHandle;
  readonly #path: string;

  private constructor(handle: FileHandle, path: string) {
    this.#handle = handle;
    this.#path = path;
  }

  /**
   * Opens a folder, following symbolic links. The caller must ensure that no other user can change
   * what `path` points to. Rejects with the errors of node:fs.
   */
  static async open(path: string): Promise<OpenFolder> {
    return new OpenFolder(await open(path, TO_PASS), path);
  }

  /** Opens a subfolder. Rejects with ENOTDIR for a symbolic link, whatever its target. */
  async enter(name: string): Promise<OpenFolder> {
    const path = this.at(name);
    return new OpenFolder(await open(toFsPath(path), TO_PASS | O_NOFOLLOW), path);
  }

  /** The path to pass to node:fs for `name` in this folder. The call must not follow links. */
  at(name: string): string {
    if (name === '' || name === '.' || name === '..' || /[/\0]/.test(name))
      throw new NbosError('request-invalid', `${JSON.stringify(name)} is not a valid file name`);
    return join(this.here, name);
  }

  /** Like `at`, for a name that may not be UTF-8. */
  rawAt(name: string): string | Buffer {
    return toFsPath(this.at(name));
  }

  /** The path to pass to node:fs for the folder itself. */
  get here(): string {
    return supportsFolderHandles ? `${OWN_FILES}/${this.#handle.fd}` : this.#path;
  }

  /** The folder's path, with symbolic links resolved. */
  async realPath(): Promise<string> {
    return supportsFolderHandles ? readlink(this.here) : this.#path;
  }

  stat(): Promise<Stats> {
    return this.#handle.stat();
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}
