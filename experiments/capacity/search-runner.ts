import { deserializeError } from '../run/worker-loop.ts';
import { MAX_TIMEOUT_MS, runPool, workerScript } from '../run/worker-pool.ts';

/** How the searches of a plan are carried out. Their results do not depend on it. */
export interface SearchOptions {
  /** the most searches at once, each in a worker process; up to 1, they run in this process */
  readonly jobs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
}

/** A kind of search. Its question and answer are plain data, and worker.ts lists it. */
export interface CapacitySearchTask<Question, Answer> {
  readonly name: string;
  perform(question: Question, signal?: AbortSignal): Promise<Answer>;
}

/** Answers independent questions, in their order. Throws the error of a search that fails. */
export async function runSearches<Question, Answer>(
  search: CapacitySearchTask<Question, Answer>,
  questions: readonly Question[],
  { jobs = 0, signal, onProgress }: SearchOptions,
): Promise<Answer[]> {
  const answers: Answer[] = [];
  if (Math.min(jobs, questions.length) <= 1) {
    for (const question of questions) {
      onProgress?.(answers.length, questions.length);
      answers.push(await search.perform(question, signal));
    }
    return answers;
  }
  let failure: Error | undefined;
  await runPool<number, Answer>([...questions.keys()], {
    jobs,
    signal,
    onProgress,
    timeoutMs: MAX_TIMEOUT_MS,
    worker: workerScript(import.meta.url),
    forwardsOutput: true,
    orderOf: (at) => ({ name: search.name, question: questions[at] }),
    onDone: (at, answer) => {
      answers[at] = answer;
    },
    onFailure: (_, error) => {
      failure = deserializeError(error);
      return false;
    },
  });
  if (failure !== undefined) throw failure;
  return answers;
}
