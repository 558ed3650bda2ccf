import type { ContentsCell, ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import type { Signal } from '../../jupyterlab-types.ts';

/** The parts of JupyterLab's document model and contents service that merging uses. */

export interface CellModel {
  readonly id: string;
  trusted: boolean;
  readonly executionState?: 'running' | 'idle';
  readonly sharedModel: {
    execution_count: number | null;
    getSource(): string;
    updateSource(start: number, end: number, text: string): void;
    setOutputs(outputs: unknown[]): void;
    setMetadata(metadata: object): void;
    setAttachments(attachments: unknown): void;
  };
}

export interface NotebookModel {
  dirty: boolean;
  readonly contentChanged: Signal;
  readonly cells: Iterable<CellModel>;
  readonly sharedModel: {
    /** One signal for each transaction. `cellsChange` is set if cells have come or gone. */
    readonly changed: Signal<{ cellsChange?: unknown }>;
    undo(): void;
    redo(): void;
    clearUndoHistory(): void;
    transact(change: () => void, isUndoable: boolean): void;
    insertCell(at: number, cell: ContentsCell): void;
    deleteCell(at: number): void;
    setMetadata(metadata: object): void;
  };
  toJSON(): ContentsNotebook;
  fromJSON(notebook: ContentsNotebook): void;
}

/** An open file. All views of one notebook share it. */
export interface DocumentContext {
  readonly path: string;
  readonly model: NotebookModel;
  readonly contentsModel: { hash?: string; last_modified?: string } | null;
  readonly pathChanged: Signal;
  readonly disposed: Signal;
}

export interface FileModel {
  content: ContentsNotebook;
  hash?: string | undefined;
  last_modified: string;
  size: number;
}

export interface LabContentsService {
  get(path: string, options?: Record<string, unknown>): Promise<FileModel>;
  save(path: string, options?: Record<string, unknown>): Promise<FileModel>;
}
