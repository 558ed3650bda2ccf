/** The few parts of JupyterLab 4 and Lumino 2 that the extension uses. The page provides them. */

export interface Signal {
  connect(slot: () => void): void;
  disconnect(slot: () => void): void;
}

export interface Widget {
  readonly node: HTMLElement;
  readonly isVisible: boolean;
  readonly isDisposed: boolean;
  readonly disposed: Signal;
  addClass(name: string): void;
  setHidden(isHidden: boolean): void;
  dispose(): void;
}

export interface Kernel {
  readonly clientId: string;
  readonly connectionStatus: string;
  readonly info: Promise<{ supported_features?: string[] }>;
  sendControlMessage(message: object, expectReply: boolean): KernelFuture;
}

export interface KernelFuture {
  onReply: (reply: { content: unknown }) => void;
  dispose(): void;
}

export interface NotebookPanel extends Widget {
  readonly toolbar: {
    insertAfter(other: string, name: string, widget: Widget): boolean;
    addItem(name: string, widget: Widget): boolean;
  };
  readonly sessionContext: {
    readonly session: { readonly kernel: Kernel | null } | null;
    readonly kernelChanged: Signal;
    readonly statusChanged: Signal;
  };
}

export interface Application {
  readonly docRegistry: {
    addWidgetExtension(name: string, added: { createNew(panel: NotebookPanel): Widget }): void;
  };
}

export interface Command {
  label: string;
  caption?: string;
  className?: string;
  execute: () => unknown;
  isEnabled?: () => boolean;
  isToggled?: () => boolean;
}

export interface Commands {
  addCommand(id: string, command: Command): void;
}

export interface Menu extends Widget {
  readonly aboutToClose: Signal;
  addItem(item: { command: string } | { type: 'separator' }): void;
  open(x: number, y: number): void;
}

/** The combined exports of the packages listed in `extension.ts`. */
export interface Lab {
  Widget: new () => Widget;
  MenuSvg: new (options: { commands: Commands }) => Menu;
  CommandRegistry: new () => Commands;
  Dialog: { cancelButton(): object; warnButton(options: { label: string }): object };
  showDialog(options: {
    title: string;
    body: string;
    buttons: object[];
  }): Promise<{ button: { accept: boolean } }>;
  showErrorMessage(title: string, message: string): Promise<void>;
}
