import type { NotebookStatus, RecentCell } from '../../live/protocol/api/notebook-status.ts';
import type { CodeCell, Kernel, LabModules, NotebookPanel } from './jupyterlab-types.ts';
import { sendNotebookRequest } from './notebook-request.ts';
import { ReattachedCell } from './reattached-cell.ts';

const ANSWER_MS = 30_000;
const ASK_AGAIN_MS = 3_000;

/** By notebook model: the ids of running cells that were made anew, and so get no more output. */
const remadeCells = new WeakMap<object, Set<string>>();

export function reattachRemadeCells(model: object, ids: readonly string[]): void {
  remadeCells.set(model, new Set([...(remadeCells.get(model) ?? []), ...ids]));
}

/** Restores the outputs of cells that were started before the notebook was reloaded or reopened. */
export class CellReattacher {
  readonly #lab: LabModules;
  readonly #panel: NotebookPanel;
  readonly #kernel: Kernel;
  /** cells whose outputs are being restored, by msg_id; undefined until the gateway lists them */
  #followed: Map<string, ReattachedCell> | undefined;
  /** The keys of cells that only another connected page has. It may save them, or go away. */
  #elsewhere = new Set<string>();
  #askAgainAt = 0;
  #isClosed = false;
  /** All cells with a sequence number below this have finished, as of the latest kernel status. */
  #finished = 0;
  /** the open prompt, as of the latest kernel status */
  #input: NotebookStatus['input'];
  /**
   * The notebook save that began last includes the outputs of all cells with a sequence number
   * below this. 0 if some outputs had not been restored yet when that save began.
   */
  #saving = 0;

  constructor(lab: LabModules, panel: NotebookPanel, kernel: Kernel) {
    this.#lab = lab;
    this.#panel = panel;
    this.#kernel = kernel;
    panel.context.saveState.connect(this.#saved);
    kernel.statusChanged.connect(this.#statusChanged);
  }

  /** Whether `update` has work to do, even if the kernel's status is the same as before. */
  get needsUpdate(): boolean {
    const cells = [...(this.#followed?.values() ?? [])];
    const isBehind = cells.some((each) => each.isCutOff || each.lacksPrompt(this.#input));
    return isBehind || this.#needsList() || this.#pending().length > 0;
  }

  /**
   * Call with each new kernel status. Requests the cell list and any outputs that are still
   * missing.
   */
  async update({ input, finished = 0 }: NotebookStatus): Promise<void> {
    this.#finished = finished;
    this.#input = input;
    for (const [msgId, each] of this.#followed ?? []) {
      each.prompt(input);
      if (!each.isCutOff) continue;
      each.dispose();
      this.#followed!.delete(msgId);
      reattachRemadeCells(this.#panel.context.model, [each.cellId]);
    }
    const isUrgent = this.#remade().size > 0 && Number.isFinite(this.#askAgainAt);
    if (Date.now() < this.#askAgainAt && !isUrgent) return;
    this.#askAgainAt = Number.POSITIVE_INFINITY;
    try {
      if (this.#needsList()) await this.#list();
      for (const [outputs, cell] of this.#pending())
        if ((await sendNotebookRequest(this.#kernel, { outputs }, ANSWER_MS))?.status === 'error')
          cell.end();
    } finally {
      this.#askAgainAt = Date.now() + ASK_AGAIN_MS;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#panel.context.saveState.disconnect(this.#saved);
    this.#kernel.statusChanged.disconnect(this.#statusChanged);
    for (const each of this.#followed?.values() ?? []) each.end();
  }

  #remade(): Set<string> {
    return remadeCells.get(this.#panel.context.model) ?? new Set();
  }

  #needsList(): boolean {
    return this.#followed === undefined || this.#elsewhere.size + this.#remade().size > 0;
  }

  #pending(): [string, ReattachedCell][] {
    return [...(this.#followed ?? [])].filter(([, each]) => !each.isAttached && !each.isDisposed);
  }

  readonly #statusChanged = (_: unknown, status: string): void => {
    if (status === 'restarting' || status === 'autorestarting' || status === 'dead')
      for (const each of this.#followed?.values() ?? []) each.end();
  };

  /**
   * After a notebook save, tells the gateway which finished cells the file covers. Otherwise the
   * next reload would bring back outputs that the user cleared before saving.
   */
  readonly #saved = (_: unknown, state: string): void => {
    const showsAll = !this.#needsList() && this.#pending().length === 0;
    if (state === 'started') this.#saving = showsAll ? this.#finished : 0;
    else if (state === 'completed')
      sendNotebookRequest(this.#kernel, { saved: this.#saving }, ANSWER_MS).catch(() => undefined);
  };

  async #list(): Promise<void> {
    await this.#panel.context.ready;
    const reply = await sendNotebookRequest(this.#kernel, { cells: true }, ANSWER_MS);
    if (reply?.status !== 'ok' || this.#isClosed) return;
    const wanted = this.#followed && this.#elsewhere;
    const remade = this.#remade();
    remadeCells.delete(this.#panel.context.model);
    this.#followed ??= new Map();
    this.#elsewhere = new Set();
    // Keep only the latest execution of each cell. Gateways of version 0.2 do not send `cells`.
    const latest = new Map((reply.cells ?? []).map((each) => [each.cellId || each.code, each]));
    const free = new Set(this.#codeCells().filter(({ model }) => !latest.has(model.id)));
    const absent: RecentCell[] = [];
    for (const [key, run] of latest) {
      const own = this.#cellWith(run.cellId);
      // JupyterLab hands the future of a cell that it moves on to the new cell.
      const future = own?.outputArea.future;
      const isFree = !future || (future instanceof ReattachedCell && future.isCutOff);
      if (own && remade.has(key) && isFree) this.#follow(own, run);
      if (remade.has(key) || run.session === this.#kernel.clientId || wanted?.has(key) === false)
        continue;
      // Find the notebook's cell by id, else by source code: before nbformat 4.5, files have no
      // ids. An empty cell gets the code, unless a page that has it may still change it.
      const fitting = run.isConnected ? [run.code] : [run.code, ''];
      const cell =
        own && fitting.includes(sourceOf(own))
          ? own
          : [...free].find((each) => sourceOf(each) === run.code);
      if (cell !== undefined) {
        free.delete(cell);
        this.#follow(cell, run);
      } else if (run.isConnected) this.#elsewhere.add(key);
      else absent.push(run);
    }
    if (absent.length > 0) void this.#offer(absent);
  }

  #codeCells(): CodeCell[] {
    return this.#panel.content.widgets.filter(({ model }) => model.type === 'code');
  }

  #cellWith(id: string): CodeCell | undefined {
    return this.#codeCells().find(({ model }) => model.id === id);
  }

  #follow(cell: CodeCell, { msgId, code }: RecentCell): void {
    if (sourceOf(cell) === '') cell.model.sharedModel.setSource(code);
    this.#followed!.get(msgId)?.dispose();
    this.#followed!.set(msgId, new ReattachedCell(this.#kernel, cell, msgId));
  }

  /**
   * Offers to insert executed cells whose code is not in the saved notebook. If a cell's saved code
   * differs from the code that ran, a new cell goes below it: either version may be the newer, and
   * outputs must appear under the code that produced them.
   */
  async #offer(absent: readonly RecentCell[]): Promise<void> {
    const { Dialog } = this.#lab;
    const cells = absent.length === 1 ? 'a cell' : `${absent.length} cells`;
    const { button } = await this.#lab.showDialog({
      title: 'Restore unsaved cells?',
      body: `You started ${cells} whose code is not in the saved notebook. Add the code that ran, with its outputs? Existing cells stay as they are.`,
      buttons: [Dialog.cancelButton(), Dialog.okButton({ label: 'Add' })],
    });
    if (!button.accept || this.#isClosed) return;
    const { content } = this.#panel;
    for (const run of absent) {
      const isFree = run.cellId !== '' && content.widgets.every((c) => c.model.id !== run.cellId);
      const id = isFree ? { id: run.cellId } : {};
      const at = content.widgets.indexOf(this.#cellWith(run.cellId)!) + 1 || content.widgets.length;
      content.model.sharedModel.insertCell(at, { cell_type: 'code', source: run.code, ...id });
      this.#follow(content.widgets[at]!, run);
    }
  }
}

function sourceOf({ model }: CodeCell): string {
  return model.sharedModel.getSource();
}
