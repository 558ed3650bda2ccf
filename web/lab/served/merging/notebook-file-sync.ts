import pLimit from 'p-limit';
import {
  fingerprintNotebook,
  type NotebookFingerprints,
} from '../../../../live/protocol/notebook/fingerprints.ts';
import { type MergedNotebook, mergeNotebooks } from '../../../../live/protocol/notebook/merge.ts';
import {
  type ContentsNotebook,
  fillMissingCellFields,
  notebookSchemaError,
} from '../../../../live/protocol/notebook/model.ts';
import type { DocumentContext, FileModel, LabContentsService } from './document-types.ts';

/** How often a save is merged anew, because somebody else has saved meanwhile. */
const MAX_SAVES = 20;
/** `merge=0` tells the gateway that this page merges by itself. */
const WHOLE = { type: 'notebook', content: true, hash: true, merge: 0 };

/** A page has the memory to keep whole texts, and only secure pages can hash. */
const digest = (text: string): string => text;

function newId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(8));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

function statusOf(error: unknown): number | undefined {
  return (error as { response?: Response }).response?.status;
}

export interface FileSyncCallbacks {
  /** `mine` is the page's present content. */
  showMerge(mine: ContentsNotebook, merged: MergedNotebook): void;
  /** Gets the ids of the cells that the save removes from the file. */
  beforeSave(deletedIds: string[]): void;
}

/** Keeps one open notebook in step with its file. */
export class NotebookFileSync {
  readonly context: DocumentContext;
  readonly #contents: LabContentsService;
  readonly #page: FileSyncCallbacks;
  readonly #queue = pLimit(1);
  /** the version of the file whose changes the page has; undefined until the page has loaded it */
  #base: { outline: NotebookFingerprints; hash: string | undefined } | undefined;
  /** whether JupyterLab has asked the user what to do with a file that cannot be merged */
  #mayOverwrite = false;

  /** `contents` is JupyterLab's own service, without merging. */
  constructor(context: DocumentContext, contents: LabContentsService, page: FileSyncCallbacks) {
    this.context = context;
    this.#contents = contents;
    this.#page = page;
  }

  /** Reads the file after any merge or save that is under way. */
  read(options: object): Promise<FileModel> {
    return this.#queue(() => this.#contents.get(this.context.path, { ...options, ...WHOLE }));
  }

  /** Call when the page has all changes of this version. */
  setBase({ content, hash }: Pick<FileModel, 'content' | 'hash'>): void {
    fillMissingCellFields(content.cells);
    this.#base = { outline: fingerprintNotebook(content, digest), hash };
  }

  /** Merges the file's changes into the page, if it has any. */
  mergeChanges(): Promise<void> {
    return this.#queue(async () => {
      if (this.#base !== undefined) await this.#check();
    });
  }

  /**
   * Answers JupyterLab's check before a save. After a merge, the answer has the hash and time that
   * JupyterLab expects, so that it shows no "File Changed" dialog. It has no hash after a rename.
   */
  checkBeforeSave(): Promise<FileModel> {
    return this.#queue(async () => {
      const { file, isMerged } = await this.#check();
      this.#mayOverwrite = !isMerged;
      const { hash, last_modified = file.last_modified } = this.context.contentsModel ?? {};
      return isMerged ? { ...file, hash, last_modified } : file;
    });
  }

  /** Saves the page's content, together with any changes that reach the file first. */
  save(options: object): Promise<FileModel> {
    return this.#queue(async () => {
      for (let round = 1; ; round++) {
        const { model } = this.context;
        const content = model.toJSON();
        let hasChanged = false;
        const onChange = (): void => {
          hasChanged = true;
        };
        model.contentChanged.connect(onChange);
        const present = new Set(content.cells.map(({ id }) => id));
        const read = this.#base?.outline.cells.flatMap(({ id }) => id ?? []) ?? [];
        this.#page.beforeSave(read.filter((id) => !present.has(id)));
        const replaces = this.#mayOverwrite ? undefined : this.#base?.hash;
        try {
          const saved = await this.#contents.save(this.context.path, {
            ...options,
            content,
            replaces,
          });
          this.setBase({ content, hash: saved.hash ?? '' });
          this.#mayOverwrite = false;
          // From 4.7 on, JupyterLab takes a merge during its save for a change that is not saved.
          if (!hasChanged) model.dirty = false;
          return saved;
        } catch (error) {
          if (statusOf(error) !== 412 || round === MAX_SAVES || !(await this.#merge())) throw error;
        } finally {
          model.contentChanged.disconnect(onChange);
        }
      }
    });
  }

  async #check(): Promise<{ file: FileModel; isMerged: boolean }> {
    const file = await this.#contents.get(this.context.path, { content: false, hash: true });
    return { file, isMerged: file.hash === this.#base?.hash || (await this.#merge()) };
  }

  /** Returns false if the file is damaged or too large. */
  async #merge(): Promise<boolean> {
    const file = await this.#contents.get(this.context.path, WHOLE).catch((error: unknown) => {
      if (statusOf(error) !== 400 && statusOf(error) !== 413) throw error;
    });
    if (!file || this.#base === undefined) return false;
    const theirs = file.content;
    fillMissingCellFields(theirs.cells);
    if (notebookSchemaError(theirs) !== '') return false;
    const mine = this.context.model.toJSON();
    const base = this.#base.outline;
    this.#page.showMerge(mine, mergeNotebooks({ base, mine, theirs, digest, newId }));
    this.setBase(file);
    return true;
  }
}
