import { readdirSync, readFileSync, statSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { z } from 'zod';
import { runInBackground } from '../../../../util/async/background.ts';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../../util/files/format-version.ts';
import { CellOutputCollector } from '../../../protocol/jupyter/output-collector.ts';
import type { SubmitEntry } from '../../../protocol/log/entries.ts';
import { isEntry } from '../../../protocol/log/entry-validation.ts';
import type { CellFinalEntry } from '../kernels/cell.ts';

export const STORED_CELL_FORMAT = 1;

/** The file `KERNEL/CELL.json`. Its outputs are in `CELL.outputs.json` while they fit. */
const STORED_CELL = z.object({
  v: z.literal(STORED_CELL_FORMAT),
  submit: z.custom<SubmitEntry>((value) => isEntry(value) && value.type === 'submit'),
  count: z.int(),
  attempt: z.int(),
  /** Absent if the cell was still running, so that its outputs are not complete. */
  decision: z.custom<CellFinalEntry>((value) => typeof value === 'object').optional(),
  /** Whether the notebook's page may have missed the cell's end. */
  isMissed: z.boolean(),
});
export type StoredCell = z.infer<typeof STORED_CELL>;

const OUTPUTS = '.outputs.json';
const CELL_FILE = /^\d+\.json$/;

/** The files in which cells and their outputs outlast the gateway. */
export class CellFileStore {
  readonly #folder: string;
  readonly #maxBytes: number;
  readonly #log: Logger;
  /** The size of each file by its path within the folder, oldest first. */
  readonly #sizes = new Map<string, number>();
  /** Keeps writes and deletions in order. */
  readonly #queue = pLimit(1);

  /** `maxBytes` limits all files together. The oldest outputs are deleted first. */
  constructor(folder: string, maxBytes: number, log: Logger) {
    this.#folder = folder;
    this.#maxBytes = maxBytes;
    this.#log = log;
    const isThere = statSync(folder, { throwIfNoEntry: false }) !== undefined;
    const files = (isThere ? readdirSync(folder, { recursive: true, encoding: 'utf8' }) : [])
      .map((path) => ({ path, stats: statSync(join(folder, path)) }))
      .filter(({ stats }) => stats.isFile())
      .sort((a, b) => a.stats.mtimeMs - b.stats.mtimeMs);
    for (const { path, stats } of files) this.#sizes.set(path, stats.size);
  }

  /** A kernel's stored cells, oldest first. */
  cellsOf(kernel: string): StoredCell[] {
    return [...this.#sizes.keys()]
      .filter((path) => path.startsWith(`${kernel}/`) && CELL_FILE.test(path.split('/')[1]!))
      .flatMap((path) => this.#read(path, (value) => STORED_CELL.parse(value)) ?? [])
      .sort((a, b) => a.submit.cell - b.submit.cell);
  }

  /** Undefined if the outputs were deleted to make room, or cannot be read. */
  outputsOf(kernel: string, cell: number): CellOutputCollector | undefined {
    return this.#read(`${kernel}/${cell}${OUTPUTS}`, (value) => {
      const folded = new CellOutputCollector();
      for (const { type, content, note } of value as ReturnType<CellOutputCollector['messages']>)
        folded.addOutput(type, content, note);
      return folded;
    });
  }

  #read<Value>(path: string, parse: (stored: unknown) => Value): Value | undefined {
    if (!this.#sizes.has(path)) return undefined;
    const file = join(this.#folder, path);
    try {
      return parse(parseVersionedJson(file, readFileSync(file, 'utf8'), STORED_CELL_FORMAT));
    } catch (err) {
      this.#log.warn({ err, file }, "a cell's stored outputs cannot be read");
      return undefined;
    }
  }

  /** Writes in the background. The record comes first, because it can report missing outputs. */
  write(kernel: string, cell: StoredCell, outputs: () => CellOutputCollector): void {
    const name = `${kernel}/${cell.submit.cell}`;
    this.#later(async () => {
      await mkdir(join(this.#folder, kernel), { recursive: true, mode: 0o700 });
      const text = JSON.stringify(outputs().messages());
      await this.#remove(name + OUTPUTS);
      await this.#put(`${name}.json`, JSON.stringify(cell));
      await this.#put(name + OUTPUTS, text);
    });
  }

  remove(kernel: string, cell: number): void {
    this.#later(async () => {
      for (const ending of ['.json', OUTPUTS]) await this.#remove(`${kernel}/${cell}${ending}`);
    });
  }

  removeKernel(kernel: string): void {
    this.#later(async () => {
      for (const path of this.#sizes.keys())
        if (path.startsWith(`${kernel}/`)) this.#sizes.delete(path);
      await rm(join(this.#folder, kernel), { recursive: true, force: true });
    });
  }

  /** Resolves once all writes so far have ended. */
  written(): Promise<void> {
    return this.#queue(() => undefined);
  }

  async #put(path: string, text: string): Promise<void> {
    await writeFileAtomically(join(this.#folder, path), text);
    this.#sizes.delete(path);
    this.#sizes.set(path, Buffer.byteLength(text));
    let excess = [...this.#sizes.values()].reduce((sum, bytes) => sum + bytes, -this.#maxBytes);
    if (excess <= 0) return;
    const isRecord = (each: string): number => Number(!each.endsWith(OUTPUTS));
    for (const each of [...this.#sizes.keys()].sort((a, b) => isRecord(a) - isRecord(b))) {
      if (excess <= 0) return;
      excess -= this.#sizes.get(each)!;
      await this.#remove(each);
    }
  }

  async #remove(path: string): Promise<void> {
    if (this.#sizes.delete(path)) await rm(join(this.#folder, path), { force: true });
  }

  #later(work: () => Promise<void>): void {
    runInBackground(this.#log, "a cell's outputs are not on disk", this.#queue(work));
  }
}
