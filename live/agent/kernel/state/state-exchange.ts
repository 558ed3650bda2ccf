import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import type { Blob, Delta } from '../../../log/entries.ts';
import type { StateFolders } from '../place.ts';
import type { CellRun, StateUpdate } from '../runtime.ts';
import { isRecordName, type PickedRecord, pickRecord, takeRecord } from './records.ts';
import { withChecks, withoutMuchInline } from './state-files.ts';

/** Moves state between a kernel process and the host's blob directory. */
export class StateExchange {
  readonly folders: StateFolders;
  readonly #blobs: string;
  readonly #recordBytes: number;
  /** A record was lost, so the helper wrongly assumes that the agent has its changes. */
  #isBehind = false;

  constructor(folders: StateFolders, blobs: string, recordBytes: number) {
    this.#recordBytes = recordBytes;
    this.folders = folders;
    this.#blobs = blobs;
  }

  /** The helper gives this file a length of one byte while it reads the variables. */
  get isRecording(): boolean {
    try {
      return lstatSync(join(this.folders.home, 'recording')).size === 1;
    } catch {
      return false;
    }
  }

  /** Asks the helper for a record between cells. Undefined if there is none. */
  async collected(
    ask: (content: object) => Promise<Record<string, unknown>>,
  ): Promise<PickedRecord | undefined> {
    const { status, record, ename, evalue } = await this.#taken(ask(this.#again()));
    if (status === 'ok') return this.record(record);
    throw new NbosError('kernel-failed', `changes not read: ${ename}: ${evalue}`);
  }

  /** After a lost record, the next record must hold all variables. */
  #again(): { all?: true } {
    const again = this.#isBehind;
    this.#isBehind = false;
    return again ? { all: true } : {};
  }

  /** The helper's parameters for a cell. */
  askedOf({ count, devices, cards }: CellRun, record: string): object {
    return { record, count, devices, ...cards, ...this.#again() };
  }

  /** Prepares an update for sending, and makes its blobs readable for the process. */
  async shown(state: StateUpdate): Promise<StateUpdate> {
    const update = await withoutMuchInline(state, this.#blobs);
    await this.folders.show(update);
    return withChecks(update, this.folders.shown);
  }

  /** Takes a record from the spool. Undefined if it is missing or the name is invalid. */
  async record(name: unknown): Promise<PickedRecord | undefined> {
    if (typeof name !== 'string' || !isRecordName(name)) return undefined;
    return this.#taken(
      pickRecord({ ...this.folders, blobs: this.#blobs }, name, this.#recordBytes),
    );
  }

  /** The record of a finished cell: `text` if the reply carried it, else the file `name`. */
  async recordOfCell(name: string, text: string | undefined): Promise<PickedRecord | undefined> {
    const record =
      text === undefined
        ? await this.record(name)
        : await this.#taken(takeRecord({ ...this.folders, blobs: this.#blobs }, text, 'the reply'));
    await this.folders.refresh(record?.delta ? outsideOf(record.delta) : []);
    return record;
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
  return filesOf(units.flatMap(({ skeleton, buffers }) => [skeleton, ...buffers]));
}

/** Hashes of those blobs that are files. */
export function filesOf(blobs: readonly Blob[]): readonly string[] {
  return blobs.filter(({ inline }) => inline === undefined).map(({ hash }) => hash);
}
