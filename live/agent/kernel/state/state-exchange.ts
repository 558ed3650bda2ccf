import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import type { Blob, Delta } from '../../../protocol/log/entries.ts';
import { isCount } from '../../../protocol/log/type-guards.ts';
import type { StateExchangeFolders } from '../launcher.ts';
import type { CellRunRequest, StateUpdate } from '../runtime.ts';
import {
  consumeChangeReportFile,
  ingestChangeReport,
  isSafeReportName,
  type ParsedChangeReport,
} from './change-reports.ts';
import { markVerifiedBlobs, spillInlineBlobs } from './state-update-blobs.ts';

/** Moves state between a kernel process and the host's blob directory. */
export class StateExchange {
  readonly folders: StateExchangeFolders;
  readonly #blobs: string;
  readonly #recordBytes: number;
  /** True if a report of changed variables was lost, which the Python helper believes delivered. */
  #isBehind = false;

  constructor(folders: StateExchangeFolders, blobs: string, recordBytes: number) {
    this.#recordBytes = recordBytes;
    this.folders = folders;
    this.#blobs = blobs;
  }

  /**
   * Whether the Python helper is reading the variables now. It signals this by making the file
   * `recording` one byte long.
   */
  get isRecording(): boolean {
    try {
      return lstatSync(join(this.folders.home, 'recording')).size === 1;
    } catch {
      return false;
    }
  }

  /**
   * Asks the Python helper, between cells, for a report of changed variables. Undefined if none.
   */
  async collected(
    ask: (content: object) => Promise<Record<string, unknown>>,
  ): Promise<ParsedChangeReport | undefined> {
    const answer = await this.#taken(ask(this.#again()));
    const { status, record, recordText, ename, evalue, unwrittenBytes } = answer;
    if (typeof recordText === 'string') return this.#taken(this.#fromText(recordText));
    if (status === 'ok') {
      const picked = await this.record(record);
      this.#isBehind ||= picked === undefined && typeof record === 'string';
      return picked;
    }
    if (isCount(unwrittenBytes))
      return { delta: null, error: `${ename}: ${evalue}`, unwrittenBytes, captureMs: 0 };
    throw new NbosError('kernel-failed', `changes not read: ${ename}: ${evalue}`);
  }

  /**
   * Request fields that make the Python helper report all variables, if its last report was lost.
   */
  #again(): { all?: true } {
    const again = this.#isBehind;
    this.#isBehind = false;
    return again ? { all: true } : {};
  }

  /** Builds the parameters that the Python helper receives in a cell's execute_request. */
  askedOf({ count, devices, cards, budget, losses }: CellRunRequest, record: string): object {
    return { record, count, devices, budget, losses, ...cards, ...this.#again() };
  }

  /** Prepares an update for sending, and makes its blobs readable for the process. */
  async shown(state: StateUpdate): Promise<StateUpdate> {
    const update = await spillInlineBlobs(state, this.#blobs);
    await this.folders.show(update);
    return markVerifiedBlobs(update, this.folders.shown, this.#blobs);
  }

  /**
   * Takes a report of changed variables from the spool. Undefined if missing or invalidly named.
   */
  async record(name: unknown): Promise<ParsedChangeReport | undefined> {
    if (typeof name !== 'string' || !isSafeReportName(name)) return undefined;
    return this.#taken(
      consumeChangeReportFile({ ...this.folders, blobs: this.#blobs }, name, this.#recordBytes),
    );
  }

  /**
   * Reads a finished cell's changes: from `text` if the reply carried them, else the file `name`.
   */
  async recordOfCell(
    name: string,
    text: string | undefined,
  ): Promise<ParsedChangeReport | undefined> {
    const record =
      text === undefined ? await this.record(name) : await this.#taken(this.#fromText(text));
    await this.folders.refresh(record?.delta ? outsideOf(record.delta) : []);
    return record;
  }

  async #fromText(text: string): Promise<ParsedChangeReport> {
    if (text.length > this.#recordBytes)
      throw new NbosError('kernel-failed', `a record has more than ${this.#recordBytes} bytes`);
    return ingestChangeReport({ ...this.folders, blobs: this.#blobs }, text, 'the reply');
  }

  async #taken<Result>(taking: Promise<Result>): Promise<Result> {
    try {
      return await taking;
    } catch (error) {
      this.#isBehind = true;
      throw error;
    }
  }
}

function outsideOf({ units }: Delta): readonly string[] {
  return fileBlobHashes(units.flatMap(({ skeleton, buffers }) => [skeleton, ...buffers]));
}

/** Hashes of the blobs that are stored as files, as opposed to inline in a message. */
export function fileBlobHashes(blobs: readonly Blob[]): readonly string[] {
  return blobs.filter(({ inline }) => inline === undefined).map(({ hash }) => hash);
}
