import { appendFileSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { runningGatewaysFolder } from '../../../live/client/running-systems.ts';
import { systemErrorText } from '../../../util/files/output.ts';

/** The default place keeps the folders of this many cells. */
const MAX_FOLDERS = 100;
const MAX_BYTES = 256 * 2 ** 20;
const MAX_FILES = 1_000;

/** The folder for one cell's images and long texts. It is made when the first file is written. */
export class CellOutputFolder {
  readonly #path: string;
  readonly #isDefault: boolean;
  readonly #onNote: (text: string) => void;
  readonly #files = new Set<string>();
  #bytes = 0;
  #hasFailed = false;

  constructor(parent: string | undefined, cell: string, onNote: (text: string) => void) {
    this.#isDefault = parent === undefined;
    this.#path = resolve(parent ?? join(dirname(runningGatewaysFolder()), 'outputs'), cell);
    this.#onNote = onNote;
  }

  /** Appends to a file, and returns its path. Returns undefined, with one note, if that fails. */
  write(name: string, data: string | Buffer): string | undefined {
    if (this.#hasFailed) return undefined;
    const path = join(this.#path, name);
    this.#bytes += Buffer.byteLength(data);
    if (this.#bytes > MAX_BYTES) return this.#fail(`the cell has over ${MAX_BYTES >> 20} MB`);
    if (!this.#files.has(name) && this.#files.size >= MAX_FILES)
      return this.#fail(`the cell has over ${MAX_FILES} images`);
    try {
      if (this.#files.size === 0) this.#make();
      (this.#files.has(name) ? appendFileSync : writeFileSync)(path, data);
    } catch (error) {
      return this.#fail(`${systemErrorText(error)}. Name another folder with --out`);
    }
    this.#files.add(name);
    return path;
  }

  #make(): void {
    mkdirSync(this.#path, { recursive: true, mode: 0o700 });
    if (!this.#isDefault) return;
    const parent = dirname(this.#path);
    const folders = readdirSync(parent).map((name) => {
      const path = join(parent, name);
      return { path, changedMs: statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0 };
    });
    for (const { path } of folders.sort((a, b) => b.changedMs - a.changedMs).slice(MAX_FOLDERS))
      rmSync(path, { recursive: true, force: true });
  }

  #fail(reason: string): undefined {
    this.#hasFailed = true;
    this.#onNote(`no more output is written to ${this.#path}: ${reason}.`);
    return undefined;
  }
}
