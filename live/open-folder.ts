import { constants, existsSync, type Stats } from 'node:fs';
import { type FileHandle, open, readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../core/errors.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
/** Linux shows here the files that this process has open, and leads from there to them. */
const OWN_FILES = '/proc/self/fd';

/**
 * Whether an open folder can stand for its path. Where it cannot (macOS), paths are looked up anew
 * at each call: that is safe only as long as nobody but our own user changes folders.
 */
export const holdsFolders = existsSync(OWN_FILES);

/** Linux's O_PATH, which Node does not name: it needs no right to list the folder. */
const TO_PASS = holdsFolders ? 0o10000000 | O_DIRECTORY : O_RDONLY | O_DIRECTORY;

/**
 * A folder that is held open. What lies in it is reached through it, as with `openat`, which Node
 * does not have: whoever exchanges a folder of its path for a link meanwhile gains nothing.
 */
export class OpenFolder {
  readonly #handle: FileHandle;
  readonly #path: string;

  private constructor(handle: FileHandle, path: string) {
    this.#handle = handle;
    this.#path = path;
  }

  /** Opens a folder by a path that nobody else can change. Rejects as node:fs does. */
  static async open(path: string): Promise<OpenFolder> {
    return new OpenFolder(await open(path, TO_PASS), path);
  }

  /** Opens a folder in this one. Rejects ENOTDIR for a link, wherever it leads. */
  async enter(name: string): Promise<OpenFolder> {
    const path = this.at(name);
    return new OpenFolder(await open(path, TO_PASS | O_NOFOLLOW), path);
  }

  /** What node:fs takes for `name` in this folder; the call itself must not follow links. */
  at(name: string): string {
    if (name === '' || name === '.' || name === '..' || /[/\0]/.test(name))
      throw new NbosError('request-invalid', `${JSON.stringify(name)} is no name of a file`);
    return join(this.here, name);
  }

  /** What node:fs takes for the folder itself. */
  get here(): string {
    return holdsFolders ? `${OWN_FILES}/${this.#handle.fd}` : this.#path;
  }

  /** Its path without links. */
  async realPath(): Promise<string> {
    return holdsFolders ? readlink(this.here) : this.#path;
  }

  stat(): Promise<Stats> {
    return this.#handle.stat();
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}
