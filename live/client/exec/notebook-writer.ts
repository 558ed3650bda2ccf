import { pluralize } from '../../../core/number-text.ts';
import type { CellRecord } from '../../protocol/api/admin-types.ts';
import type { OutputWithDisplayId } from '../../protocol/jupyter/output-collector.ts';
import type { AdminClient } from '../admin-client.ts';
import { HttpFailure } from '../http-errors.ts';
import type { NotebookFile } from '../notebook/notebook-file.ts';
import {
  cellSourceText,
  hasTag,
  type NotebookJsonEditor,
  newCodeCell,
} from '../notebook/notebook-json-editor.ts';
import { absoluteNotebookName, openNotebookByName } from '../notebook/open-notebook.ts';
import { isCellUnfinished } from '../stored-outputs.ts';
import {
  findAppendedCellIndex,
  isAppendedCellOutOfSync,
  syncAppendedCells,
} from './cells-appended-to-notebook.ts';
import { countsByCellId, recordUndosInJournal } from './cells-since-restart.ts';
import { type ExecutedCell, outputsForCell, updateDisplays } from './display-updates.ts';
import type { JournalInbox } from './journal-inbox.ts';
import type { SentCellOutcome } from './sent-cell.ts';
import {
  type AppendedCellEntry,
  type ExecJournal,
  hasExecJournal,
  kernelsWithUnwrittenResults,
  openJournalInbox,
  type SentCellEntry,
  withExecJournal,
} from './sent-cells-journal.ts';
import { addUnsavedCells, cellsBeyondState } from './unsaved-cells.ts';

/** A sent cell that the gateway still does not list after this time is considered lost. */
const MAX_ARRIVAL_MS = 60_000;

const UNDO_HINT = 'Its changes to variables stay. To make them match the file, run %undo.';

/** After these errors, a rerun of the cell would not stop where this run has. */
const UNREPEATABLE = ['KeyboardInterrupt', 'SystemExit', 'StdinNotImplementedError'];
/** From Python 3.13 on, a cell that ends inside a bracket or a string raises the last one. */
const SYNTAX_ERRORS = ['SyntaxError', 'IndentationError', 'TabError', '_IncompleteInputError'];

type OwnCell = SentCellOutcome & { id: string };

/** A cell whose result goes into the notebook. */
type Ended = SentCellEntry & ExecutedCell;

/**
 * Writes the results of `--cells` and `--append` into a notebook, and removes or restores appended
 * cells after an undo. Each cell is recorded in the journal before it is sent, so that a later
 * command can write the result if this command exits first.
 */
export class NotebookWriter {
  readonly #client: AdminClient;
  readonly #kernel: string;
  readonly #name: string | undefined;
  readonly #note: (text: string) => void;
  readonly #files = new Map<string, NotebookFile>();
  /** the outputs of this command's cells that are not written yet, by message id */
  readonly #held = new Map<string, readonly OutputWithDisplayId[] | undefined>();
  /** the execution counts of the kernel's recent cells, by the cells' ids in the notebook */
  #counts = new Map<string | undefined, number>();
  #trustAdvice: string | undefined;
  #inbox: JournalInbox<SentCellEntry> | undefined;

  /** If `name` is undefined, the writer uses the notebook that is recorded in the journal. */
  constructor(
    client: AdminClient,
    kernel: string,
    name: string | undefined,
    onNote: (text: string) => void,
  ) {
    this.#client = client;
    this.#kernel = kernel;
    this.#name = name;
    this.#note = onNote;
  }

  /** Opens a notebook once for the whole command, so that it is read again only after a change. */
  open(name: string): NotebookFile {
    const file =
      this.#files.get(name) ??
      openNotebookByName(this.#client, name, (text, kind) => {
        if (kind === 'trust') this.#trustAdvice = text;
        else this.#note(text);
      });
    this.#files.set(name, file);
    return file;
  }

  /**
   * Keeps a finished cell's outputs for a later `update`. Without `outputs`, fetches them now,
   * before the gateway drops them.
   */
  async hold({ id }: OwnCell, outputs: readonly OutputWithDisplayId[] | undefined): Promise<void> {
    this.#held.set(id, outputs ?? (await this.#outputsOf(id)));
  }

  /** Undefined if the gateway no longer has the cell. */
  #outputsOf(id: string): Promise<readonly OutputWithDisplayId[] | undefined> {
    return this.#client.outputs(this.#kernel, id, { forFile: true }).then(
      (outputs) => outputs as readonly OutputWithDisplayId[],
      (error: unknown) =>
        error instanceof HttpFailure && error.httpStatus === 404
          ? undefined
          : Promise.reject(error),
    );
  }

  /** Records a cell in the journal. Call before the cell is sent. */
  async expect(cell: Omit<SentCellEntry, 'sentAt'>): Promise<void> {
    this.#inbox ??= await openJournalInbox(this.#kernel, absoluteNotebookName(this.#name!));
    this.#inbox.add({ ...cell, sentAt: Date.now() });
  }

  /**
   * Writes pending results to the notebook, and warns about appended cells that have disappeared
   * from it. Call before running cells whose results go into the notebook.
   */
  async catchUp(): Promise<void> {
    const name = this.#name!;
    if (!hasExecJournal(this.#kernel)) return this.#giveUpOnEarlierKernels(name);
    await this.update();
    await withExecJournal(this.#kernel, async (journal) => {
      if (journal.appended.length === 0) return;
      const notebook = await this.open(name).read();
      // Without cell ids, an edited cell cannot be told from a deleted cell.
      if (!notebook.hasCellIds) return;
      const gone = journal.appended.filter(
        (entry) => entry.outside === undefined && findAppendedCellIndex(notebook, entry) < 0,
      );
      if (gone.length === 0) return;
      journal.appended = journal.appended.filter((entry) => !gone.includes(entry));
      this.#note(
        `${name} has lost ${pluralize(gone.length, 'appended cell')}, which somebody has deleted or overwritten. The variables still have the effects of:\n${gone.map(({ code }) => code).join('\n\n')}`,
      );
    });
  }

  /**
   * Drops the pending cells, and tells the user that their results will never be written. Call when
   * the kernel is shut down.
   */
  async giveUp(): Promise<void> {
    if (!hasExecJournal(this.#kernel)) return;
    await withExecJournal(this.#kernel, ({ notebook, sent }) => {
      for (const { code, place } of sent.splice(0))
        this.#note(
          place === undefined
            ? `this cell is not added to ${notebook}, because its kernel was shut down before the result was written:\n${code}`
            : `the output of cell ${place.at + 1} is not written to ${notebook}, because its kernel was shut down.`,
        );
    });
  }

  /**
   * Drops the pending cells of the notebook's earlier kernels that were shut down by other means,
   * such as JupyterLab or the idle timeout.
   */
  async #giveUpOnEarlierKernels(name: string): Promise<void> {
    const earlier = kernelsWithUnwrittenResults(absoluteNotebookName(name));
    const { kernels = [] } = earlier.length > 0 ? await this.#client.status() : {};
    for (const kernel of earlier)
      if (!kernels.some(({ id }) => id === kernel))
        await new NotebookWriter(this.#client, kernel, name, this.#note).giveUp();
  }

  /**
   * Writes the results of finished cells to the notebook, and applies undos to its appended cells.
   * `own` is the cell that this command has run.
   */
  async update(own?: OwnCell): Promise<void> {
    if (!hasExecJournal(this.#kernel)) return;
    await withExecJournal(this.#kernel, async (journal) => {
      if (this.#name !== undefined) journal.notebook = absoluteNotebookName(this.#name);
      const file = this.open(this.#name ?? journal.notebook);
      const { restarts = journal.restarts } = own?.guest ?? {};
      const before = journal.restarts ?? restarts;
      if (restarts !== before) Object.assign(journal, { undos: [], displays: [] });
      journal.restarts = restarts;
      for (const entry of journal.appended) entry.restarts ??= before;
      // Stop tracking cells from before a kernel restart, so that an undo never removes them.
      const isRecent = (entry: AppendedCellEntry): boolean => entry.restarts === restarts;
      journal.appended = journal.appended.filter(isRecent);
      const isTracking = journal.sent.length + journal.appended.length > 0;
      const records = isTracking ? await this.#client.cells(this.#kernel) : [];
      const ended = await this.#takeResults(journal, file, records, own, before);
      const undos = recordUndosInJournal(journal, records);
      for (const { count, to, without } of undos)
        if (to === count && !journal.appended.some((entry) => entry.count === without))
          this.#note(
            `no cell of ${file.name} does what the %restore in [${count}] did. Check that a rerun of the file gives these variables the values that you want.`,
          );
      await this.#write(journal, file, ended, undos.length > 0);
      journal.appended = journal.appended.filter(isRecent);
      if (this.#trustAdvice === undefined || journal.hasAdvisedTrust) return;
      journal.hasAdvisedTrust = true;
      this.#note(this.#trustAdvice);
    });
  }

  /** Adds and removes cells in a fork's copy of the notebook, so that it matches the forked state. */
  async adjustFork(copy: string, lastCell: number): Promise<void> {
    const records = await this.#client.cells(this.#kernel);
    const outputsOf = (id: string) => this.#outputsOf(id);
    const unsaved = await addUnsavedCells(this.open(copy), records, lastCell, outputsOf);
    if (unsaved.length > 0)
      this.#note(
        `the copy also has these cells as they ran, which the notebook's file lacks so far: ${countsText(unsaved)}.`,
      );
    if (hasExecJournal(this.#kernel))
      await withExecJournal(this.#kernel, async (journal) => {
        await this.#fetchLackingOutputs(journal, lastCell);
        if (journal.appended.length > 0)
          await this.open(copy).change((notebook) =>
            syncAppendedCells(notebook, journal, lastCell),
          );
      });
    const beyond = await cellsBeyondState(this.open(copy), records, lastCell);
    if (beyond.length > 0)
      this.#note(
        `the copy keeps ${countsText(beyond)}, whose changes its variables do not have. Run All would run them.`,
      );
  }

  /**
   * Returns the sent cells that have ended and belong in the notebook. Those of `--append` move to
   * the journal's appended cells.
   */
  async #takeResults(
    journal: ExecJournal,
    file: NotebookFile,
    records: readonly CellRecord[],
    own: OwnCell | undefined,
    restartsOfOthers: number | undefined,
  ): Promise<Ended[]> {
    this.#counts = countsByCellId(records);
    const ended: Ended[] = [];
    for (const sent of [...journal.sent]) {
      const { id, code, place } = sent;
      const isOwn = id === own?.id || this.#held.has(id);
      const record = records.find(({ msgId }) => msgId === id);
      if (record ? isCellUnfinished(record) : !isOwn && Date.now() - sent.sentAt < MAX_ARRIVAL_MS)
        continue;
      const outputs = record && (this.#held.get(id) ?? (await this.#outputsOf(id)));
      const what = isOwn ? 'the cell' : `the earlier cell ${id}`;
      if (record === undefined || outputs === undefined)
        this.#note(`${what} is not written to ${file.name}: the server has no record of it.`);
      else if (place !== undefined) {
        // The cell stays in the journal until its outputs are written.
        ended.push({ ...sent, count: record.count, outputs });
        continue;
      } else {
        const { count } = record;
        const verdict = await verdictOn(code, record, outputs);
        if (verdict !== 'ok') this.#note(`${what} ${VERDICTS[verdict](file.name, isOwn)}`);
        if (verdict === 'ok' || verdict === 'failed') {
          const restarts = isOwn ? journal.restarts : restartsOfOthers;
          const outside = newCodeCell(id, code, count, outputsForCell(outputs));
          if (verdict === 'failed') outside.metadata = { tags: ['raises-exception'] };
          journal.appended.push({ id, code, count, restarts, outside });
          ended.push({ ...sent, count, outputs });
        }
      }
      journal.sent = journal.sent.filter((each) => each !== sent);
    }
    return ended;
  }

  /** Makes all changes to the notebook in one write. */
  async #write(journal: ExecJournal, file: NotebookFile, ended: readonly Ended[], isUndo: boolean) {
    if (
      ended.length === 0 &&
      !journal.appended.some((each) => isAppendedCellOutOfSync(journal, each, Infinity))
    )
      return;
    await this.#fetchLackingOutputs(journal, Infinity);
    const { notebook, arranged, displays, changed } = await file.change((notebook) => {
      const changed = ended.filter((cell) => cell.place && !setOutputs(notebook, cell));
      const arranged = syncAppendedCells(notebook, journal, Infinity, this.#counts);
      const displays = ended.reduce(
        (known, cell) => updateDisplays(notebook, known, cell),
        journal.displays ?? [],
      );
      return { notebook, arranged, displays, changed };
    });
    const { appended, added, removed, edited } = arranged;
    Object.assign(journal, { appended, displays });
    journal.sent = journal.sent.filter(({ id }) => !ended.some((each) => each.id === id));
    for (const { id } of ended) this.#held.delete(id);
    for (const { place } of changed)
      this.#note(
        `cell ${place!.at + 1} of ${file.name} has changed since it was sent, so its output is not written.`,
      );
    if (removed > 0)
      this.#note(`removed ${pluralize(removed, 'appended cell')} from ${file.name}.`);
    if (added.length > 0 && isUndo)
      this.#note(`put ${pluralize(added.length, 'cell')} back into ${file.name}.`);
    if (edited > 0)
      this.#note(
        `${file.name} keeps ${pluralize(edited, 'undone cell')} that somebody has edited.`,
      );
    for (const entry of added)
      if (ended.some(({ id }) => id === entry.id)) await this.#noteUnmade(file, notebook, entry);
  }

  async #fetchLackingOutputs(journal: ExecJournal, now: number): Promise<void> {
    for (const entry of journal.appended) {
      if (!entry.lacksOutputs || !isAppendedCellOutOfSync(journal, entry, now)) continue;
      const outputs = await this.#outputsOf(entry.id);
      if (outputs) entry.outside = { ...entry.outside!, outputs: outputsForCell(outputs) };
      else this.#note(`the large output of cell [${entry.count}] is no longer kept.`);
    }
  }

  /** Tells the user which variables of an appended cell a rerun of the notebook would lack. */
  async #noteUnmade(
    { name }: NotebookFile,
    notebook: NotebookJsonEditor,
    entry: AppendedCellEntry,
  ) {
    const { language = 'python' } = Object(notebook.metadata['kernelspec']);
    if (language !== 'python' || hasTag(entry.outside!, 'raises-exception')) return;
    const earlier = notebook.cells
      .slice(0, findAppendedCellIndex(notebook, entry))
      .filter((cell) => cell.cell_type === 'code' && !hasTag(cell, 'skip-execution'));
    const { undefinedNames } = await import('./find-undefined-names.ts');
    const names = undefinedNames(entry.code, earlier.map(cellSourceText));
    if (names.length > 0)
      this.#note(
        `no earlier cell of ${name} makes ${names.join(', ')}, so the saved file will not rerun. If somebody has the notebook open, her next save may add that cell. Otherwise run %undo, and append the missing code first.`,
      );
  }
}

function countsText(counts: readonly number[]): string {
  return counts.map((count) => `[${count}]`).join(', ');
}

/** What the user is told about an appended cell that did not simply succeed. */
const VERDICTS = {
  failed: (name: string, isOwn: boolean) =>
    `has failed, and may have changed variables before that. So it is added to ${name}, with its error.${isOwn ? ' Run %undo before you send a correction: that takes back the changes, and removes the cell.' : ''}`,
  'not-run': (name: string) => `has not run, so it is not added to ${name}.`,
  stopped: (name: string, isOwn: boolean) =>
    `was stopped, so it is not added to ${name}.${isOwn ? ` ${UNDO_HINT}` : ''}`,
  exited: (name: string, isOwn: boolean) =>
    `is not added to ${name}, where exit() would end the kernel.${isOwn ? ` ${UNDO_HINT}` : ''}`,
};

async function verdictOn(
  code: string,
  { state, count, hasExited, ownError }: CellRecord,
  outputs: readonly OutputWithDisplayId[],
): Promise<'ok' | keyof typeof VERDICTS> {
  const error = outputs.findLast((each) => each.output_type === 'error')?.ename;
  if (count === 0 || ownError === 'state-changed') return 'not-run';
  if (hasExited) return 'exited';
  if (state === 'ok' && error === undefined) return 'ok';
  if (ownError === 'server-stopped') return 'stopped';
  if (state === 'aborted' || error === undefined || UNREPEATABLE.includes(error)) return 'stopped';
  if (!SYNTAX_ERRORS.includes(error)) return 'failed';
  // A syntax error in an imported file comes after the cell's first lines have run.
  return (await import('./find-undefined-names.ts')).hasSyntaxError(code) ? 'not-run' : 'failed';
}

/**
 * Writes the outputs of a cell of `--cells`. Returns false if the cell was edited or deleted.
 * Without cell ids, the nearest cell with the same code is chosen.
 */
function setOutputs(notebook: NotebookJsonEditor, { code, place, count, outputs }: Ended): boolean {
  const { cells } = notebook;
  const distance = (at: number): number => Math.abs(at - place!.at);
  const hasId = place!.id !== undefined && cells.some(({ id }) => id !== undefined);
  const same = [...cells.entries()].flatMap(([at, cell]) =>
    cell.cell_type === 'code' && cellSourceText(cell) === code && (!hasId || cell.id === place!.id)
      ? at
      : [],
  );
  const [at] = same.sort((a, b) => distance(a) - distance(b));
  if (at !== undefined && count > 0) notebook.setOutputs(at, count, outputsForCell(outputs));
  return at !== undefined;
}
