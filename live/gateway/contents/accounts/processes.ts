import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { forkBeside } from '../../../grants/as-account.ts';
import type { Account } from '../../../grants/grant.ts';
import { within } from '../../../within.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { Refusal, unavailable } from '../../http/responses.ts';
import { type BrokerSettings, type Call, type Outcome, receive, send } from './channel.ts';

type Limits = Pick<HttpLimits, 'accountProcesses' | 'accountIdleMs' | 'accountAnswerMs'>;

const NO_BROKER = 'The process that acts for Unix accounts has ended: restart the gateway';

/** The gateway's end of one account's process. */
interface Served {
  socket: Promise<Socket>;
  /** by id of the call */
  waiting: Map<number, (outcome: Outcome) => void>;
  idle?: NodeJS.Timeout;
}

/**
 * One process for each account whose files are in use. The operating system decides what it may
 * do, so ACLs, quotas and NFS servers that squash root all apply.
 */
export class AccountProcesses {
  readonly #broker: ChildProcess;
  readonly #limits: Limits;
  /** by account, the least recently used first */
  readonly #served = new Map<string, Served>();
  readonly #starting = new Map<number, (socket: Socket | string) => void>();
  #ids = 0;

  private constructor(broker: ChildProcess, limits: Limits) {
    this.#broker = broker;
    this.#limits = limits;
    broker.on('message', ({ id, failure }: { id: number; failure?: string }, socket) => {
      this.#starting.get(id)?.((socket as Socket | undefined) ?? failure ?? 'it has ended');
      this.#starting.delete(id);
    });
    broker.on('error', () => {});
    broker.on('disconnect', () => {
      for (const started of this.#starting.values()) started(NO_BROKER);
    });
    broker.unref();
    broker.channel?.unref();
  }

  /** Must be called as root. */
  static async start(settings: BrokerSettings, limits: Limits): Promise<AccountProcesses> {
    const broker = forkBeside(import.meta.url, 'broker', ['ignore', 'ignore', 'inherit', 'ipc']);
    broker.send(settings);
    await Promise.race([once(broker, 'message'), once(broker, 'disconnect')]);
    return new AccountProcesses(broker, limits);
  }

  /** @throws Refusal as the call does, and 503 when the process fails */
  async call(account: Account, call: Call): Promise<unknown> {
    const { accountAnswerMs, accountIdleMs } = this.#limits;
    const key = JSON.stringify(account);
    const served = this.#served.get(key) ?? this.#start(key, account);
    this.#served.delete(key);
    this.#served.set(key, served);
    clearTimeout(served.idle);
    const id = ++this.#ids;
    const outcome = new Promise<Outcome>((resolve) => served.waiting.set(id, resolve));
    const answered = served.socket.then((socket) => {
      send(socket, { id, ...call });
      return outcome;
    });
    try {
      const { value, refusal } = await within(answered, accountAnswerMs, () => {
        this.#end(key, served);
        return unavailable(`The files of ${account.name} gave no answer in ${accountAnswerMs} ms`);
      });
      if (refusal === undefined) return value;
      throw new Refusal(refusal.status, refusal.message);
    } finally {
      served.waiting.delete(id);
      if (served.waiting.size === 0)
        served.idle = setTimeout(() => this.#end(key, served), accountIdleMs).unref();
    }
  }

  #start(key: string, account: Account): Served {
    if (!this.#broker.connected) throw unavailable(NO_BROKER);
    if (this.#served.size >= this.#limits.accountProcesses) {
      const idle = [...this.#served].find(([, { waiting }]) => waiting.size === 0);
      if (idle === undefined) throw unavailable('Too many users work on files (accountProcesses)');
      this.#end(...idle);
    }
    const id = ++this.#ids;
    const started = new Promise<Socket | string>((resolve) => this.#starting.set(id, resolve));
    this.#broker.send({ id, account });
    const socket = started.then((socket) => {
      if (typeof socket === 'string') {
        this.#end(key, served);
        throw unavailable(`No process could be started as ${account.name}: ${socket}`);
      }
      receive<Outcome>(socket, (outcome) => served.waiting.get(outcome.id)?.(outcome));
      return socket.on('error', () => {}).on('close', () => this.#end(key, served));
    });
    const served: Served = { socket, waiting: new Map() };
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
