import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { whyClaimRejected } from '../../protocol/keys/key-proof.ts';
import { AllowList, type KeyPair } from '../../protocol/keys/keys.ts';
import { AgentLinks } from '../../protocol/wire/agent-links.ts';
import { listen } from '../http/listen.ts';
import type { HttpError } from '../http/responses.ts';

/** The addresses and keys with which a gateway listens while it is not the leader. */
export interface StandbyOptions {
  data: string;
  keys: KeyPair;
  /** the address on which the standby listens for hosts */
  endpoint: string;
  /** the address on which the standby listens for clients */
  http: { host: string; port: number; tls?: { cert: string; key: string } };
  /** the response to every client request */
  refusal: HttpError;
  onHello(): void;
  log: Logger;
}

/** A gateway that is not the leader: it accepts host connections and refuses client requests. */
export class StandbyGateway {
  readonly links: AgentLinks;
  readonly #server: Server;

  private constructor(links: AgentLinks, server: Server) {
    this.links = links;
    this.#server = server;
  }

  /** @throws NbosError port-taken */
  static async open(options: StandbyOptions): Promise<StandbyGateway> {
    const { data, keys, endpoint, http, refusal, onHello, log } = options;
    const allowed = new AllowList(join(data, 'keys'));
    const server = await refusing(http, refusal);
    try {
      const links = await new AgentLinks({
        endpoint,
        keys,
        allowed,
        log,
        refusal: (hello) => whyClaimRejected(hello, keys, allowed, 'agent'),
        onHello,
        // A standby ignores notices, because hosts report everything again once a gateway leads.
        onNotice: () => undefined,
        onLost: () => undefined,
      }).open();
      return new StandbyGateway(links, server);
    } catch (error) {
      server.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    this.links.close();
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#server.closeAllConnections();
    await closed;
  }
}

function refusing(
  { host, port, tls }: StandbyOptions['http'],
  refusal: HttpError,
): Promise<Server> {
  const { status, headers, body } = refusal;
  const listener: RequestListener = (request, response) => {
    request.resume();
    response.writeHead(status, { ...headers, 'content-type': 'application/json' });
    response.end(JSON.stringify({ status: 'standby', ...body }));
  };
  const server = tls === undefined ? createServer(listener) : createTlsServer(tls, listener);
  return listen(server, { host, port }).then(() => server);
}
