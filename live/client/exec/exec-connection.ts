import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import { readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import type { AdminClient } from '../admin-client.ts';
import { RemoteKernel } from '../remote-kernel.ts';

interface ExecuteRequest {
  readonly id: string;
  readonly metadata: Record<string, unknown>;
  readonly content: Record<string, unknown>;
  /** Gets each message whose parent is this request, until the next request is sent. */
  onMessage(type: string, message: JupyterMessage): void;
}

/** The WebSocket over which one `nbos exec` command sends its cells, one after another. */
export class ExecConnection {
  readonly #client: AdminClient;
  readonly #kernel: string;
  readonly #lost = Promise.withResolvers<never>();
  #remote: RemoteKernel | undefined;
  #request: ExecuteRequest | undefined;

  constructor(client: AdminClient, kernel: string) {
    this.#client = client;
    this.#kernel = kernel;
    // A refused connection rejects `execute` too, which reports the error.
    this.#lost.promise.catch(() => undefined);
  }

  /** Rejects when the kernel or the gateway is gone for good. */
  get lost(): Promise<never> {
    return this.#lost.promise;
  }

  /** Whether every message so far has arrived directly, without a reconnect. */
  get isUnbroken(): boolean {
    return this.#remote?.wasDisconnected === false;
  }

  /** Sends a cell, and connects first if necessary. */
  async execute(request: ExecuteRequest): Promise<void> {
    this.#remote ??= await RemoteKernel.attach(this.#client, this.#kernel, {
      onMessage: (_channel, message, header) => {
        if (readField(message.parent, 'msg_id') === this.#request?.id)
          this.#request?.onMessage(header.msg_type, message);
      },
      onLost: this.#lost.reject,
    });
    this.#request = request;
    const { id, metadata, content } = request;
    const header = { ...newHeader('execute_request', this.#remote.session), msg_id: id };
    this.#remote.send('shell', buildMessage({ header, metadata, content }));
  }

  /** Leaves a running cell as it is. The gateway then keeps that cell's result on disk. */
  close(): void {
    this.#remote?.disconnect();
    this.#remote = undefined;
  }
}
