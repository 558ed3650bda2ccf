import { parentPort, workerData } from 'node:worker_threads';
import type { NbosError } from '../../../core/errors.ts';
import { JsonTasks } from './json-tasks.ts';

/** The thread of ContentsThread. `npm run build` bundles it into one script. */

export interface TaskOrder {
  task: keyof JsonTasks;
  input: unknown;
}

export type TaskAnswer = { output: unknown } | { error: string; status: 400 | 409 | 413 };

const tasks = new JsonTasks(workerData);

parentPort!.on('message', ({ task, input }: TaskOrder) => {
  const answer = (message: TaskAnswer, moved: ArrayBuffer[] = []): void =>
    parentPort!.postMessage(message, moved);
  try {
    const output = tasks[task](input as never);
    answer({ output }, output.data ? [output.data.buffer as ArrayBuffer] : []);
  } catch (error) {
    const { code, message, hint } = error as NbosError;
    if (code === 'file-too-large') answer({ error: `${message}. ${hint}`, status: 413 });
    else answer({ error: message, status: code === 'file-corrupt' ? 409 : 400 });
  }
});
