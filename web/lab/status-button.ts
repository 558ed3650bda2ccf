import {
  NBOS_SUPPORTED_FEATURE,
  type NotebookControlRequest,
  type NotebookStatus,
  STATUS_HOLD_MS,
} from '../../live/protocol/api/notebook-status.ts';
import { SAVING_LABELS } from '../../live/protocol/api/saving-status.ts';
import { showLabDialog } from './dialog.ts';
import type {
  Application,
  Kernel,
  LabKernelMessage,
  LabModules,
  NotebookPanel,
  Widget,
} from './jupyterlab-types.ts';
import { KERNEL_CHANGE_TIMEOUT_MS, sendNotebookRequest } from './notebook-request.ts';
import { CellReattacher } from './reattachment.ts';
import { openStatusMenu } from './status-menu.ts';
import { CRASHED, statusButtonSegments, statusDetailLines, statusDotKind } from './status-text.ts';
import { duplicateWithVariables, runUndo } from './variable-commands.ts';

/** The least time between two requests for news. */
const RENEW_MS = 1_000;
const ANSWER_MS = 5_000;

const indicators = new WeakMap<NotebookPanel, Indicator>();

/** The notebook's kernel if it is a NotebookOS kernel, else undefined. */
export function notebookosKernelOf(panel: NotebookPanel | null): Kernel | undefined {
  return panel === null ? undefined : indicators.get(panel)?.kernel;
}

/** Adds the status button to a notebook's toolbar. The button shows only for NotebookOS kernels. */
export function addStatusButton(lab: LabModules, app: Application, panel: NotebookPanel): Widget {
  const indicator = new Indicator(lab, app, panel);
  indicators.set(panel, indicator);
  const { widget } = indicator;
  const { toolbar } = panel;
  if (!toolbar.insertAfter('spacer', 'notebookos', widget)) toolbar.addItem('notebookos', widget);
  return widget;
}

/** The toolbar button of one notebook. It shows the kernel's status and opens the menu. */
class Indicator {
  readonly widget: Widget;
  readonly #lab: LabModules;
  readonly #app: Application;
  readonly #panel: NotebookPanel;
  readonly #button = document.createElement('button');
  /** the notebook's kernel, once it is known to be a NotebookOS kernel */
  #kernel: Kernel | undefined;
  #status: NotebookStatus | undefined;
  #reattachment: CellReattacher | undefined;
  /** the version of `#status`; undefined if the next request must be answered at once */
  #version: string | undefined;
  /** the latest request for the status, until it has ended */
  #asking: { readonly isHeld: boolean } | undefined;
  /** the administrator's action that was announced last */
  #announced = '';

  constructor(lab: LabModules, app: Application, panel: NotebookPanel) {
    this.#lab = lab;
    this.#app = app;
    this.#panel = panel;
    this.widget = new lab.Widget();
    this.widget.addClass('nbos-Indicator');
    // Styled as a spacer, the widget takes only spare room and pushes no toolbar button out of
    // view.
    this.widget.addClass('jp-Toolbar-spacer');
    this.widget.node.append(this.#button);
    this.#button.type = 'button';
    this.#button.setAttribute('aria-haspopup', 'menu');
    this.#button.addEventListener('click', () => this.#open());
    const follow = (): void => void this.#follow();
    const { kernelChanged, statusChanged } = panel.sessionContext;
    kernelChanged.connect(follow);
    statusChanged.connect(this.#refresh);
    const timer = setInterval(() => this.#awaitNews(), RENEW_MS);
    this.widget.disposed.connect(() => {
      clearInterval(timer);
      this.#leaveKernel();
      kernelChanged.disconnect(follow);
      statusChanged.disconnect(this.#refresh);
    });
    follow();
  }

  get kernel(): Kernel | undefined {
    return this.#kernel;
  }

  async #follow(): Promise<void> {
    const current = (): Kernel | undefined =>
      this.#panel.sessionContext.session?.kernel ?? undefined;
    const kernel = current();
    this.#leaveKernel();
    this.widget.setHidden(true);
    if (kernel === undefined || !(await this.#isOurs(kernel)) || kernel !== current()) return;
    this.#kernel = kernel;
    kernel.iopubMessage.connect(this.#onMessage);
    kernel.connectionStatusChanged.connect(this.#refresh);
    this.#reattachment?.close();
    this.#reattachment = new CellReattacher(this.#lab, this.#panel, kernel);
    this.#refresh();
  }

  #leaveKernel(): void {
    this.#kernel?.iopubMessage.disconnect(this.#onMessage);
    this.#kernel?.connectionStatusChanged.disconnect(this.#refresh);
    this.#kernel = undefined;
    this.#asking = undefined;
    this.#reattachment?.close();
  }

  /**
   * Whether NotebookOS runs this kernel. In the JupyterLab that the gateway serves, it runs all of
   * them. Elsewhere the kernel must say so, which it can only once its process has started.
   */
  async #isOurs(kernel: Kernel): Promise<boolean> {
    if (this.#lab.PageConfig.getOption('nbosUser') !== '') return true;
    const info = await kernel.info.catch(() => undefined);
    return info?.supported_features?.includes(NBOS_SUPPORTED_FEATURE) === true;
  }

  /** A kernel that an administrator shuts down answers no further request, so its last note counts. */
  readonly #onMessage = (_: unknown, { metadata }: LabKernelMessage): void => {
    const text = metadata?.['nbos_text'];
    if (metadata?.['nbos_note'] === 'administrator' && typeof text === 'string')
      this.#announce(text);
  };

  #announce(text: string): void {
    if (text === this.#announced) return;
    this.#announced = text;
    const name = this.#panel.title.label;
    // JupyterLab cuts a notification off after 140 characters.
    const actions = [{ label: 'Read all', callback: () => showLabDialog(this.#lab, name, text) }];
    const [summary] = text.split(/(?<=\.) /);
    this.#lab.Notification.warning(`${name}: ${summary}`, { autoClose: false, actions });
  }

  /** Asks for the status as it is now, in place of a request that the gateway holds. */
  readonly #refresh = (): void => {
    this.#version = undefined;
    if (this.#asking?.isHeld === false) return;
    this.#asking = undefined;
    void this.#ask();
  };

  /**
   * Keeps a request with the gateway, which answers it when the status changes. The request goes
   * over the kernel's connection, because a Jupyter server may forward nothing else.
   */
  #awaitNews(): void {
    if (this.#reattachment?.needsUpdate) this.#refresh();
    else if (this.#asking === undefined) void this.#ask();
  }

  async #ask(): Promise<void> {
    const kernel = this.#kernel;
    if (kernel === undefined || document.hidden || !this.#panel.isVisible) return;
    const since = this.#version;
    const asking = { isHeld: since !== undefined };
    this.#asking = asking;
    const asked =
      since === undefined
        ? sendNotebookRequest(kernel, {}, ANSWER_MS)
        : sendNotebookRequest(kernel, { since }, STATUS_HOLD_MS + ANSWER_MS);
    // `sendNotebookRequest` rejects if the kernel is dead or disposed; treat that like a missing
    // reply.
    const reply = await asked.catch(() => undefined);
    if (asking !== this.#asking) return;
    this.#asking = undefined;
    const status = reply?.status === 'ok' ? reply : undefined;
    // A Jupyter server loses a held request when it reconnects to the gateway.
    if (asking.isHeld && status === undefined) return this.#refresh();
    if (this.widget.isHidden && kernel.connectionStatus !== 'connected') return;
    this.#show(status);
    if (status !== undefined) await this.#reattachment?.update(status).catch(console.warn);
  }

  #show(status: (NotebookStatus & { version?: string }) | undefined): void {
    this.#status = status;
    this.#version = status?.version;
    if (status?.intervention) this.#announce(status.intervention.text);
    const parts = status === undefined ? ['No response'] : statusButtonSegments(status);
    const button = this.#button;
    button.dataset['tone'] = status === undefined ? 'none' : statusDotKind(status);
    button.title =
      status === undefined ? 'NotebookOS is not responding.' : statusDetailLines(status).join('\n');
    this.widget.setHidden(false);
    if (parts.join('') === button.textContent) return;
    button.replaceChildren(
      ...parts.map((text) => Object.assign(document.createElement('span'), { textContent: text })),
    );
    const explained = parts.indexOf(status?.crash?.lost[0] ? CRASHED : SAVING_LABELS.pinned);
    if (explained >= 0) button.children[explained + 1]?.classList.add('nbos-Reason');
  }

  #open(): void {
    if (this.#status === undefined) return;
    const { left, bottom } = this.#button.getBoundingClientRect();
    const { Notification, showErrorMessage } = this.#lab;
    const fork = () => {
      const text = 'Duplicating the notebook with its variables…';
      const progress = Notification.emit(text, 'in-progress', { autoClose: false });
      return duplicateWithVariables(this.#lab, this.#app, this.#panel, this.#kernel!)
        .finally(() => Notification.dismiss(progress))
        .catch(({ message }: Error) =>
          showErrorMessage('The notebook was not duplicated', message),
        );
    };
    openStatusMenu(this.#lab, this.#status, [left, bottom], (request) => this.#change(request), {
      duplicate: fork,
      undo: (name) => runUndo(this.#lab, this.#kernel!, name),
    });
  }

  async #change(request: NotebookControlRequest): Promise<void> {
    const kernel = this.#kernel;
    const reply =
      kernel &&
      (await sendNotebookRequest(kernel, request, KERNEL_CHANGE_TIMEOUT_MS).catch(() => undefined));
    if (reply?.status === 'ok') this.#show(reply);
    // A save may outlast the request, and the button shows its progress.
    else if (reply !== undefined || this.#status?.notebookState.is !== 'saving')
      await this.#lab.showErrorMessage(
        'NotebookOS',
        reply?.evalue ?? 'The kernel did not respond.',
      );
  }
}
