import {
  CELL_OUTPUTS_MSG_TYPE,
  type CellOutputs,
  type NotebookStatus,
} from '../../live/protocol/api/notebook-status.ts';
import type { CodeCell, Kernel, LabKernelMessage } from './jupyterlab-types.ts';

/**
 * Shows the outputs of an execute request that was sent before the page was reloaded. This object
 * poses as the request's kernel future in the cell's output area, so JupyterLab renders displays,
 * updates and input prompts as usual.
 */
export class ReattachedCell {
  // JupyterLab's output area assigns these two handlers when this object becomes its `future`.
  onIOPub: (message: object) => void = () => undefined;
  onStdin: (message: object) => void = () => undefined;
  readonly done: Promise<void>;
  /** true once the request has ended, or the user has run the cell again */
  isDisposed = false;
  readonly cellId: string;
  readonly #kernel: Kernel;
  readonly #cell: CodeCell;
  readonly #msgId: string;
  /**
   * The value of the cell's `outputArea.future` when this object was created. A different value
   * later means that the user has run the cell again.
   */
  readonly #former: unknown;
  #resolve: () => void = () => undefined;
  #count: number | null = null;
  #prompted = '';
  #isCutOff = false;

  constructor(kernel: Kernel, cell: CodeCell, msgId: string) {
    this.#kernel = kernel;
    this.#cell = cell;
    this.cellId = cell.model.id;
    this.#msgId = msgId;
    this.#former = cell.outputArea.future;
    this.done = new Promise((resolve) => (this.#resolve = resolve));
    kernel.iopubMessage.connect(this.#receive);
  }

  /**
   * Whether the gateway's snapshot of the cell's outputs has arrived and is shown. iopub messages
   * before the snapshot are ignored, because the snapshot includes them.
   */
  get isAttached(): boolean {
    return !this.#cell.isDisposed && this.#cell.outputArea.future === this;
  }

  /**
   * Whether the cell's widget was destroyed while its code still ran, so that it shows no more
   * output. JupyterLab replaces the widget when the user moves a cell.
   */
  get isCutOff(): boolean {
    return this.isDisposed ? this.#isCutOff : this.#cell.isDisposed;
  }

  readonly #receive = (_: unknown, message: LabKernelMessage): void => {
    const { header, parent_header: parent, content } = message;
    const type = header.msg_type;
    if (this.#cell.isDisposed) this.dispose();
    else if (!this.isAttached) {
      if (type === CELL_OUTPUTS_MSG_TYPE && content['msgId'] === this.#msgId)
        this.#attach(content as unknown as CellOutputs);
    } else if (parent.msg_id === this.#msgId) {
      this.onIOPub(message);
      if (type === 'execute_input') this.#count = content['execution_count'] as number;
      if (content['execution_state'] === 'idle') this.end();
    }
  };

  #attach({ isOver, count, messages, lacksStart }: CellOutputs): void {
    const { model, outputArea } = this.#cell;
    if (outputArea.future !== this.#former) {
      this.dispose();
      return;
    }
    // A cell that was saved while it ran has no count. Only the file still has its outputs.
    if (lacksStart && model.executionCount === null) {
      for (const { type, content } of messages)
        if (type === 'error' || type === 'stream')
          model.outputs.add({ output_type: type, ...content });
      model.executionCount = count;
      this.dispose();
      return;
    }
    outputArea.future = this;
    // Trust the cell only after setting `future`, which clears the outputs loaded from the notebook
    // file. Those outputs must not become trusted.
    model.trusted = true;
    model.executionCount = null;
    this.#showState('running');
    this.#count = count;
    for (const { type, content } of messages) this.onIOPub({ header: { msg_type: type }, content });
    if (isOver) this.end();
  }

  #showState(state: 'running' | 'idle'): void {
    const { model } = this.#cell;
    // JupyterLab has `executionState` from version 4.3 on.
    if (model.executionState !== undefined) model.executionState = state;
    else this.#cell.setPrompt(state === 'running' ? '*' : `${model.executionCount ?? ''}`);
  }

  /** Whether `input` is a prompt of this cell that can be shown, and has not been. */
  lacksPrompt(input: NotebookStatus['input']): boolean {
    if (input?.msgId !== this.#msgId || !this.isAttached || this.isDisposed) return false;
    return JSON.stringify(input.header) !== this.#prompted;
  }

  /** Shows a pending `input()` prompt whose input_request was sent before the page was reloaded. */
  prompt(input: NotebookStatus['input']): void {
    if (!this.lacksPrompt(input)) return;
    this.#prompted = JSON.stringify(input!.header);
    this.onStdin({ ...input, channel: 'stdin' });
  }

  sendInputReply(content: object, parent: object): void {
    this.#kernel.sendInputReply(content, parent);
  }

  /** Stops following the cell, and replaces its busy prompt `[*]` by the execution count. */
  end(): void {
    if (this.isAttached && !this.isDisposed) {
      this.#cell.model.executionCount = this.#count;
      this.#showState('idle');
    }
    this.dispose();
  }

  dispose(): void {
    this.#isCutOff = this.isCutOff;
    this.isDisposed = true;
    this.#kernel.iopubMessage.disconnect(this.#receive);
    this.#resolve();
  }
}
