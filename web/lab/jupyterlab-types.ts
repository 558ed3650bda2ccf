/**
 * This file declares the types of the few JupyterLab 4 and Lumino 2 APIs that the extension uses.
 * JupyterLab provides their implementations at run time.
 */

export interface Signal<Value = unknown> {
  connect(slot: (sender: unknown, value: Value) => void): void;
  disconnect(slot: (sender: unknown, value: Value) => void): void;
}

export interface LabKernelMessage {
  readonly header: { readonly msg_type: string };
  readonly parent_header: { readonly msg_id?: string };
  readonly metadata?: Record<string, unknown>;
  readonly content: Record<string, unknown>;
}

export interface Widget {
  id: string;
  readonly title: { label: string; caption: string };
  readonly node: HTMLElement;
  readonly isVisible: boolean;
  readonly isHidden: boolean;
  readonly isDisposed: boolean;
  readonly disposed: Signal;
  addClass(name: string): void;
  setHidden(isHidden: boolean): void;
  dispose(): void;
}

/** JupyterLab's WebSocket to a kernel or a terminal. */
export interface LabSocketConnection {
  readonly isDisposed: boolean;
  /** private to JupyterLab, whose `connecting` also covers the wait between two attempts */
  readonly _ws?: WebSocket | null;
  readonly connectionStatus: string;
  reconnect(): Promise<void>;
}

export interface TerminalMessage {
  readonly type: string;
}

export interface LabTerminalConnection extends LabSocketConnection {
  readonly connectionStatusChanged: Signal<string>;
  send(message: TerminalMessage): void;
}

export interface Kernel extends LabSocketConnection {
  readonly id: string;
  readonly clientId: string;
  readonly status: string;
  readonly info: Promise<{ supported_features?: string[] }>;
  readonly iopubMessage: Signal<LabKernelMessage>;
  readonly statusChanged: Signal<string>;
  readonly connectionStatusChanged: Signal<string>;
  requestExecute(
    content: object,
    disposeOnDone: boolean,
    metadata: object,
  ): {
    onIOPub: (message: LabKernelMessage) => void;
    readonly done: Promise<{
      content: { status: string; evalue?: string; nbos_needs_force?: string };
    }>;
  };
  sendInputReply(content: object, parent: object): void;
  sendControlMessage(message: object, expectReply: boolean): KernelFuture;
}

export interface KernelFuture {
  onReply: (reply: { content: unknown }) => void;
  dispose(): void;
}

export interface CodeCell extends Widget {
  readonly model: {
    readonly id: string;
    readonly type: string;
    readonly sharedModel: { getSource(): string; setSource(code: string): void };
    readonly outputs: { add(output: object): number };
    executionCount: number | null;
    executionState?: 'running' | 'idle';
    trusted: boolean;
  };
  /**
   * The cell's output widget. Its `future` is the kernel request whose outputs it shows. Assigning
   * a new request clears the outputs and disposes of the previous request.
   */
  readonly outputArea: { future: unknown };
  setPrompt(text: string): void;
}

/** JupyterLab's widget for one open notebook, with its file, cells, toolbar and kernel session. */
export interface NotebookPanel extends Widget {
  readonly context: {
    readonly ready: Promise<void>;
    readonly saveState: Signal<string>;
    readonly path: string;
    readonly model: {
      readonly dirty: boolean;
      readonly defaultKernelName: string;
      readonly metadataChanged: Signal<unknown>;
      getMetadata(key: string): unknown;
    };
    save(): Promise<void>;
  };
  readonly content: {
    readonly activeCell: CodeCell;
    activeCellIndex: number;
    mode: 'command' | 'edit';
    readonly widgets: readonly CodeCell[];
    readonly model: { readonly sharedModel: { insertCell(at: number, cell: object): void } };
  };
  readonly toolbar: {
    insertAfter(other: string, name: string, widget: Widget): boolean;
    addItem(name: string, widget: Widget): boolean;
  };
  readonly sessionContext: {
    readonly name: string;
    readonly isDisposed: boolean;
    /** false also while a kernel is being started */
    readonly hasNoKernel: boolean;
    /** `initializing` until the notebook has a kernel, or its start has failed */
    readonly kernelDisplayStatus: string;
    readonly session: { readonly kernel: Kernel | null } | null;
    kernelPreference: { name?: string; language?: string; autoStartDefault?: boolean };
    readonly kernelPreferenceChanged: Signal;
    /** Resolves with whether the user must choose a kernel. Later calls get the first's answer. */
    initialize(): Promise<boolean>;
    changeKernel(wanted: { name: string }): Promise<void>;
    readonly kernelChanged: Signal;
    readonly statusChanged: Signal;
  };
}

/** A notebook, console, terminal or other widget in JupyterLab's main area. */
interface OpenWidget extends Partial<Pick<NotebookPanel, 'context' | 'sessionContext'>> {
  /** Only a terminal's content has a session. */
  readonly content?: { readonly session?: LabTerminalConnection };
}

/** What a notebook passes to its cell executor. */
export interface CellExecutorOptions {
  readonly cell: CodeCell;
  readonly sessionContext?: NotebookPanel['sessionContext'];
}

/** The JupyterLab application object, which the extension receives when it is activated. */
export interface Application {
  readonly restored: Promise<void>;
  readonly commands: Commands;
  readonly shell: {
    readonly currentWidget: NotebookPanel | null;
    widgets(area: 'main'): Iterable<OpenWidget>;
    add(widget: Widget, area: 'right' | 'top', options?: { rank: number }): void;
    activateById(id: string): void;
  };
  /** The innermost node under the last right-click for which `test` holds. */
  contextMenuHitTest(test: (node: HTMLElement) => boolean): HTMLElement | undefined;
  readonly contextMenu: {
    addItem(item: { command: string; selector: string; rank: number }): void;
  };
  readonly serviceManager: {
    readonly kernelspecs: {
      readonly specs: { kernelspecs: Record<string, object> } | null;
      refreshSpecs(): Promise<void>;
    };
    readonly contents: {
      get(path: string): Promise<{ content: { metadata: { kernelspec?: { name: string } } } }>;
      copy(path: string, directory: string): Promise<{ name: string; path: string }>;
      delete(path: string): Promise<void>;
    };
  };
  readonly docRegistry: {
    addWidgetExtension(
      name: string,
      added: { createNew(panel: NotebookPanel): Widget | undefined },
    ): void;
  };
}

export interface FileBrowser {
  readonly model: {
    readonly path: string;
    readonly restored: Promise<void>;
    refresh(): Promise<void>;
    cd(path: string): Promise<void>;
  };
  selectedItems(): Iterable<{ path: string }>;
}

/** Chooses how each output is drawn. */
interface Renderers {
  preferredMimeType(bundle: object, safe?: string): string | undefined;
  getFactory(type: string): { createRenderer: unknown } | undefined;
  addFactory(factory: object, rank: number): void;
}

export interface Launcher {
  add(item: { command: string; category: string; rank: number }): void;
}

export interface Command {
  label: string;
  caption?: string;
  className?: string;
  execute: () => unknown;
  isEnabled?: () => boolean;
  isVisible?: () => boolean;
  isToggled?: () => boolean;
}

export interface Commands {
  readonly commandExecuted: Signal;
  addCommand(id: string, command: Command): void;
  execute(id: string, args: object): Promise<unknown>;
}

export interface Menu extends Widget {
  readonly aboutToClose: Signal;
  addItem(item: { command: string } | { type: 'separator' }): void;
  open(x: number, y: number): void;
  close(): void;
}

/** The classes and functions that the extension loads from JupyterLab's and Lumino's packages. */
export interface LabModules {
  Widget: new () => Widget;
  MenuSvg: new (options: { commands: Commands }) => Menu;
  CommandRegistry: new () => Commands;
  Dialog: {
    flush(): void;
    cancelButton(): object;
    okButton(options: { label: string }): object;
    warnButton(options: { label: string }): object;
  };
  showDialog(options: {
    title: string;
    body: string | Widget;
    buttons: object[];
    defaultButton?: number;
  }): Promise<{ button: { accept: boolean } }>;
  InputDialog: {
    getText(options: object): Promise<{ value: string | null }>;
    getItem(options: object): Promise<{ value: string | null }>;
  };
  Notification: {
    emit(text: string, type: 'in-progress', options: object): string;
    warning(text: string, options: object): string;
    dismiss(id: string): void;
    readonly manager: { has(id: string): boolean };
  };
  PageConfig: { getOption(name: string): string };
  RenderMimeRegistry: { prototype: Renderers };
  IConnectionLost: object;
  IDefaultFileBrowser: object;
  /** absent in Notebook 7 */
  ILauncher?: object;
  IMainMenu: object;
  /** since JupyterLab 4.2, as is `runCell` */
  INotebookCellExecutor?: object;
  runCell(run: CellExecutorOptions): Promise<boolean>;
  terminalIcon: object;
  showErrorMessage(title: string, message: string): Promise<void>;
}

export interface MainMenu {
  readonly fileMenu: { addGroup(items: { command: string }[], rank: number): void };
}
