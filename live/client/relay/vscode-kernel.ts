import { randomUUID } from 'node:crypto';
import pLimit from 'p-limit';
import type { NbosError } from '../../../core/errors.ts';
import { readField } from '../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage, MessageHeader } from '../../protocol/jupyter/message.ts';
import { readNotebookIdentity } from '../../protocol/notebook/notebook-identity.ts';
import type { AdminClient } from '../admin-client.ts';
import { RemoteKernel, type RemoteKernelOptions } from '../remote-kernel.ts';
import { FallbackResponder } from './fallback-responder.ts';
import type { KernelRelay, RelayExitReason, RelayedKernel } from './relay.ts';
import { classifyVsCodeRequest, type VsCodeRequest } from './vscode-requests.ts';
import { VsCodeSessionFiles, type VsCodeSessionRecord } from './vscode-sessions.ts';

const SUPERSEDED_POLL_MS = 1_000;

export interface VsCodeKernelOptions {
  relay: Pick<KernelRelay, 'answer'>;
  client: AdminClient;
  wanted: Pick<RemoteKernelOptions, 'spec' | 'env' | 'awayMs' | 'onLost'>;
  language(): Promise<string>;
  onNote(text: string): void;
  onFailure(error: NbosError): void;
  onSuperseded(): void;
}

/**
 * Finds the kernel for a notebook of VS Code, which names the notebook only after a kernel has
 * answered its first questions. A temporary kernel answers those.
 */
export class VsCodeKernelResolver implements RelayedKernel {
  readonly session = randomUUID();
  readonly #parts: VsCodeKernelOptions;
  readonly #local: FallbackResponder;
  readonly #inOrder = pLimit(1);
  #records: VsCodeSessionFiles | undefined;
  /** undefined while `#kernel` is the temporary one */
  #record: VsCodeSessionRecord | undefined;
  #kernel: RemoteKernel | undefined;
  /**
   * Whether an earlier window's cell runs, and this window has sent none. VS Code offers no
   * Interrupt until its setup code is answered and the kernel is idle, so the relay pretends both.
   */
  #isJoining = false;
  /** msg_ids of the setup requests that the relay has answered, and that wait in the kernel */
  readonly #answered = new Set<string>();
  #isRestarting = false;
  #isEnding = false;

  constructor(parts: VsCodeKernelOptions) {
    this.#parts = parts;
    this.#local = new FallbackResponder(parts.relay, this.session);
  }

  send(channel: Channel, message: JupyterMessage): void {
    void this.#inOrder(async () => {
      if (this.#isEnding) return;
      await this.#take(channel, message).catch((error: NbosError) => {
        this.#isEnding = true;
        this.#parts.onFailure(error);
      });
    });
  }

  /** Unlike Jupyter, VS Code sends no interrupt before a shutdown, so none is delayed. */
  async interrupt(): Promise<void> {
    await this.#inOrder(() => this.#kernel?.interrupt());
  }

  async close(ending: RelayExitReason = 'shutdown'): Promise<void> {
    this.#isEnding = true;
    await this.#inOrder(async () => {
      const kernel = this.#kernel;
      if (this.#record === undefined) return kernel?.close();
      // The next relay waits for this process to exit, and takes the kernel as it is.
      if (this.#records!.isSuperseded) return;
      try {
        await (ending === 'client-gone' ? kernel!.abandon() : kernel!.close(ending === 'restart'));
      } finally {
        this.#records!.write({ ...this.#record, pid: 0 });
      }
    });
  }

  async #take(channel: Channel, message: JupyterMessage): Promise<void> {
    const request = classifyVsCodeRequest(message);
    const session = readField(message.header, 'session') ?? '';
    if (this.#records === undefined) await this.#begin(session);
    if (this.#record === undefined && 'notebook' in request)
      await this.#open(request.notebook, session);
    if (this.#kernel === undefined) return this.#answerAlone(channel, message, request);
    if (request.kind === 'cell') this.#isJoining = false;
    if (this.#isJoining && request.kind !== 'other') {
      this.#answered.add(readField(message.header, 'msg_id') ?? '');
      this.#local.executed(message);
    }
    this.#kernel.send(channel, message);
  }

  async #begin(session: string): Promise<void> {
    const { client, wanted, onNote } = this.#parts;
    this.#records = new VsCodeSessionFiles(session, onNote);
    const old = await this.#records.restarted();
    if (old !== undefined && !old.isSuperseded) {
      await RemoteKernel.discard(client, old.kernel, session);
      return this.#open(old.notebook, session, old.kernel);
    }
    const env = { ...wanted.env, KERNEL_GPUS: '0', KERNEL_ID: '', JPY_SESSION_NAME: '' };
    this.#kernel = await this.#create({ env, temporary: true }).catch((error: NbosError) => {
      // The notebook's own kernel may be the one that fills the quota.
      if (error.code !== 'quota') throw error;
      onNote(`widgets may not show in this window: ${error.message}`);
      return undefined;
    });
  }

  /** Connects to the notebook's kernel, and empties it if it is the one with the id `restarted`. */
  async #open(notebook: string, session: string, restarted = ''): Promise<void> {
    const { client, wanted, onSuperseded } = this.#parts;
    const { spec = '', env } = wanted;
    const records = this.#records!;
    await Promise.all([this.#kernel?.close(), records.supersede(notebook, spec)]);
    const kernel = await this.#create({
      env: { ...env, JPY_SESSION_NAME: notebook },
      notebook: await readNotebookIdentity(notebook),
      successor: session,
    });
    this.#kernel = kernel;
    this.#record = { pid: process.pid, kernel: kernel.id, spec, notebook };
    records.write(this.#record);
    setInterval(() => records.isSuperseded && onSuperseded(), SUPERSEDED_POLL_MS).unref();
    // An idle kernel was retained when its relay ended, and could not be discarded.
    this.#isRestarting = kernel.id === restarted;
    if (this.#isRestarting) await kernel.restart();
    const model = await client.json<{ execution_state: string }>(`/api/kernels/${kernel.id}`);
    this.#isJoining = model.execution_state === 'busy';
  }

  #create(more: Partial<RemoteKernelOptions>): Promise<RemoteKernel> {
    return RemoteKernel.create(this.#parts.client, {
      ...this.#parts.wanted,
      ...more,
      onMessage: (channel, message, header) => this.#passOn(channel, message, header),
    });
  }

  #passOn(channel: Channel, message: JupyterMessage, header: MessageHeader): void {
    if (header.msg_type === 'execute_input') this.#isRestarting = false;
    if (channel === 'shell' && this.#answered.delete(readField(message.parent, 'msg_id') ?? '')) {
      this.#isJoining = false;
      return;
    }
    if (header.msg_type === 'status') {
      const state = readField(message.content, 'execution_state');
      // VS Code knows of its own restart, and would drop its pending requests at the news.
      if (state === 'restarting' && this.#isRestarting) return;
      if (state === 'busy' && this.#isJoining) return;
    }
    this.#parts.relay.answer(channel, message, header);
  }

  async #answerAlone(channel: Channel, message: JupyterMessage, { kind }: VsCodeRequest) {
    if (kind === 'probe') this.#local.executed(message);
    else if (readField(message.header, 'msg_type') === 'kernel_info_request')
      this.#local.info(channel, message, await this.#parts.language());
  }
}
