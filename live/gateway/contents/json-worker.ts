import { parentPort, workerData } from 'node:worker_threads';
import type { NbosError } from '../../../core/errors.ts';
import { ContentsConverter } from './contents-converter.ts';

/** The thread of ContentsConverterThread. `npm run build` bundles it into one script. */

export interface JsonTaskRequest {
  task: keyof ContentsConverter;
  input: unknown;
}

export type JsonTaskReply = { output: unknown } | { error: string; status: 400 | 409 | 413 };

const tasks = new ContentsConverter(workerData);

parentPort!.on('message', ({ task, input }: JsonTaskRequest) => {
  const answer = (message: JsonTaskReply, moved: ArrayBuffer[] = []): void =>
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
