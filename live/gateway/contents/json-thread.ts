import { readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import pLimit from 'p-limit';
import { Refusal } from '../http/responses.ts';
import type { JsonTasks } from './json-tasks.ts';
import type { TaskAnswer, TaskOrder } from './json-worker.ts';

const BUILT = import.meta.url.endsWith('.ts') ? '../../../dist' : '../../..';
/** Read now, because a gateway that has dropped root may be unable to read its own files. */
const SOURCE = readFileSync(new URL(`${BUILT}/bundle/json-worker.cjs`, import.meta.url), 'utf8');

/**
 * Runs JsonTasks in a worker thread, which starts on first use. Parsing megabytes of notebook would
 * block the gateway's event loop. Tasks are sent one by one, so that a task which ends the thread
 * fails nobody else's.
 */
export class ContentsThread {
  readonly #maxBytes: number;
  readonly #queue = pLimit(1);
  #worker: Worker | undefined;
  #onAnswer: (answer: TaskAnswer | Error) => void = () => undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** @throws Refusal 400, 409, 413, 500, with a message that begins with `failure` */
  async run<Task extends keyof JsonTasks>(
    task: Task,
    input: Parameters<JsonTasks[Task]>[0],
    failure: string,
  ): Promise<ReturnType<JsonTasks[Task]>> {
    const answer = await this.#queue(
      () =>
        new Promise<TaskAnswer | Error>((resolve) => {
          this.#onAnswer = resolve;
          this.#thread().postMessage({ task, input } satisfies TaskOrder);
        }),
    );
    if (answer instanceof Error) throw new Refusal(500, `${failure}: ${answer.message}`);
    if ('output' in answer) return answer.output as ReturnType<JsonTasks[Task]>;
    throw new Refusal(answer.status, `${failure}: ${answer.error}`);
  }

  #thread(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = new Worker(SOURCE, { eval: true, workerData: this.#maxBytes });
    const end = (error: Error): void => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      this.#onAnswer(error);
    };
    worker.on('message', (answer: TaskAnswer) => this.#onAnswer(answer));
    worker.on('error', end);
    worker.on('exit', () => end(new Error('the thread for files has ended')));
    worker.unref();
    this.#worker = worker;
    return worker;
  }
}
