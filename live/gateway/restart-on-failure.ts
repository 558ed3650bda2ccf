import { setTimeout as sleep } from 'node:timers/promises';
import pLimit from 'p-limit';
import { NbosError } from '../../core/errors.ts';
import { endpointOf } from '../protocol/wire/addresses.ts';
import type { AdminService } from './admin.ts';
import {
  assertPolicyRunsLive,
  type ChangeableSettings,
  type Gateway,
  type GatewayOptions,
  startGateway,
} from './gateway.ts';
import { GATEWAY_LIMITS } from './limits.ts';
import { refuseInsecureBind } from './server/api/serve.ts';

const PORT_MS = 10_000;
const AGAIN_MS = 100;

export interface RestartingGatewayOptions extends Omit<GatewayOptions, 'onBroken'> {
  /** Called when the scheduler has failed too often, or a restart has failed. Serving has ended. */
  onGivenUp: (error: unknown) => void;
}

/**
 * A gateway that restarts itself on the same addresses when its scheduler fails. Agents and cells
 * keep running, and the new instance rebuilds its state from the agents' reports.
 */
export class RestartingGateway implements Gateway {
  #options: RestartingGatewayOptions;
  #current!: Gateway;
  #restarts: number[] = [];
  readonly #startQueue = pLimit(1);
  #isClosed = false;

  private constructor(options: RestartingGatewayOptions) {
    this.#options = options;
  }

  /** @throws NbosError as startGateway */
  static async start(options: RestartingGatewayOptions): Promise<RestartingGateway> {
    const kept = new RestartingGateway(options);
    const first = kept.#start(options);
    // If the scheduler fails during startup, the restart must wait for startup to finish.
    void kept.#startQueue(() => first.catch(() => undefined));
    kept.#current = await first;
    return kept;
  }

  async #start(options: RestartingGatewayOptions): Promise<Gateway> {
    const { leadership, http, linkHost = '127.0.0.1', linkPort } = options;
    const onBroken = (error: unknown): void => this.#broken(error);
    if (leadership === undefined) return startGateway({ ...options, onBroken });
    // Report configuration errors now, not when this standby has to take over.
    assertPolicyRunsLive(options);
    refuseInsecureBind(http);
    const { hosts, lost } = await leadership.gained({
      endpoint: endpointOf({ host: linkHost, port: linkPort }),
      http,
    });
    void lost.then(onBroken);
    const all = [...new Set([...options.hosts, ...hosts])];
    return retryWhilePortTaken(() => startGateway({ ...options, hosts: all, onBroken }));
  }

  #broken(error: unknown): void {
    const { log, onGivenUp } = this.#options;
    // Sleep before restarting: a gateway that failed during startup is not in `#current` yet, so
    // it could not be closed.
    void this.#startQueue(async () => {
      try {
        await sleep(AGAIN_MS);
        await this.#again(error);
      } catch (reason) {
        log.error({ err: reason }, 'the gateway could not start again');
        onGivenUp(reason);
      }
    });
  }

  async #again(error: unknown): Promise<void> {
    const now = performance.now();
    const { schedulerFailures, schedulerFailuresMs } = {
      ...GATEWAY_LIMITS,
      ...this.#options.limits,
    };
    // Losing leadership does not count as a failure.
    const isLost = error instanceof NbosError && error.code === 'no-quorum';
    if (!isLost)
      this.#restarts = [...this.#restarts.filter((at) => now - at < schedulerFailuresMs), now];
    if (this.#isClosed) return;
    if (this.#restarts.length > schedulerFailures) throw error;
    const { port, linkPort, token } = this.#current;
    await this.#current.close(false);
    const { http, log } = this.#options;
    const options = { ...this.#options, http: { ...http, port }, linkPort, token };
    this.#current = await retryWhilePortTaken(() => this.#start(options));
    log.warn('the gateway has started again, from what its hosts report');
  }

  get url(): string {
    return this.#current.url;
  }

  get port(): number {
    return this.#current.port;
  }

  get linkPort(): number {
    return this.#current.linkPort;
  }

  get token(): string {
    return this.#current.token;
  }

  get admin(): AdminService {
    return this.#current.admin;
  }

  get recovered(): Promise<void> {
    return this.#current.recovered;
  }

  change(now: ChangeableSettings): void {
    const { http, limits } = this.#options;
    // A new certificate must not undo limits that were changed before.
    this.#current.change({ ...now, limits: { ...limits, ...now.limits } });
    const next = now.tls === undefined ? http : { ...http, tls: now.tls };
    this.#options = { ...this.#options, http: next, limits: { ...limits, ...now.limits } };
  }

  async close(graceful: boolean): Promise<void> {
    this.#isClosed = true;
    this.#options.leadership?.close();
    await this.#startQueue(() => undefined);
    await this.#current.close(graceful);
  }
}

/** Retries `start` while its port is taken: a port that was just closed is freed with a delay. */
export async function retryWhilePortTaken<T>(start: () => Promise<T>): Promise<T> {
  for (const late = performance.now() + PORT_MS; ; await sleep(AGAIN_MS))
    try {
      return await start();
    } catch (reason) {
      const isTaken = reason instanceof NbosError && reason.code === 'port-taken';
      if (!isTaken || performance.now() > late) throw reason;
    }
}
