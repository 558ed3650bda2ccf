import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import {
  makeFolder,
  unwritableError,
  writeFileAtomicallySync,
} from '../../../util/files/output.ts';
import type { NotebookCell } from '../notebook/notebook-json-editor.ts';
import { runningGatewaysFolder } from '../running-systems.ts';
import { JournalInbox } from './journal-inbox.ts';

/**
 * The state that `nbos exec` keeps on disk between commands: the cells that were sent to one
 * kernel, and whose results belong in a notebook.
 */
export interface ExecJournal {
  v: 1;
  /** the notebook's name, as returned by `absoluteNotebookName` */
  notebook: string;
  /** The restart count in the kernel's latest reply. Each restart resets the execution counts. */
  restarts?: number | undefined;
  /** cells that were sent, and whose results are not in the notebook yet */
  sent: SentCellEntry[];
  /**
   * The ids of the cells that the last command moved from the inbox to `sent`. If that command was
   * killed before it deleted their files, these cells must not be moved again.
   */
  received?: string[];
  appended: AppendedCellEntry[];
  /**
   * For each undo: its own execution count, and the execution count whose state it restored. A
   * `%restore` has its own count in `to`, and any one cell that it took back in `without`.
   */
  undos: { count: number; to: number; without?: number | undefined }[];
  /** the outputs in the notebook that a later cell may update */
  displays?: DisplayEntry[];
  /** whether the user was told to run `jupyter trust` */
  hasAdvisedTrust?: boolean;
}

export interface DisplayEntry {
  /** Jupyter's display id */
  id: string;
  /** the execution count and a hash of the source of the cell that shows the display */
  count: number;
  codeHash: string;
  /** the display's index among the cell's outputs */
  at: number;
}

export interface SentCellEntry {
  /** the message id of the execute request; also the id of the cell that `--append` adds */
  id: string;
  code: string;
  sentAt: number;
  /** For `--cells`: the cell's index and id in the notebook. Undefined for `--append`. */
  place?: { at: number; id?: string | undefined } | undefined;
}

export interface AppendedCellEntry {
  id: string;
  code: string;
  count: number;
  /** the execution counts of later runs of the cell, as from the notebook */
  reruns?: number[] | undefined;
  restarts?: number | undefined;
  /**
   * The complete cell, kept here while it is not in the notebook, so that it can be inserted later,
   * for example when an undo is reverted.
   */
  outside?: NotebookCell | undefined;
  /** whether `outside` was stored without its outputs, which the gateway may still have */
  lacksOutputs?: boolean | undefined;
}

const MAX_ENTRIES = 1_000;
/** Most characters of outputs in a journal, which every command reads and writes. */
const MAX_OUTPUT_CHARS = 250_000;
/** Journals older than this are deleted. An unused kernel's undo history expires sooner. */
const MAX_AGE_MS = 90 * 86_400_000;
const MAX_LOCK_MS = 150_000;
const LOCK_POLL_MS = 20;

/**
 * The two possible paths of a kernel's journal. A coding agent's sandbox often allows writing only
 * to the temporary directory.
 */
function journalPaths(kernel: string): [usual: string, temporary: string] {
  const name = `${encodeURIComponent(kernel)}.json`;
  const temporary = join(tmpdir(), `nbos-cells-${process.getuid?.() ?? 0}`);
  return [join(dirname(runningGatewaysFolder()), 'cells', name), join(temporary, name)];
}

/**
 * Whether the file's directory belongs to this user, and not to somebody who could plant a file.
 */
function isInOwnFolder(path: string): boolean {
  const folder = lstatSync(dirname(path), { throwIfNoEntry: false });
  return folder?.isDirectory() === true && folder.uid === (process.getuid?.() ?? folder.uid);
}

export function hasExecJournal(kernel: string): boolean {
  const [usual, temporary] = journalPaths(kernel);
  return existsSync(usual) || (existsSync(temporary) && isInOwnFolder(temporary));
}

/** The ids of the kernels that were sent cells whose results are not yet in this notebook. */
export function kernelsWithUnwrittenResults(notebook: string): string[] {
  return journalPaths('').flatMap((example) => {
    const folder = dirname(example);
    if (!existsSync(folder) || !isInOwnFolder(example)) return [];
    return readdirSync(folder).flatMap((name) => {
      if (!name.endsWith('.json')) return [];
      try {
        const path = join(folder, name);
        const journal = JSON.parse(readFileSync(path, 'utf8')) as ExecJournal;
        if (journal.notebook !== notebook) return [];
        receiveSentCells(journal, inboxOf(path));
        return journal.sent.length > 0 ? decodeURIComponent(basename(name, '.json')) : [];
      } catch {
        // A damaged journal is reported when its own kernel is used.
        return [];
      }
    });
  });
}

async function lockJournal(kernel: string): Promise<[string, () => Promise<void>]> {
  const [usual, temporary] = journalPaths(kernel);
  if (existsSync(temporary) && isInOwnFolder(temporary)) return [temporary, await lock(temporary)];
  try {
    return [usual, await lock(usual)];
  } catch (error) {
    if ((error as NbosError).code !== 'file-unwritable' || existsSync(usual)) throw error;
    makeFolder(dirname(temporary), 0o700);
    if (!isInOwnFolder(temporary)) throw error;
    return [temporary, await lock(temporary)];
  }
}

/**
 * Locks a kernel's journal, lets `use` change it, and saves it even if `use` fails.
 * @throws NbosError file-unwritable, file-corrupt, data-locked
 */
export async function withExecJournal(
  kernel: string,
  use: (journal: ExecJournal, inbox: JournalInbox<SentCellEntry>) => Promise<void> | void,
): Promise<void> {
  const [path, unlock] = await lockJournal(kernel);
  try {
    const journal = readJournal(path);
    const inbox = inboxOf(path);
    const received = receiveSentCells(journal, inbox);
    try {
      await use(journal, inbox);
    } finally {
      for (const list of [journal.sent, journal.appended, journal.undos, journal.displays ?? []])
        list.splice(0, list.length - MAX_ENTRIES);
      dropLargeOutputs(journal);
      writeFileAtomicallySync(path, JSON.stringify(journal));
      inbox.remove(received);
    }
  } finally {
    await unlock();
  }
}

/**
 * Names the notebook in a kernel's journal, and returns the inbox for the cells that are sent next.
 * @throws NbosError as `withExecJournal`
 */
export async function openJournalInbox(
  kernel: string,
  notebook: string,
): Promise<JournalInbox<SentCellEntry>> {
  let opened!: JournalInbox<SentCellEntry>;
  await withExecJournal(kernel, (journal, inbox) => {
    journal.notebook = notebook;
    opened = inbox;
  });
  return opened;
}

function inboxOf(journalPath: string): JournalInbox<SentCellEntry> {
  return new JournalInbox(`${journalPath}.sent`);
}

/** Adds the inbox's cells to the journal, and returns their ids. */
function receiveSentCells(journal: ExecJournal, inbox: JournalInbox<SentCellEntry>): string[] {
  const cells = inbox.read().sort((a, b) => a.sentAt - b.sentAt);
  journal.sent.push(...cells.filter(({ id }) => !journal.received?.includes(id)));
  journal.received = cells.map(({ id }) => id);
  return journal.received;
}

/** Keeps the outputs of the latest cells that fit. */
function dropLargeOutputs({ appended }: ExecJournal): void {
  let room = MAX_OUTPUT_CHARS;
  for (const entry of appended.toReversed()) {
    if (!entry.outside?.outputs?.length) continue;
    const chars = JSON.stringify(entry.outside.outputs).length;
    if (chars <= room) room -= chars;
    else Object.assign(entry, { outside: { ...entry.outside, outputs: [] }, lacksOutputs: true });
  }
}

function readJournal(path: string): ExecJournal {
  if (!existsSync(path)) {
    removeOld(dirname(path));
    return { v: 1, notebook: '', sent: [], appended: [], undos: [] };
  }
  try {
    const journal = JSON.parse(readFileSync(path, 'utf8')) as ExecJournal;
    if (journal.v === 1) return journal;
  } catch {
    // Invalid JSON gets the same error as an unknown version, below.
  }
  const hint = 'Delete it. An undo then leaves the cells that were appended so far.';
  throw new NbosError('file-corrupt', `${path} is no list of appended cells of version 1`, hint);
}

function removeOld(folder: string): void {
  for (const name of readdirSync(folder).filter((each) => each.endsWith('.json'))) {
    const path = join(folder, name);
    const changedMs = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Date.now() - changedMs < MAX_AGE_MS) continue;
    for (const each of [path, `${path}.lock`, inboxOf(path).folder])
      rmSync(each, { recursive: true, force: true });
  }
}

/**
 * Locks a journal until the returned function is called, or the command ends in any way.
 */
async function lock(path: string): Promise<() => Promise<void>> {
  const folder = `${path}.lock`;
  const { isLockHeldError, lockFolder } = await import('../../../util/files/folder-lock.ts');
  for (const deadline = performance.now() + MAX_LOCK_MS; performance.now() < deadline;) {
    try {
      mkdirSync(dirname(folder), { recursive: true, mode: 0o700 });
      const held = await lockFolder(folder);
      return () => held.close();
    } catch (error) {
      if (!isLockHeldError(error)) throw unwritableError(folder, (error as Error).cause ?? error);
    }
    await sleep(LOCK_POLL_MS);
  }
  const message = `another nbos command has been changing this notebook for ${MAX_LOCK_MS / 1000} s`;
  throw new NbosError('data-locked', message, 'End that command.');
}

/**
 * Whether the cell with execution count `count` contributes to the variables as they are after the
 * cell `now`. False if an undo has reverted the cell, or if the cell ran later.
 */
export function isCellInCurrentState(
  { undos }: Pick<ExecJournal, 'undos'>,
  count: number,
  now: number,
): boolean {
  let last = now;
  for (const undo of undos.toSorted((a, b) => b.count - a.count)) {
    if (count >= undo.count || undo.count > last) continue;
    if (undo.without === count) return false;
    last = undo.to;
  }
  return count <= last;
}
