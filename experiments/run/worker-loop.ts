import { type ErrorCode, NbosError } from '../../core/errors.ts';
import { toOutOfMemoryError } from './heap-limits.ts';

/** Callbacks through which a run reports progress and warnings. */
export interface RunCallbacks {
  readonly onProgress: (done: number, total: number) => void;
  readonly onWarning: (text: string) => void;
  readonly signal?: AbortSignal | undefined;
}

/** A message from a worker process to its parent about the run in progress. */
export type RunWorkerMessage<Outcome> =
  | { readonly kind: 'progress'; readonly done: number; readonly total: number }
  | { readonly kind: 'warning'; readonly text: string }
  | { readonly kind: 'done'; readonly outcome: Outcome }
  | { readonly kind: 'failed'; readonly error: SerializedError };

/** An error as plain data, so that a worker process can send it to its parent. */
export interface SerializedError {
  readonly code: ErrorCode | '';
  readonly message: string;
  readonly hint: string;
  /** the error's stack trace; '' for an expected error, such as invalid input */
  readonly stack: string;
  /** the exception behind this error, such as the one that a policy threw */
  readonly cause?: Pick<Error, 'name' | 'message' | 'stack'>;
}

const PROGRESS_MS = 200;

/**
 * A worker process's main loop: calls `perform` for each message from the parent process, and sends
 * back progress and the result. Exits when the parent disconnects.
 */
export function serveWorkerRequests<Order, Outcome>(
  perform: (order: Order, news: RunCallbacks) => Promise<Outcome>,
): void {
  // Ignore Ctrl-C: the parent stops its workers, and exiting here would look like a crash.
  process.on('SIGINT', () => undefined);
  process.on('disconnect', () => process.exit(0));
  process.on('message', async (order: Order) => {
    let sentAt = 0;
    try {
      const outcome = await perform(order, {
        onProgress(done, total) {
          const now = performance.now();
          if (now - sentAt < PROGRESS_MS) return;
          sentAt = now;
          send({ kind: 'progress', done, total });
        },
        onWarning: (text) => send({ kind: 'warning', text }),
      });
      send({ kind: 'done', outcome });
    } catch (error) {
      send({ kind: 'failed', error: serializeError(error) });
    }
  });
}

function send(message: RunWorkerMessage<unknown>): void {
  // Ignore send errors: if the parent has exited, the `disconnect` handler ends this process.
  process.send?.(message, undefined, {}, () => undefined);
}

/** Rebuilds the cause of a worker's error, as options for the constructor of an error. */
export function causeOf({ cause }: SerializedError): ErrorOptions {
  return cause === undefined ? {} : { cause: Object.assign(new Error(), cause) };
}

/** Rebuilds a worker's error, as it would have been thrown in this process. */
export function deserializeError(error: SerializedError): NbosError {
  const { code, message, hint, stack } = error;
  const text = stack === '' ? message : `${message}\n${stack}`;
  return new NbosError(code || 'experiment-failed', text, hint, causeOf(error));
}

export function serializeError(thrown: unknown): SerializedError {
  const error = toOutOfMemoryError(thrown) ?? thrown;
  if (error instanceof NbosError) {
    const isBug = error.code === 'invariant-violated';
    const stack = isBug ? (error.stack ?? '') : '';
    const { code, message, hint, cause } = error;
    const plain = { code, message, hint, stack };
    if (!(cause instanceof Error)) return plain;
    return {
      ...plain,
      cause: { name: cause.name, message: cause.message, stack: cause.stack ?? '' },
    };
  }
  const { message, stack } = error instanceof Error ? error : new Error(String(error));
  return { code: '', message, hint: '', stack: stack ?? '' };
}
