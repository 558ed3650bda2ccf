import { ERROR_CODES, type ErrorCode, NbosError } from '../../../core/errors.ts';
import { PendingRequests } from '../../../util/async/pending-requests.ts';
import type { WireMessageHead } from './codec.ts';

/** The answer to request `rq`. The type of `value` depends on the kind of request. */
export interface WireAnswer extends WireMessageHead {
  t: 'answer';
  rq: number;
  ok: boolean;
  code?: string;
  message?: string;
  hint?: string;
  value?: unknown;
}

/** Tracks pending requests on any number of links. Each fails on timeout or with its link. */
export class RequestTracker {
  readonly #waiting = new PendingRequests<string, unknown>();
  #next = 0;

  /**
   * Sends the request `head` with a new request id, and waits for the answer. `send` must return
   * false if there is no connection. Rejects with the peer's error, `link-timeout` or `link-lost`.
   */
  ask(
    link: string,
    head: WireMessageHead,
    send: (head: WireMessageHead) => boolean,
    timeoutMs: number,
  ): Promise<unknown> {
    const rq = ++this.#next;
    const late = (): NbosError =>
      new NbosError(
        'link-timeout',
        `${link} did not answer '${head.t}' within ${timeoutMs} ms`,
        'The host may be overloaded or cut off; `nbos status` shows which hosts are up.',
      );
    return this.#waiting.expect(link, rq, timeoutMs, late, () => {
      if (!send({ ...head, rq })) throw lost(link, head.t);
    });
  }

  /** Settles a request. Ignores answers that are late, duplicated or from the wrong link. */
  settle(link: string, answer: WireAnswer): void {
    const waiting = this.#waiting.take(link, answer.rq);
    if (answer.ok) waiting?.resolve(answer.value);
    else waiting?.reject(errorIn(answer));
  }

  /** Rejects all pending requests of a lost link. */
  failAll(link: string): void {
    for (const { reject } of this.#waiting.takeAll(link)) reject(lost(link, 'request'));
  }
}

export function answerOk(rq: number, value?: unknown): WireAnswer {
  return value === undefined ? { t: 'answer', rq, ok: true } : { t: 'answer', rq, ok: true, value };
}

export function answerError(rq: number, error: unknown): WireAnswer {
  if (error instanceof NbosError) {
    const { code, message, hint } = error;
    return { t: 'answer', rq, ok: false, code, message, hint };
  }
  const message = error instanceof Error ? error.message : String(error);
  return { t: 'answer', rq, ok: false, code: 'agent-failed', message };
}

function errorIn({ code, message, hint }: WireAnswer): NbosError {
  const known = code !== undefined && Object.hasOwn(ERROR_CODES, code);
  return new NbosError(known ? (code as ErrorCode) : 'agent-failed', message ?? '', hint ?? '');
}

function lost(link: string, what: string): NbosError {
  return new NbosError(
    'link-lost',
    `there is no link to ${link} for '${what}'`,
    'It is retried automatically; `nbos status` shows which hosts are up.',
  );
}
