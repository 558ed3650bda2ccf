import { stripVTControlCharacters } from 'node:util';
import { NbosError } from '../../../core/errors.ts';
import { type AdminClient, findKernelByName } from '../../client/admin-client.ts';
import { RemoteKernel } from '../../client/remote-kernel.ts';
import type { KernelStatus } from '../../protocol/api/admin-types.ts';
import { newHeader } from '../../protocol/jupyter/headers.ts';
import { parseHeader, parseObject } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import type { TrialTranscriptEntry } from './trial-transcript.ts';

const MAX_OUTPUT_CHARS = 30_000;

interface Running {
  readonly id: string;
  readonly exchange: TrialTranscriptEntry;
  /** The reply and the last output arrive on different channels, in either order. */
  readonly awaited: Set<'reply' | 'idle'>;
  readonly end: () => void;
  failure: string;
}

/** A notebook of the doctor, which runs one cell at a time and records each for the report. */
export class TrialNotebook {
  readonly #client: AdminClient;
  readonly #kernel: Promise<RemoteKernel>;
  readonly #record: (exchange: TrialTranscriptEntry) => void;
  readonly #gpus: number;
  #running: Running | undefined;

  constructor(client: AdminClient, gpus: number, record: (exchange: TrialTranscriptEntry) => void) {
    this.#client = client;
    this.#gpus = gpus;
    this.#record = record;
    this.#kernel = RemoteKernel.create(client, {
      env: { KERNEL_GPUS: String(gpus) },
      onMessage: (_channel, message, header) => this.#receive(header.msg_type, message),
      onLost: ({ message }) => this.#fail(message),
    });
  }

  /** What the running cell has printed so far; undefined if no cell runs. */
  get output(): string | undefined {
    return this.#running?.exchange.output;
  }

  /**
   * Runs a cell. Returns its duration, and the values that it passed to `answer` in trial.py.
   * @throws NbosError kernel-failed
   */
  async run<Answer>(
    code: string,
    lease: 'whole' | 'shared' = 'whole',
  ): Promise<{ ms: number; answer: Answer }> {
    const kernel = await this.#kernel;
    const header = newHeader('execute_request', kernel.session);
    const exchange = { input: code, status: 'unanswered', output: '', ms: 0 };
    const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
    const isWhole = lease === 'whole' && !code.startsWith('# nbos: gpus=');
    const startedAt = performance.now();
    this.#record(exchange);
    await new Promise<void>((end) => {
      const awaited = new Set(['reply', 'idle'] as const);
      this.#running = { id: header.msg_id, exchange, awaited, end, failure: '' };
      kernel.send('shell', {
        header: json(header),
        parent: json({}),
        metadata: json(isWhole ? { nbos: { gpus: this.#gpus } } : {}),
        content: json({ code, silent: false, allow_stdin: false, stop_on_error: false }),
        buffers: [],
      });
    });
    const { failure } = this.#running!;
    this.#running = undefined;
    exchange.ms = Math.round(performance.now() - startedAt);
    if (failure !== '') throw new NbosError('kernel-failed', failure);
    const answer = JSON.parse(/^answer: (.*)$/m.exec(exchange.output)?.[1] ?? '{}');
    return { ms: exchange.ms, answer };
  }

  async status(): Promise<KernelStatus> {
    return findKernelByName((await this.#client.status()).kernels, (await this.#kernel).id);
  }

  async hibernate(): Promise<void> {
    await this.#client.sleep((await this.#kernel).id, {});
  }

  async close(): Promise<void> {
    this.#fail('the notebook was closed');
    await (await this.#kernel).close(true);
  }

  #fail(failure: string): void {
    if (this.#running === undefined) return;
    this.#running.failure = failure;
    this.#running.end();
  }

  #receive(type: string, message: JupyterMessage): void {
    const running = this.#running;
    if (running === undefined || parseHeader(message.parent)?.msg_id !== running.id) return;
    const { exchange, awaited } = running;
    const content = parseObject(message.content) ?? {};
    const { status, ename = status, evalue = '', text, traceback } = content;
    if (type === 'stream' || type === 'error') {
      const printed = stripVTControlCharacters([text ?? traceback].flat().join('\n'));
      exchange.output = (exchange.output + printed).slice(-MAX_OUTPUT_CHARS);
    } else if (type === 'execute_reply') {
      exchange.status = String(status);
      if (status !== 'ok') running.failure = `${ename}: ${evalue}`;
      awaited.delete('reply');
    } else if (content['execution_state'] === 'idle') awaited.delete('idle');
    if (awaited.size === 0) running.end();
  }
}
