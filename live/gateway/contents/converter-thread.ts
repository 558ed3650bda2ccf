import { readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import pLimit from 'p-limit';
import { HttpError } from '../http/responses.ts';
import type { ContentsConverter } from './contents-converter.ts';
import type { JsonTaskReply, JsonTaskRequest } from './json-worker.ts';

const BUILT = import.meta.url.endsWith('.ts') ? '../../../dist' : '../../..';
/** Read now, because a gateway that has dropped root may be unable to read its own files. */
const SOURCE = readFileSync(new URL(`${BUILT}/bundle/json-worker.cjs`, import.meta.url), 'utf8');

/**
 * Runs ContentsConverter in a worker thread, which starts on first use. Parsing megabytes of
 * notebook would block the gateway's event loop. Tasks are sent one by one, so that a task which
 * ends the thread fails nobody else's.
 */
export class ContentsConverterThread {
  readonly #maxBytes: number;
  readonly #queue = pLimit(1);
  #worker: Worker | undefined;
  #onAnswer: (answer: JsonTaskReply | Error) => void = () => undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** @throws HttpError 400, 409, 413, 500, with a message that begins with `failure` */
  async run<Task extends keyof ContentsConverter>(
    task: Task,
    input: Parameters<ContentsConverter[Task]>[0],
    failure: string,
  ): Promise<ReturnType<ContentsConverter[Task]>> {
    const answer = await this.#queue(
      () =>
        new Promise<JsonTaskReply | Error>((resolve) => {
          this.#onAnswer = resolve;
          this.#thread().postMessage({ task, input } satisfies JsonTaskRequest);
        }),
    );
    if (answer instanceof Error) throw new HttpError(500, `${failure}: ${answer.message}`);
    if ('output' in answer) return answer.output as ReturnType<ContentsConverter[Task]>;
    throw new HttpError(answer.status, `${failure}: ${answer.error}`);
  }

  #thread(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = new Worker(SOURCE, { eval: true, workerData: this.#maxBytes });
    const end = (error: Error): void => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      this.#onAnswer(error);
    };
    worker.on('message', (answer: JsonTaskReply) => this.#onAnswer(answer));
    worker.on('error', end);
    worker.on('exit', () => end(new Error('the thread for files has ended')));
    worker.unref();
    this.#worker = worker;
    return worker;
  }
}
