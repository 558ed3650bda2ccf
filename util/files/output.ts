import { mkdirSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { AtomicFile, type FileOperationSteps, runFileOperationsSync } from './atomic-file.ts';

let temporaries = 0;

/** A temporary name next to `path`, unique across processes and calls. */
export function temporaryName(path: string): string {
  return `${path}.tmp-${process.pid}-${temporaries++}`;
}

const REASONS: Record<string, string> = {
  EACCES: 'permission denied',
  EPERM: 'operation not permitted',
  EROFS: 'the file system is read-only',
  ENOSPC: 'no space is left on the device',
  EDQUOT: 'the disk quota is used up',
  ENOTDIR: 'a part of the path is a file, not a folder',
  EISDIR: 'it is a folder',
  ENOENT: 'a folder of the path does not exist',
  EEXIST: 'it exists already',
  ENOTEMPTY: 'the folder is not empty',
  EFBIG: 'the file would be too large',
  EMFILE: 'too many files are open',
  ENAMETOOLONG: 'the name is too long',
};

/** The reason of a failed system call, in words. */
export function systemErrorText(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  return (code !== undefined && REASONS[code]) || message;
}

export function unwritableError(path: string, error: unknown): NbosError {
  if (error instanceof NbosError) return error;
  return new NbosError(
    'file-unwritable',
    `${path} cannot be written: ${systemErrorText(error)}`,
    'Free space or choose another place; nothing half-written was left under that name.',
  );
}

/**
 * Creates a folder and its parents with the given mode.
 * @throws NbosError file-unwritable
 */
export function makeFolder(path: string, mode = 0o777): void {
  try {
    makeEach(resolve(path), mode);
  } catch (error) {
    throw unwritableError(path, error);
  }
}

/** Avoids recursive `mkdirSync`, which hangs if a file system returns ENOENT, as /proc does. */
function makeEach(path: string, mode: number): void {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat?.isDirectory()) return;
  if (stat !== undefined) throw Object.assign(new Error(), { code: 'ENOTDIR' });
  makeEach(dirname(path), mode);
  try {
    mkdirSync(path, { mode });
  } catch (error) {
    // Ignore EEXIST: another process may have created the folder since the check above.
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
}

/**
 * A file that is written atomically: bytes go to a temporary file, which `close` renames into place
 * and `abort` removes. Creates the parent folder. Writes are synchronous, so memory stays bounded
 * and a full disk is reported by the call that hits it.
 */
export class AtomicOutputFile {
  readonly path: string;
  readonly #file: AtomicFile;
  #size = 0;

  /** @throws NbosError file-unwritable */
  constructor(path: string) {
    this.path = path;
    this.#file = new AtomicFile(temporaryName(path));
    makeFolder(dirname(path));
    this.#run(this.#file.open());
  }

  /** @throws NbosError file-unwritable, after removing the temporary file */
  write(bytes: Uint8Array): void {
    this.#run(this.#file.write(bytes));
    this.#size += bytes.length;
  }

  /** Bytes written so far. */
  get size(): number {
    return this.#size;
  }

  /** @throws NbosError file-unwritable, after removing the temporary file */
  close(): void {
    this.#run(this.#file.finish(this.path, { by: 'rename', durable: false }));
  }

  /** Discards the temporary file. Safe to call at any time, and more than once. */
  abort(): void {
    runFileOperationsSync(this.#file.discard());
  }

  #run(steps: FileOperationSteps): void {
    try {
      runFileOperationsSync(steps);
    } catch (error) {
      throw unwritableError(this.path, error);
    }
  }
}

/**
 * Writes a small file atomically.
 * @throws NbosError file-unwritable
 */
export function writeFileAtomicallySync(path: string, content: string | Uint8Array): void {
  const file = new AtomicOutputFile(path);
  file.write(typeof content === 'string' ? Buffer.from(content) : content);
  file.close();
}
