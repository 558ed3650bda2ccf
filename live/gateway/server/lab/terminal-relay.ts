import type { WebSocket } from 'ws';
import { z } from 'zod';
import { MAX_JOB_INPUT_BYTES, type TerminalSize } from '../../../protocol/api/job-types.ts';
import { withSenderPrefix } from '../../../protocol/jupyter/user-notes.ts';
import { TERMINAL_SIZE_SCHEMA } from '../../jobs/job-record.ts';
import type { JobRunner } from '../../jobs/job-runner.ts';

/** How much of the job's log a page gets when it connects. */
const REPLAY_BYTES = 262_144;
const MAX_TYPED_BYTES = 2 ** 20;
const CHECK_MS = 5_000;

const MESSAGE = z.union([
  z.tuple([z.literal('stdin'), z.string()]),
  z
    .tuple([
      z.literal('set_size'),
      TERMINAL_SIZE_SCHEMA.shape.rows,
      TERMINAL_SIZE_SCHEMA.shape.columns,
    ])
    .rest(z.unknown()),
]);

/** Input that a shell has not got yet. All pages of the terminal share it, which keeps its order. */
interface PendingInput {
  typed: Buffer;
  size?: TerminalSize | undefined;
  isSending: boolean;
  /** number of relays that pass this input on */
  relays: number;
}

const pendingInputs = new WeakMap<JobRunner, PendingInput>();

/** Connects a shell job to a page, in the protocol of terminado. */
export class TerminalRelay {
  readonly #ws: WebSocket;
  readonly #job: JobRunner;
  readonly #input: PendingInput;

  constructor(ws: WebSocket, job: JobRunner) {
    this.#ws = ws;
    this.#job = job;
    this.#input = pendingInputs.get(job) ?? { typed: Buffer.alloc(0), isSending: false, relays: 0 };
    pendingInputs.set(job, this.#input);
  }

  /** Resolves when the page has left and its input is passed on, or when the shell has ended. */
  async run(): Promise<void> {
    this.#ws.on('message', (data) => this.#receive(String(data)));
    this.#ws.on('close', () => this.#job.waiters.changed());
    this.#throttle();
    await this.#send('setup', {});
    await Promise.all([this.#showOutput(), this.#passInput()]);
  }

  get #isOpen(): boolean {
    return this.#ws.readyState === this.#ws.OPEN;
  }

  #until(holds: () => boolean): Promise<boolean> {
    return this.#job.waiters.until(() => !this.#isOpen || holds(), CHECK_MS);
  }

  /** Waiting for each write keeps the output for a slow page in the log, not in memory. */
  #send(...message: unknown[]): Promise<unknown> {
    return new Promise((sent) => this.#ws.send(JSON.stringify(message), sent));
  }

  #note(text: string): Promise<unknown> {
    return this.#send('stdout', `\r\n${withSenderPrefix(text)}\r\n`);
  }

  async #showOutput(): Promise<void> {
    const job = this.#job;
    const decoder = new TextDecoder();
    let from = await job.output.positionAfter(job.output.end - REPLAY_BYTES);
    for (let told = ''; this.#isOpen;) {
      const { state, reason, endedAt } = job.status();
      const { isHungUp } = job.record;
      const { outputs, next, end, isCut } = await job.output.read(from);
      from = next;
      if (isCut) await this.#note('some output is missing here.');
      for (const { stream, data } of outputs) {
        const text = decoder.decode(Buffer.from(data, 'base64'), { stream: true });
        await this.#send('stdout', stream === 'note' ? text.replaceAll('\n', '\r\n') : text);
      }
      if (reason !== '' && told !== state) await this.#note(reason);
      else if (told === 'suspended' && state === 'running') await this.#note('running again.');
      told = reason && state;
      if ((endedAt !== null || isHungUp) && from >= end) {
        await this.#send('disconnect', 1);
        return this.#ws.close(1000);
      }
      await this.#until(
        () =>
          job.output.end > from ||
          job.record.isHungUp !== isHungUp ||
          job.state !== state ||
          job.status().reason !== reason,
      );
    }
  }

  #receive(text: string): void {
    let message: z.infer<typeof MESSAGE>;
    try {
      message = MESSAGE.parse(JSON.parse(text));
    } catch {
      this.#ws.close(1008, 'expected stdin or set_size');
      return;
    }
    const input = this.#input;
    if (message[0] === 'set_size') input.size = { rows: message[1], columns: message[2] };
    else input.typed = Buffer.concat([input.typed, Buffer.from(message[1])]);
    this.#throttle();
    this.#job.waiters.changed();
  }

  #throttle(): void {
    if (this.#input.typed.length > MAX_TYPED_BYTES) this.#ws.pause();
    else this.#ws.resume();
  }

  async #passInput(): Promise<void> {
    const [job, input] = [this.#job, this.#input];
    const isDue = (): boolean =>
      job.state === 'running' &&
      !input.isSending &&
      (input.typed.length > 0 || input.size !== undefined);
    // The last relay outlives its page until the shell has got what was typed.
    const isNeeded = (): boolean =>
      this.#isOpen || (input.relays === 1 && input.typed.length > 0 && !job.record.end);
    input.relays++;
    try {
      while (isNeeded()) {
        // Empty input tells the job that it still has a client.
        if (this.#isOpen) await job.input({});
        await job.waiters.until(() => isDue() || !isNeeded(), CHECK_MS);
        if (isDue()) await this.#sendInput();
        this.#throttle();
      }
    } finally {
      input.relays--;
    }
  }

  async #sendInput(): Promise<void> {
    const [job, input] = [this.#job, this.#input];
    const [bytes, size] = [input.typed.subarray(0, MAX_JOB_INPUT_BYTES), input.size];
    [input.typed, input.size] = [input.typed.subarray(MAX_JOB_INPUT_BYTES), undefined];
    input.isSending = true;
    // Several pages share a terminal, so input has no offset, and a retry could type it twice.
    const isTaken = await job.input({ data: bytes.toString('base64'), size }).finally(() => {
      input.isSending = false;
      job.waiters.changed();
    });
    if (!isTaken && bytes.length > 0 && !job.record.end)
      await this.#note('the shell has not confirmed your last input.');
  }
}
