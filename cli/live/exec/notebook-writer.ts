import { counted } from '../../../core/text.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import type { NotebookOutput } from '../../../live/jupyter/folded-outputs.ts';
import { isWidgetBar, WIDGET_VIEW } from '../../../live/jupyter/widget-bars.ts';
import { isUnfinished } from '../inspect/kept-outputs.ts';
import type { NotebookFile } from '../inspect/notebook-file.ts';
import { asStored, codeCell, type NotebookText, sourceOf } from '../inspect/notebook-text.ts';
import {
  type AppendedEntry,
  hasJournal,
  isInEffect,
  type Journal,
  kernelsWithSentCells,
  type SentEntry,
  withJournal,
} from './cell-journal.ts';
import { fullName, namedNotebook } from './named-notebook.ts';
import type { Outcome } from './sent-cell.ts';

/** A sent cell that the gateway still does not list after this time is considered lost. */
const MAX_ARRIVAL_MS = 60_000;

const UNDO_HINT = 'Its changes to variables stay. To make them match the file, run %undo.';

type OwnCell = Outcome & { id: string };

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

  expect(cell: Omit<SentEntry, 'sentAt'>): Promise<void> {
    return withJournal(this.#kernel, (journal) => {
      journal.notebook = fullName(this.#name!);
      journal.sent.push({ ...cell, sentAt: Date.now() });
    });
  }

  /**
   * Writes pending results to the notebook, and warns about appended cells that have disappeared
   * from it. Call before running cells whose results go into the notebook.
   */
  async catchUp(): Promise<void> {
    const name = this.#name!;
    if (!hasJournal(this.#kernel)) return this.#giveUpOnEarlierKernels(name);
    await this.update();
    await withJournal(this.#kernel, async (journal) => {
      if (journal.appended.length === 0) return;
      const notebook = await namedNotebook(this.#client, name, this.#note).read();
      // Without cell ids, an edited cell cannot be told from a deleted cell.
      if (!notebook.hasCellIds) return;
      const gone = journal.appended.filter(
        (entry) => entry.outside === undefined && indexOfAppended(notebook, entry) < 0,
      );
      if (gone.length === 0) return;
      journal.appended = journal.appended.filter((entry) => !gone.includes(entry));
      this.#note(
        `${name} has lost ${counted(gone.length, 'appended cell')}, perhaps through "Overwrite" in JupyterLab. The variables still have the effects of:\n${gone.map(({ code }) => code).join('\n\n')}`,
      );
    });
  }

  /**
   * Drops the pending cells, and tells the user that their results will never be written. Call when
   * the kernel is shut down.
   */
  async giveUp(): Promise<void> {
    if (!hasJournal(this.#kernel)) return;
    await withJournal(this.#kernel, ({ notebook, sent }) => {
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
    const earlier = kernelsWithSentCells(fullName(name));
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
    if (!hasJournal(this.#kernel)) return;
    await withJournal(this.#kernel, async (journal) => {
      if (this.#name !== undefined) journal.notebook = fullName(this.#name);
      const file = namedNotebook(this.#client, this.#name ?? journal.notebook, this.#note);
      const { restarts = journal.restarts, undoneTo } = own?.guest ?? {};
      const before = journal.restarts ?? restarts;
      if (restarts !== before) journal.undos = [];
      journal.restarts = restarts;
      for (const entry of journal.appended) entry.restarts ??= before;
      if (undoneTo !== undefined) journal.undos.push({ count: own!.count, to: undoneTo });
      // Stop tracking cells from before a kernel restart, so that an undo never removes them.
      const isRecent = (entry: AppendedEntry): boolean => entry.restarts === restarts;
      journal.appended = journal.appended.filter(isRecent);
      await this.#takeResults(journal, file, own, before);
      await this.#followUndos(journal, file, undoneTo !== undefined);
      journal.appended = journal.appended.filter(isRecent);
    });
  }

  /** Adds and removes appended cells in a fork's copy of the notebook to match the forked state. */
  async adjustFork(copy: string, lastCell: number): Promise<void> {
    if (!hasJournal(this.#kernel)) return;
    await withJournal(this.#kernel, async (journal) => {
      const file = namedNotebook(this.#client, copy, this.#note);
      if (journal.appended.length > 0)
        await file.change((notebook) => arrange(notebook, journal, lastCell));
    });
  }

  async #takeResults(
    journal: Journal,
    file: NotebookFile,
    own: OwnCell | undefined,
    restartsOfOthers: number | undefined,
  ): Promise<void> {
    const records = journal.sent.length > 0 ? await this.#client.cells(this.#kernel) : [];
    for (const sent of [...journal.sent]) {
      const { id, code, place } = sent;
      const isOwn = id === own?.id;
      const record = records.find(({ msgId }) => msgId === id);
      if (record ? isUnfinished(record) : !isOwn && Date.now() - sent.sentAt < MAX_ARRIVAL_MS)
        continue;
      const kept = record ? await this.#client.outputs(this.#kernel, id, { forFile: true }) : [];
      const outputs = (kept as readonly NotebookOutput[]).map(withBarAsText);
      const isOk = record?.state === 'ok' && !outputs.some((each) => each.output_type === 'error');
      const what = isOwn ? 'the cell' : `the earlier cell ${id}`;
      if (record === undefined)
        this.#note(`${what} is not written to ${file.name}: the server has no record of it.`);
      else if (place !== undefined) {
        const write = (notebook: NotebookText): boolean => {
          const at = indexOfSent(notebook, sent);
          if (at >= 0 && record.count > 0)
            notebook.setOutputs(at, record.count, outputs.map(asStored));
          return at >= 0;
        };
        if (!(await file.change(write)))
          this.#note(
            `cell ${place.at + 1} of ${file.name} has changed since it was sent, so its output is not written.`,
          );
      } else if (!isOk) this.#note(`${what} has failed, so it is not added to ${file.name}.`);
      else if (record.hasExited)
        this.#note(
          `${what} is not added to ${file.name}, where exit() would end the kernel.${isOwn ? ` ${UNDO_HINT}` : ''}`,
        );
      else {
        const { count } = record;
        const restarts = isOwn ? journal.restarts : restartsOfOthers;
        const outside = codeCell(id, code, count, outputs);
        journal.appended.push({ id, code, count, restarts, outside });
      }
      journal.sent = journal.sent.filter((each) => each !== sent);
    }
  }

  async #followUndos(journal: Journal, file: NotebookFile, isUndo: boolean): Promise<void> {
    const isMisplaced = (entry: AppendedEntry): boolean =>
      belongs(journal, entry, Infinity) === (entry.outside !== undefined);
    if (!journal.appended.some(isMisplaced)) return;
    const { appended, added, removed, edited } = await file.change((notebook) =>
      arrange(notebook, journal, Infinity),
    );
    journal.appended = appended;
    if (removed > 0) this.#note(`removed ${counted(removed, 'appended cell')} from ${file.name}.`);
    if (added > 0 && isUndo) this.#note(`put ${counted(added, 'cell')} back into ${file.name}.`);
    if (edited > 0)
      this.#note(`${file.name} keeps ${counted(edited, 'undone cell')} that somebody has edited.`);
  }
}

function belongs(journal: Journal, { restarts, count }: AppendedEntry, now: number): boolean {
  return restarts !== journal.restarts || isInEffect(journal, count, now);
}

/**
 * Adds and removes appended cells, so that the notebook has exactly the cells that are in effect
 * after the cell `now`. Returns the journal's new entries. A cell that somebody has edited or
 * deleted is left alone.
 */
function arrange(notebook: NotebookText, journal: Journal, now: number) {
  const result = { appended: [] as AppendedEntry[], added: 0, removed: 0, edited: 0 };
  for (const entry of journal.appended) {
    const { outside } = entry;
    const at = indexOfAppended(notebook, entry);
    if (belongs(journal, entry, now) === (outside === undefined)) result.appended.push(entry);
    else if (outside !== undefined) {
      const later = journal.appended
        .filter(({ count, restarts }) => restarts === entry.restarts && count > entry.count)
        .map((each) => indexOfAppended(notebook, each))
        .filter((index) => index >= 0);
      // JupyterLab may have saved a version that still has the cell.
      if (at < 0) notebook.insert(Math.min(notebook.cells.length, ...later), outside);
      result.appended.push({ ...entry, outside: undefined });
      result.added += Number(at < 0);
    } else if (at >= 0 && sourceOf(notebook.cells[at]!) !== entry.code) result.edited++;
    else if (at >= 0) {
      result.appended.push({ ...entry, outside: notebook.cells[at]! });
      notebook.remove(at);
      result.removed++;
    }
  }
  return result;
}

function indexOfAppended(notebook: NotebookText, { id, code, count }: AppendedEntry): number {
  return notebook.cells.findLastIndex((cell) =>
    notebook.hasCellIds
      ? cell.id === id
      : cell.execution_count === count && sourceOf(cell) === code,
  );
}

/**
 * The current index of a sent cell in the notebook, or -1 if the cell was edited or deleted.
 * Without cell ids, the nearest cell with the same code is chosen.
 */
function indexOfSent({ cells }: NotebookText, { code, place }: SentEntry): number {
  const distance = (at: number): number => Math.abs(at - place!.at);
  const hasId = place!.id !== undefined && cells.some(({ id }) => id !== undefined);
  const same = [...cells.entries()].flatMap(([at, cell]) =>
    cell.cell_type === 'code' && sourceOf(cell) === code && (!hasId || cell.id === place!.id)
      ? at
      : [],
  );
  return same.sort((a, b) => distance(a) - distance(b))[0] ?? -1;
}

/**
 * Keeps only the text of a widget progress bar. The notebook file has no widget state, so Jupyter
 * would show an error in place of the widget.
 */
function withBarAsText(output: NotebookOutput): NotebookOutput {
  if (output.output_type !== 'display_data' || !isWidgetBar(output.data)) return output;
  const { [WIDGET_VIEW]: _view, ...data } = output.data;
  return { ...output, data };
}
