import { NbosError } from '../../../core/errors.ts';
import type { Blob, Delta } from '../../log/entries.ts';
import type { StateFolders } from './place.ts';
import { isRecordName, type PickedRecord, pickRecord, takeRecord } from './records.ts';
import type { CellRun, StateUpdate } from './runtime.ts';
import { withChecks, withoutMuchInline } from './state-files.ts';

/** State on its way between a process and the host's blobs of its kernel. */
export class StateExchange {
  readonly folders: StateFolders;
  readonly #blobs: string;
  readonly #recordBytes: number;
  /** A record was lost: the process thinks that its agent has what it does not have. */
  #isBehind = false;

  constructor(folders: StateFolders, blobs: string, recordBytes: number) {
    this.#recordBytes = recordBytes;
    this.folders = folders;
    this.#blobs = blobs;
  }

  /** The record that the helper makes when it is asked between cells; undefined for none. */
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

  /** What the helper is told of a cell. */
  askedOf({ count, devices, cards }: CellRun, record: string): object {
    return { record, count, devices, ...cards, ...this.#again() };
  }

  /** The update as it is sent; all it refers to can be read then. */
  async shown(state: StateUpdate): Promise<StateUpdate> {
    const update = await withoutMuchInline(state, this.#blobs);
    await this.folders.show(update);
    return withChecks(update, this.folders.shown);
  }

  /** A record by its name; undefined when there is none, or the name is none. */
  async record(name: unknown): Promise<PickedRecord | undefined> {
    if (typeof name !== 'string' || !isRecordName(name)) return undefined;
    return this.#taken(
      pickRecord({ ...this.folders, blobs: this.#blobs }, name, this.#recordBytes),
    );
  }

  /** The record of a cell that has ended: in the text that came with its reply, or by its name. */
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
