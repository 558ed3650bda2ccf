import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import { parseHeader } from '../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage } from '../../protocol/jupyter/message.ts';
import { buildDisplayNote, type UserNote } from '../../protocol/jupyter/user-notes.ts';
import type { KernelRelay } from './relay.ts';

/** Answers a client's requests in the relay, when no kernel can. */
export class FallbackResponder {
  readonly #relay: Pick<KernelRelay, 'answer'>;
  readonly #session: string;

  constructor(relay: Pick<KernelRelay, 'answer'>, session: string) {
    this.#relay = relay;
    this.#session = session;
  }

  info(channel: Channel, request: JupyterMessage, language: string, banner = ''): void {
    this.#reply(channel, request, 'kernel_info_reply', {
      status: 'ok',
      protocol_version: '5.3',
      implementation: 'nbos',
      implementation_version: '',
      language_info: { name: language },
      banner,
      help_links: [],
    });
  }

  executed(request: JupyterMessage): void {
    const content = { status: 'ok', execution_count: 0, user_expressions: {}, payload: [] };
    this.#reply('shell', request, 'execute_reply', content);
  }

  aborted(channel: Channel, request: JupyterMessage): void {
    this.#reply(channel, request, 'execute_reply', { status: 'aborted' });
  }

  emit(channel: Channel, request: JupyterMessage, type: string, content: object): void {
    const header = newHeader(type, this.#session);
    this.#relay.answer(channel, buildMessage({ header, parent: request.header, content }), header);
  }

  /** Shows a note under a request, in place of its earlier note with this id if `isUpdate`. */
  note(request: JupyterMessage, note: UserNote, id: string, isUpdate: boolean): void {
    const message = buildDisplayNote(note, {
      parent: request.header,
      session: this.#session,
      id,
      isUpdate,
    });
    this.#relay.answer('iopub', message, parseHeader(message.header)!);
  }

  #reply(channel: Channel, request: JupyterMessage, type: string, content: object): void {
    this.emit('iopub', request, 'status', { execution_state: 'busy' });
    this.emit(channel, request, type, content);
    this.emit('iopub', request, 'status', { execution_state: 'idle' });
  }
}
