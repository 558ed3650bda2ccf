import { NBOS_SUPPORTED_FEATURE } from '../../../protocol/api/notebook-status.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { languageInfoOf } from '../../../protocol/jupyter/language-info.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { buildResponseMessage, statusMessage } from '../delivery/jupyter-replies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { AttachedClient } from '../kernels/service-interface.ts';

type Contents = Record<string, (request: Record<string, unknown>, kernel: LiveKernel) => object>;

/** Contents of the placeholder replies for a kernel without a process, by Jupyter request type. */
const ANSWERS: Contents = {
  kernel_info_request: (_, { meta }) => infoOf(meta.language),
  complete_request: ({ cursor_pos: at }) => ({
    status: 'ok',
    matches: [],
    metadata: {},
    cursor_start: numberOf(at),
    cursor_end: numberOf(at),
  }),
  inspect_request: () => ({ status: 'ok', found: false, data: {}, metadata: {} }),
  is_complete_request: () => ({ status: 'unknown' }),
  history_request: () => ({ status: 'ok', history: [] }),
  comm_info_request: () => ({ status: 'ok', comms: {} }),
  interrupt_request: () => ({ status: 'ok' }),
};

const REQUEST = '_request';
const EVALUE = 'the kernel has a process only while a cell runs';
const REFUSAL = { status: 'error', ename: 'NoProcess', evalue: EVALUE, traceback: [] };

/**
 * Answers requests between cells for a kernel that has a process only while a cell runs, so that
 * clients need not wait. Messages that are not requests, such as comm messages, are dropped.
 */
export class ProcesslessResponder {
  readonly #delivery: MessageDelivery;
  /**
   * Cached kernel_info replies, by user and kernelspec. Users do not share them, because a user's
   * code can forge a reply.
   */
  readonly #infos = new Map<string, JupyterMessage>();

  constructor(delivery: MessageDelivery) {
    this.#delivery = delivery;
  }

  /** Caches a process's kernel_info_reply. */
  learn(kernel: LiveKernel, info: JupyterMessage): void {
    this.#infos.set(keyOf(kernel), info);
  }

  take(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: 'shell' | 'control',
    type: string,
    { header, content: asked }: JupyterMessage,
  ): void {
    if (!type.endsWith(REQUEST)) return;
    const { id } = kernel;
    const known = type === 'kernel_info_request' ? this.#infos.get(keyOf(kernel)) : undefined;
    const content = ANSWERS[type]?.(parseObject(asked) ?? {}, kernel) ?? REFUSAL;
    const name = `${type.slice(0, -REQUEST.length)}_reply`;
    const reply = buildResponseMessage(name, id, header, JSON.stringify(content));
    link.client.send('iopub', statusMessage(id, 'busy', header));
    const asker = { link, session: link.session };
    this.#delivery.answer(kernel, asker, channel, {
      ...reply,
      ...(known === undefined ? {} : { content: known.content }),
    });
    this.#delivery.idle(kernel, link, header);
  }
}

function keyOf({ meta }: LiveKernel): string {
  return `${meta.userId} ${meta.spec}`;
}

function numberOf(value: unknown): number {
  return typeof value === 'number' ? value : 0;
}

/** Content of a kernel_info_reply, as far as the kernelspec tells. */
function infoOf(language: string): object {
  const isPython = language === 'python';
  return {
    status: 'ok',
    protocol_version: '5.3',
    implementation: isPython ? 'ipython' : language,
    implementation_version: '',
    language_info: languageInfoOf(language),
    banner: 'NotebookOS: a process is started for each cell.',
    help_links: [],
    debugger: false,
    supported_features: [NBOS_SUPPORTED_FEATURE],
  };
}
