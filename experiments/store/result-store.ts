import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { removeRun } from '../../traces/runs/run-folder.ts';
import { makeFolder, unwritableError, writeFileAtomicallySync } from '../../util/files/output.ts';
import { readVersionedJsonFile } from '../../util/files/versioned-json.ts';
import type { RunOutcome } from './result-row.ts';

/** A run's result as saved in its result.json, with the run's cache key and display name. */
export interface StoredResult extends RunOutcome {
  readonly key: string;
  readonly title: string;
}

/** Stores the results of an experiment's runs, each under a key that hashes the run's inputs. */
export interface ResultStore {
  /** Path of the folder with the reports of the run `key`; '' if the store writes no files. */
  folder(key: string): string;
  has(key: string): boolean;
  /**
   * Returns a temporary path to which the run `key` writes its reports; `keep` later moves them
   * into the store. Returns '' if the store writes no files.
   */
  temporary(key: string): string;
  keep(result: StoredResult): void;
  read(key: string): StoredResult;
  /** Discards the store's temporary data. Results that `keep` wrote to disk remain. */
  dispose(): void;
}

/** Keeps results in memory, for experiments without an output folder. */
export class MemoryStore implements ResultStore {
  readonly #results = new Map<string, StoredResult>();

  folder(): string {
    return '';
  }

  has(key: string): boolean {
    return this.#results.has(key);
  }

  temporary(): string {
    return '';
  }

  keep(result: StoredResult): void {
    this.#results.set(result.key, result);
  }

  read(key: string): StoredResult {
    return this.#results.get(key)!;
  }

  dispose(): void {
    this.#results.clear();
  }
}

export const RESULT_FILE = 'result.json';
/** Format of result.json. Files of version 1 lack the fields `format` and `warnings`. */
export const RESULT_FORMAT = { format: 'nbos-result', version: 2 } as const;
let stores = 0;

/**
 * Stores each run's result on disk, in runs/<key>/. A run's folder is created by one atomic rename
 * and never changed afterwards, so many processes and machines can share the store.
 */
export class FolderStore implements ResultStore {
  readonly #runs: string;
  readonly #temporary: string;

  /**
   * Opens the result store in the folder `out`, creating it if needed.
   * @throws NbosError file-unwritable
   */
  constructor(out: string) {
    this.#runs = join(out, 'runs');
    const temporaries = join(out, '.tmp');
    makeFolder(this.#runs);
    makeFolder(temporaries);
    removeOrphans(temporaries);
    this.#temporary = join(temporaries, `${hostname()}+${process.pid}+${stores++}`);
  }

  folder(key: string): string {
    return join(this.#runs, key);
  }

  has(key: string): boolean {
    return existsSync(join(this.#runs, key, RESULT_FILE));
  }

  temporary(key: string): string {
    makeFolder(this.#temporary);
    const folder = join(this.#temporary, key);
    rmSync(folder, { recursive: true, force: true });
    return folder;
  }

  /**
   * Moves a run's temporary folder into the store. If the key is already there, that result stays.
   */
  keep(result: StoredResult): void {
    const from = join(this.#temporary, result.key);
    const to = this.folder(result.key);
    try {
      mkdirSync(from, { recursive: true });
      writeFileAtomicallySync(
        join(from, RESULT_FILE),
        `${JSON.stringify({ ...RESULT_FORMAT, ...result })}\n`,
      );
      if (existsSync(to) && !this.has(result.key)) moveFiles(from, to);
      else renameSync(from, to);
    } catch (error) {
      if (!this.has(result.key)) throw unwritableError(to, error);
      rmSync(from, { recursive: true, force: true });
    }
  }

  /**
   * Reads the result.json of the run `key`.
   * @throws NbosError run-incomplete, file-corrupt, format-version
   */
  read(key: string): StoredResult {
    const path = join(this.#runs, key, RESULT_FILE);
    if (!existsSync(path))
      throw new NbosError('run-incomplete', `${path}: there is no such result`, 'Run it first.');
    const stored = readVersionedJsonFile(path, RESULT_FORMAT, {
      hint: `Remove the folder ${this.folder(key)} and run the experiment again.`,
      hasShape: ({ summary }) => typeof summary === 'object',
    });
    return { notes: [], warnings: [], ...stored } as unknown as StoredResult;
  }

  /** Removes every stored run whose key is not in `keys`. Files that the user added are kept. */
  keepOnly(keys: ReadonlySet<string>): void {
    for (const key of readdirSync(this.#runs)) {
      if (keys.has(key) || !this.has(key)) continue;
      rmSync(join(this.folder(key), RESULT_FILE));
      removeRun(this.folder(key));
    }
  }

  dispose(): void {
    rmSync(this.#temporary, { recursive: true, force: true });
  }
}

/**
 * Moves a run's files one by one into a folder that already exists because it holds files of the
 * user. result.json moves last, because it marks the run as complete.
 */
function moveFiles(from: string, to: string): void {
  for (const name of [...readdirSync(from).filter((each) => each !== RESULT_FILE), RESULT_FILE])
    renameSync(join(from, name), join(to, name));
}

/** Removes the temporary folders of this machine's processes that are no longer running. */
function removeOrphans(folder: string): void {
  for (const name of readdirSync(folder)) {
    const [machine, pid] = name.split('+');
    if (machine !== hostname() || pid === undefined || isAlive(Number(pid))) continue;
    rmSync(join(folder, name), { recursive: true, force: true });
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
