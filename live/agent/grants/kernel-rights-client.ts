import { NbosError } from '../../../core/errors.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type {
  GrantRequest,
  KernelRightsAndSecrets,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { AgentNotification, GatewayNotification } from '../../protocol/wire/messages.ts';

/** Interval of repeating unanswered requests to the gateway, since the link may lose messages. */
const AGAIN_MS = 1_000;

/** A host's own check of a grant. */
interface HostCheck {
  admit(grant: KernelRightsAndSecrets): Promise<KernelRightsAndSecrets>;
}

interface Question {
  wish: GrantRequest;
  /** Whether to repeat the request after the gateway has refused it. */
  persists: boolean;
  settle(answer: KernelRightsAndSecrets | Error): void;
}

/**
 * Asks the gateway for each process's grant: its Unix account, environment and secrets. Without a
 * gateway the process waits, because a guess could give one user's code another's rights. No cell
 * can start meanwhile anyway.
 */
export class GrantClient {
  readonly #notify: (notice: AgentNotification) => void;
  readonly #host: HostCheck | undefined;
  readonly #open = new Map<number, Question>();
  /**
   * Whether the gateway answers requests for a process's account, environment and secrets.
   * Undefined until the gateway's first message.
   */
  #isGiven: boolean | undefined;
  /**
   * Last request id. Starts at the current time, so that answers meant for an earlier agent match
   * no request of this one.
   */
  #ids = Date.now();
  readonly #timer = new PeriodicTimer(AGAIN_MS, () => this.#askAll()).unref();

  /** `notify` sends a message to the gateway. It must not buffer, because this class retries. */
  constructor(notify: (notice: AgentNotification) => void, host?: HostCheck) {
    this.#notify = notify;
    this.#host = host;
  }

  /**
   * Asks the gateway for a process's account, environment and secrets. A refused request for a
   * kernel is repeated, since a missing account or environment may return; the gateway informs the
   * user. For a prewarmed or temporary process, a refusal rejects `kernel-failed`. Rejects
   * `kernel-died` once `stop` is aborted, and `account-refused` if this host refuses the account.
   */
  of(wish: GrantRequest, stop: AbortSignal, isTemporary = false): Promise<KernelRightsAndSecrets> {
    return new Promise((resolve, reject) => {
      const id = ++this.#ids;
      const stopped = (): void => settle(new NbosError('kernel-died', 'the start was cancelled'));
      const settle = (answer: KernelRightsAndSecrets | Error): void => {
        this.#open.delete(id);
        stop.removeEventListener('abort', stopped);
        if (answer instanceof Error) reject(answer);
        else resolve(this.#host?.admit(answer) ?? answer);
      };
      const question = { wish, settle, persists: wish.kernel !== undefined && !isTemporary };
      this.#open.set(id, question);
      stop.addEventListener('abort', stopped);
      if (stop.aborted) stopped();
      else this.#ask(id, question);
    });
  }

  #ask(id: number, { wish, settle }: Question): void {
    if (this.#isGiven === false) settle({});
    else if (this.#isGiven) this.#notify({ t: 'want-grant', id, wish });
  }

  #askAll(): void {
    for (const [id, question] of this.#open) this.#ask(id, question);
  }

  /**
   * Records whether the gateway answers requests for accounts, environments and secrets (release
   * 0.1 does not), and repeats the unanswered requests.
   */
  greeted(isGiven: boolean): void {
    this.#isGiven = isGiven;
    this.#askAll();
  }

  take({ id, grant, refusal = '' }: Extract<GatewayNotification, { t: 'grant' }>): void {
    const question = this.#open.get(id);
    if (grant !== undefined || !question?.persists)
      question?.settle(grant ?? new NbosError('kernel-failed', refusal));
  }

  close(): void {
    this.#timer.stop();
  }
}
