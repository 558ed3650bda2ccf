import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { withTimeout } from '../../../../util/async/with-timeout.ts';
import { forkSiblingModule } from '../../../protocol/grants/child-as-account.ts';
import type { UnixAccount } from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { HttpError, unavailableError } from '../../http/responses.ts';
import {
  type AccountProcessCall,
  type AccountProcessReply,
  type BrokerSettings,
  receiveFramedMessages,
  sendFramedMessage,
} from './protocol.ts';

type Limits = Pick<HttpLimits, 'accountProcesses' | 'accountIdleMs' | 'accountAnswerMs'>;

const NO_BROKER = 'The process that acts for Unix accounts has ended: restart the gateway';

interface BrokerAnswer {
  socket?: Socket | undefined;
  expiresAt?: number;
  failure?: string;
}

/** The gateway's connection to the process that accesses files as one Unix account. */
interface Served {
  socket: Promise<Socket>;
  /** callbacks for the results of pending calls, by call id */
  waiting: Map<number, (outcome: AccountProcessReply) => void>;
  /** how many of the pending calls only wait for a file to change, and so may be cut off */
  watches: number;
  idle?: NodeJS.Timeout;
}

/**
 * One process for each account whose files are in use. The operating system decides what it may
 * do, so ACLs, quotas and NFS servers that squash root all apply.
 */
export class AccountFileProcessPool {
  readonly #broker: ChildProcess;
  readonly #limits: Limits;
  /** the running processes by account, the least recently used first */
  readonly #served = new Map<string, Served>();
  /** pending requests to the broker, by id */
  readonly #asked = new Map<number, (answer: BrokerAnswer) => void>();
  #ids = 0;

  private constructor(broker: ChildProcess, limits: Limits) {
    this.#broker = broker;
    this.#limits = limits;
    broker.on('message', ({ id, ...answer }: BrokerAnswer & { id: number }, socket) => {
      this.#asked.get(id)?.({ ...answer, socket: socket as Socket | undefined });
      this.#asked.delete(id);
    });
    broker.on('error', () => {});
    broker.on('disconnect', () => {
      for (const answer of this.#asked.values()) answer({ failure: NO_BROKER });
    });
    broker.unref();
    broker.channel?.unref();
  }

  /** Starts the broker, which spawns the processes of accounts. Must be called as root. */
  static async start(settings: BrokerSettings, limits: Limits): Promise<AccountFileProcessPool> {
    const broker = forkSiblingModule(import.meta.url, 'broker', [
      'ignore',
      'ignore',
      'inherit',
      'ipc',
    ]);
    broker.send(settings);
    await Promise.race([once(broker, 'message'), once(broker, 'disconnect')]);
    return new AccountFileProcessPool(broker, limits);
  }

  /** When an account expires, in ms since the epoch. @throws HttpError 503 */
  async expiryOf(name: string): Promise<number | undefined> {
    const { expiresAt, failure } = await this.#ask(name);
    if (failure === undefined) return expiresAt;
    throw unavailableError(`The expiry of the account ${name} cannot be read: ${failure}`);
  }

  /** Asks the broker to start a process for an Account or, given a name, for its expiry. */
  async #ask(account: UnixAccount | string): Promise<BrokerAnswer> {
    if (!this.#broker.connected) return { failure: NO_BROKER };
    const id = ++this.#ids;
    this.#broker.send({ id, account });
    return new Promise((resolve) => this.#asked.set(id, resolve));
  }

  /**
   * Runs a call in the account's process.
   * @throws HttpError as the call does, and 503 if the process fails
   */
  async call(account: UnixAccount, call: AccountProcessCall): Promise<unknown> {
    const { accountAnswerMs, accountIdleMs } = this.#limits;
    const key = JSON.stringify(account);
    const served = this.#served.get(key) ?? this.#start(key, account);
    this.#served.delete(key);
    this.#served.set(key, served);
    clearTimeout(served.idle);
    const isWatch = call.name === 'nextStamp';
    if (isWatch) served.watches++;
    const id = ++this.#ids;
    const outcome = new Promise<AccountProcessReply>((resolve) => served.waiting.set(id, resolve));
    const answered = served.socket.then((socket) => {
      sendFramedMessage(socket, { id, ...call });
      return outcome;
    });
    try {
      const { value, refusal } = await withTimeout(answered, accountAnswerMs, () => {
        this.#end(key, served);
        return unavailableError(
          `The files of ${account.name} gave no answer in ${accountAnswerMs} ms`,
        );
      });
      if (refusal === undefined) return value;
      throw new HttpError(refusal.status, refusal.message);
    } finally {
      served.waiting.delete(id);
      if (isWatch) served.watches--;
      if (served.waiting.size === 0)
        served.idle = setTimeout(() => this.#end(key, served), accountIdleMs).unref();
    }
  }

  #start(key: string, account: UnixAccount): Served {
    if (!this.#broker.connected) throw unavailableError(NO_BROKER);
    if (this.#served.size >= this.#limits.accountProcesses) {
      const idle = [...this.#served].find(([, { waiting, watches }]) => waiting.size === watches);
      if (idle === undefined)
        throw unavailableError('Too many users work on files (accountProcesses)');
      this.#end(...idle);
    }
    const socket = this.#ask(account).then(({ socket, failure = 'it has ended' }) => {
      if (socket === undefined) {
        this.#end(key, served);
        throw unavailableError(`No process could be started as ${account.name}: ${failure}`);
      }
      receiveFramedMessages<AccountProcessReply>(socket, (outcome) =>
        served.waiting.get(outcome.id)?.(outcome),
      );
      return socket.on('error', () => {}).on('close', () => this.#end(key, served));
    });
    const served: Served = { socket, waiting: new Map(), watches: 0 };
    return served;
  }

  #end(key: string, served: Served): void {
    if (this.#served.get(key) === served) this.#served.delete(key);
    served.socket.then(
      (socket) => socket.destroy(),
      () => undefined,
    );
    const refusal = { status: 503, message: 'The process for your files has ended' } as const;
    for (const [id, resolve] of served.waiting) resolve({ id, refusal });
  }
}
