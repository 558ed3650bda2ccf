import { NbosError } from '../../../core/errors.ts';
import type { Grant, GrantWish } from '../../grants/grant.ts';
import type { AgentNotice, GatewayNotice } from '../../wire/messages.ts';

/** A link may lose the question or its answer. */
const AGAIN_MS = 1_000;

interface Question {
  wish: GrantWish;
  settle(answer: Grant | Error): void;
}

/**
 * Asks the gateway what a process gets. Without a gateway a start waits, since a guess could give a
 * user's code the rights of another; no cell can start meanwhile anyway.
 */
export class AskedGrants {
  readonly #tell: (notice: AgentNotice) => void;
  readonly #open = new Map<number, Question>();
  /** whether the gateway gives grants; undefined until it has spoken */
  #isGiven: boolean | undefined;
  /** An answer to an agent before this one must fit no question. */
  #ids = Date.now();
  readonly #timer = setInterval(() => this.#askAll(), AGAIN_MS).unref();

  /** `tell` must drop what it cannot send now. */
  constructor(tell: (notice: AgentNotice) => void) {
    this.#tell = tell;
  }

  /**
   * A kernel that is refused asks on, since an account or an environment may come back, and the
   * gateway tells its user. A prewarmed process rejects `kernel-failed`. Both reject `kernel-died`
   * once `stop` is aborted.
   */
  of(wish: GrantWish, stop: AbortSignal): Promise<Grant> {
    return new Promise((resolve, reject) => {
      const id = ++this.#ids;
      const stopped = (): void => settle(new NbosError('kernel-died', 'the start was given up'));
      const settle = (answer: Grant | Error): void => {
        this.#open.delete(id);
        stop.removeEventListener('abort', stopped);
        if (answer instanceof Error) reject(answer);
        else resolve(answer);
      };
      this.#open.set(id, { wish, settle });
      stop.addEventListener('abort', stopped);
      if (stop.aborted) stopped();
      else this.#ask(id, { wish, settle });
    });
  }

  #ask(id: number, { wish, settle }: Question): void {
    if (this.#isGiven === false) settle({});
    else if (this.#isGiven) this.#tell({ t: 'want-grant', id, wish });
  }

  #askAll(): void {
    for (const [id, question] of this.#open) this.#ask(id, question);
  }

  /** The gateway has said whether it gives grants; those of 0.1 do not. */
  greeted(isGiven: boolean): void {
    this.#isGiven = isGiven;
    this.#askAll();
  }

  take({ id, grant, refusal = '' }: Extract<GatewayNotice, { t: 'grant' }>): void {
    const question = this.#open.get(id);
    if (grant !== undefined || question?.wish.kernel === undefined)
      question?.settle(grant ?? new NbosError('kernel-failed', refusal));
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
