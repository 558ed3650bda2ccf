import type { NotebookStatus, RecentCell } from '../../live/notebook-status.ts';
import { ask } from './ask.ts';
import { FollowedCell } from './followed-cell.ts';
import type { CodeCell, Kernel, Lab, NotebookPanel } from './jupyterlab.ts';

const ANSWER_MS = 30_000;
const ASK_AGAIN_MS = 3_000;

/** Gives a reloaded or reopened notebook the outputs of the cells that earlier pages started. */
export class Reattachment {
  readonly #lab: Lab;
  readonly #panel: NotebookPanel;
  readonly #kernel: Kernel;
  /** by msg_id; undefined until the gateway has listed the cells */
  #followed: Map<string, FollowedCell> | undefined;
  #askAgainAt = 0;
  #isClosed = false;

  constructor(lab: Lab, panel: NotebookPanel, kernel: Kernel) {
    this.#lab = lab;
    this.#panel = panel;
    this.#kernel = kernel;
    panel.context.saveState.connect(this.#saved);
    kernel.statusChanged.connect(this.#statusChanged);
  }

  /** Call it with each new status. It repeats the requests that got no answer. */
  async update({ input }: NotebookStatus): Promise<void> {
    for (const each of this.#followed?.values() ?? []) each.prompt(input);
    if (Date.now() < this.#askAgainAt) return;
    this.#askAgainAt = Number.POSITIVE_INFINITY;
    try {
      if (this.#followed === undefined) await this.#list();
      for (const [outputs, cell] of this.#pending())
        if ((await ask(this.#kernel, { outputs }, ANSWER_MS))?.status === 'error') cell.end();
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

  #pending(): [string, FollowedCell][] {
    return [...(this.#followed ?? [])].filter(([, each]) => !each.isAttached && !each.isDisposed);
  }

  readonly #statusChanged = (_: unknown, status: string): void => {
    if (status === 'restarting' || status === 'autorestarting' || status === 'dead')
      for (const each of this.#followed?.values() ?? []) each.end();
  };

  /** Outputs that the user has cleared before saving must not come back with the next reload. */
  readonly #saved = (_: unknown, state: string): void => {
    if (state === 'completed' && this.#followed !== undefined && this.#pending().length === 0)
      ask(this.#kernel, { saved: true }, ANSWER_MS).catch(() => undefined);
  };

  async #list(): Promise<void> {
    await this.#panel.context.ready;
    const reply = await ask(this.#kernel, { cells: true }, ANSWER_MS);
    if (reply?.status !== 'ok' || this.#isClosed) return;
    this.#followed = new Map();
    // Only the latest run of each cell counts. Gateways of 0.2 send no cells.
    const latest = new Map((reply.cells ?? []).map((each) => [each.cellId || each.code, each]));
    const free = new Set(this.#codeCells().filter(({ model }) => !latest.has(model.id)));
    const absent: RecentCell[] = [];
    for (const run of latest.values()) {
      if (run.session === this.#kernel.clientId) continue;
      // Notebooks before format 4.5 store no ids, so their cells are known by their code.
      const cell =
        this.#codeCells().find(({ model }) => model.id === run.cellId) ??
        [...free].find(({ model }) => model.sharedModel.getSource() === run.code);
      if (cell === undefined) absent.push(run);
      else {
        free.delete(cell);
        this.#follow(cell, run);
      }
    }
    if (absent.length > 0) void this.#offer(absent);
  }

  #codeCells(): CodeCell[] {
    return this.#panel.content.widgets.filter(({ model }) => model.type === 'code');
  }

  #follow(cell: CodeCell, { msgId, code }: RecentCell): void {
    const { sharedModel } = cell.model;
    if (sharedModel.getSource() === '') sharedModel.setSource(code);
    this.#followed!.set(msgId, new FollowedCell(this.#kernel, cell, msgId));
  }

  /** Offers to append the cells that were typed and run after the last save. */
  async #offer(absent: readonly RecentCell[]): Promise<void> {
    const { Dialog } = this.#lab;
    const cells = absent.length === 1 ? 'a cell that is' : `${absent.length} cells that are`;
    const { button } = await this.#lab.showDialog({
      title: 'Restore unsaved cells?',
      body: `You started ${cells} not in the saved notebook. Add the code and outputs at its end?`,
      buttons: [Dialog.cancelButton(), Dialog.okButton({ label: 'Add' })],
    });
    if (!button.accept || this.#isClosed) return;
    const { content } = this.#panel;
    for (const run of absent) {
      const isFree = run.cellId !== '' && content.widgets.every((c) => c.model.id !== run.cellId);
      const id = isFree ? { id: run.cellId } : {};
      content.model.sharedModel.addCell({ cell_type: 'code', source: run.code, ...id });
      this.#follow(content.widgets.at(-1)!, run);
    }
  }
}
