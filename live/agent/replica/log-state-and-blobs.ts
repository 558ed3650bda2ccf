import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import type {
  Blob,
  Delta,
  HistoryLimits,
  StartEntry,
  StateUnit,
} from '../../protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import {
  fileBlobsOf,
  inlineBytes,
  isUserVariableName,
  moveInlineBlobsToFiles,
} from '../../protocol/log/state-delta.ts';
import {
  ALL_VARIABLES_LOST_TEXT,
  nameListSentence,
  rollbackPointText,
  unsavedLossSentences,
} from '../../protocol/log/state-loss-texts.ts';
import type { HostBlobStore } from '../interfaces.ts';

export interface StateTableDependencies {
  readonly kernel: string;
  readonly blobs: HostBlobStore;
  /** Most inline bytes in one log entry. Beyond that, the entry's largest blobs move to files. */
  readonly entryBytes: number;
  /** Most inline bytes in the kernel's whole state, which snapshots write and read in one piece. */
  readonly tableBytes: number;
  /**
   * Hard limit on the state's size in a snapshot, in bytes. A change that exceeds it is refused.
   */
  readonly mostTableBytes: number;
  readonly undoStates: number;
  readonly undoMb: number;
}

/**
 * The kernel's state on this host: what its log says, and the files that hold what is too large for
 * a log. It knows nothing of processes or of other members.
 */
export class ReplicaStateTable {
  readonly #deps: StateTableDependencies;
  #log = new KernelLogStateMachine();
  #counted = { revision: -1, bytes: 0 };

  constructor(deps: StateTableDependencies) {
    this.#deps = deps;
  }

  get log(): KernelLogStateMachine {
    return this.#log;
  }

  /** Why this kernel keeps no undo history; undefined if it keeps one. */
  get whyNoHistory(): string | undefined {
    if (this.#deps.undoStates === 0) return 'The operator has switched undo off (undoStates=0).';
    return this.#log.meta?.visits ? 'This scheduling policy does not support undo.' : undefined;
  }

  get historyLimits(): HistoryLimits {
    const { undoStates, undoMb } = this.#deps;
    const isOn = this.whyNoHistory === undefined && this.#log.meta?.language === 'python';
    return { states: isOn ? Math.floor(undoStates) : 0, bytes: Math.floor(undoMb * 2 ** 20) };
  }

  /** The blob files of the current state and of the history. */
  files(): Blob[] {
    return fileBlobsOf([...this.#log.units.values(), ...this.#log.history.pastUnits()]);
  }

  /** The size of the blob files that `delta` adds to the current state. */
  newBytesOf({ units }: Delta): number {
    const files = fileBlobsOf(units);
    if (files.length === 0) return 0;
    const known = new Set(fileBlobsOf([...this.#log.units.values()]).map(({ hash }) => hash));
    return files.reduce((sum, { hash, bytes }) => sum + (known.has(hash) ? 0 : bytes), 0);
  }

  /** Restores a snapshot, or the initial state if undefined. Returns the previous log. */
  restore(state: unknown): KernelLogStateMachine {
    const before = this.#log;
    this.#log =
      state === undefined ? new KernelLogStateMachine() : KernelLogStateMachine.from(state);
    this.#log.revision = before.revision + 1;
    return before;
  }

  /** Whether the log still shows this attempt at the cell as running. */
  isInForce({ cell, attempt, epoch }: StartEntry): boolean {
    const start = this.#log.running?.start;
    return start?.cell === cell && start.attempt === attempt && start.epoch === epoch;
  }

  /**
   * Prepares changed variables for a log entry: moves values that do not fit into blob files, and
   * copies all blob files to a majority of the hosts in `voters`.
   */
  async keep(delta: Delta, voters: readonly string[]): Promise<Delta> {
    const { kernel, blobs, entryBytes, tableBytes } = this.#deps;
    const folder = blobs.directory(kernel);
    const max = Math.min(entryBytes, Math.max(0, tableBytes - this.#inlineBytes()));
    const fitting = await moveInlineBlobsToFiles(delta, max, (blob, bytes) =>
      writeFileAtomically(join(folder, blob.hash), bytes, { durable: false }),
    );
    this.#checkRoom(fitting);
    const files = fileBlobsOf(fitting.units);
    if (files.length > 0)
      await blobs.replicate(kernel, files, voters, Math.floor(voters.length / 2) + 1);
    return fitting;
  }

  /**
   * Throws if a delta would grow the table of variables beyond `mostTableBytes`. The Python helper
   * stays far below that limit, but user code can forge the helper's reports.
   */
  #checkRoom({ units, dropped }: Delta): void {
    if (units.length === 0) return;
    const { mostTableBytes } = this.#deps;
    const replaced = new Set([...dropped, ...units.map(({ id }) => id)]);
    let bytes = units.reduce((sum, unit) => sum + bytesOf(unit), 0);
    for (const unit of this.#log.units.values()) if (!replaced.has(unit.id)) bytes += bytesOf(unit);
    if (bytes <= mostTableBytes) return;
    throw new NbosError(
      'entry-too-large',
      `the list of this kernel's variables would have more than ${mostTableBytes} bytes`,
      'Delete variables, or restart the kernel.',
    );
  }

  /**
   * Approximate bytes of the table of variables without blob files, cached until the table changes.
   */
  #inlineBytes(): number {
    const { revision, units } = this.#log;
    if (this.#counted.revision !== revision)
      this.#counted = { revision, bytes: inlineBytes({ units: [...units.values()] }) };
    return this.#counted.bytes;
  }

  /**
   * Builds an empty set of changes for a cell whose real changes could not be read. It marks the
   * kernel's process as holding unsaved state, so that the process is not ended voluntarily.
   */
  unchanged(problem: string): Delta {
    const { unreplicated, stateBytes } = this.#log;
    const reason = `what the last cell changed could not be read: ${problem}`;
    const others = unreplicated.filter(({ name }) => name !== '*');
    return {
      units: [],
      dropped: [],
      unreplicated: [...others, { name: '*', reason }],
      pinned: [reason],
      pinKinds: ['unrecorded'],
      stateBytes,
    };
  }

  /** Which variables are lost and which are left when a running cell is lost, as sentences. */
  survivors(): string {
    const { units, meta, condition } = this.#log;
    if (meta?.sessionType === JOB_SESSION_ID) return '';
    if (meta !== undefined && meta.language !== 'python') return ALL_VARIABLES_LOST_TEXT;
    const isLost = new Set(condition.unreplicated.map(({ name }) => name));
    const isModule = ({ kind }: StateUnit): boolean => kind === 'modules';
    const all = [...units.values()].sort((a, b) => Number(isModule(a)) - Number(isModule(b)));
    const kept = all
      .flatMap(({ names }) => names)
      .filter((name) => isUserVariableName(name) && !name.startsWith('__') && !isLost.has(name));
    const said = [
      ...unsavedLossSentences(condition),
      nameListSentence(`Kept, ${rollbackPointText(this.#log)}`, kept),
    ].join(' ');
    return said.trim() || 'There were no variables before it.';
  }

  /**
   * Deletes the blob files that no current variable or undo state uses, except those in `also`.
   * Resolves true if some were too new to delete.
   */
  removeOldFiles(also: Iterable<string>): Promise<boolean> {
    const keep = new Set(this.files().map(({ hash }) => hash));
    // Inline blobs may have files too, from which a process is loading them: see spillInlineBlobs.
    for (const { skeleton, buffers } of this.#log.units.values())
      for (const { hash } of [skeleton, ...buffers]) keep.add(hash);
    for (const hash of also) keep.add(hash);
    const { running, activeAt } = this.#log;
    const cellMs = running === undefined ? 0 : Math.max(0, Date.now() - activeAt);
    return this.#deps.blobs.collect(this.#deps.kernel, keep, cellMs);
  }
}

const unitBytes = new WeakMap<StateUnit, number>();

/** Approximate bytes that a unit (group of saved variables) takes in a Raft snapshot. */
function bytesOf(unit: StateUnit): number {
  if (!unitBytes.has(unit)) unitBytes.set(unit, JSON.stringify(unit).length);
  return unitBytes.get(unit)!;
}
