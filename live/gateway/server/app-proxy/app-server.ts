import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import type { Logger } from 'pino';
import { NbosError } from '../../../../core/errors.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { listen } from '../../http/listen.ts';
import {
  errorPageContent,
  isTopLevelPageRequest,
  PLAIN_PAGE_CSP,
  pageHtml,
} from '../../http/plain-page.ts';
import { HttpError, toHttpError, unavailableError } from '../../http/responses.ts';
import type { User } from '../../users/known-users.ts';
import type { AuthResult, UserTokenStore } from '../../users/user-tokens.ts';
import {
  appAndGatewayUrlsFor,
  appPortOf,
  checkAppUrl,
  type WebAppServerSettings,
  whyNoApps,
} from './addresses.ts';
import { AppSessions } from './app-sessions.ts';
import { type AppSignInDependencies, authorizeAppRequest } from './app-sign-in.ts';
import { parseProxyTarget } from './proxy-target.ts';
import { type Exchange, type ProxiedRequest, relayToApp, upgradeExchange } from './relay.ts';
import { UserPortHttpAgent, type UserPortsDependencies } from './user-port-http-agent.ts';

const MAX_EXCHANGES_PER_USER = 512;
const EXPIRY_CHECK_MS = 10_000;
const OWN_HEADERS = {
  'content-type': 'text/plain; charset=utf-8',
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
};
const PAGE_HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': PLAIN_PAGE_CSP,
};

export interface AppServerDependencies
  extends WebAppServerSettings,
    UserPortsDependencies,
    Omit<AppSignInDependencies, 'visits' | 'extensionPrefix'> {
  /** serves the pages of users' extension servers, below `prefix` */
  extensionPages?:
    | { prefix: string; relay(user: User, request: ProxiedRequest): Promise<unknown> }
    | undefined;
  users: UserTokenStore;
  log: Logger;
  gatewayPort(): number;
  /** Makes a server with the gateway's certificate and limits. */
  newServer(listener: RequestListener): Server;
}

/**
 * Serves users' web apps, such as TensorBoard. An app is user content, so it gets another origin
 * than the gateway: a second port, which has no route of the gateway's.
 */
export class AppServer {
  readonly ports: UserPortHttpAgent;
  readonly visits: AppSessions;
  readonly server: Server;
  readonly #parts: AppServerDependencies;
  readonly #open = new Map<ServerResponse, AuthResult>();
  readonly #timer: PeriodicTimer;
  #port: Promise<number> | undefined;
  #isClosed = false;

  /** @throws NbosError config-bad-value */
  constructor(parts: AppServerDependencies) {
    checkAppUrl(parts);
    this.#parts = parts;
    this.ports = new UserPortHttpAgent(parts);
    this.visits = new AppSessions(parts.users);
    this.server = parts.newServer((request, response) =>
      this.#answer({ request, response, isUpgrade: false }),
    );
    this.server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      const exchange = upgradeExchange(request, socket, head);
      if (exchange) this.#answer(exchange);
    });
    const expire = (): void => this.#cut(({ endsAt }) => endsAt <= Date.now());
    this.#timer = new PeriodicTimer(EXPIRY_CHECK_MS, expire).unref();
  }

  /**
   * Opens a port that the operator has chosen. The default port opens at its first use instead, so
   * that it cannot keep another server from starting. `hasOpenPages` says that browsers may still
   * have pages from before this gateway's start.
   * @throws NbosError port-taken
   */
  async start(hasOpenPages: boolean): Promise<void> {
    if ((this.#isChosen || hasOpenPages) && whyNoApps(this.#parts) === '') await this.#listening();
  }

  /** @throws HttpError 503 if this site serves no apps */
  async addressesFor(request: IncomingMessage) {
    const why = this.#isClosed ? 'The gateway restarts' : whyNoApps(this.#parts);
    if (why !== '') throw unavailableError(why);
    const gateway = this.#parts.gatewayPort();
    return appAndGatewayUrlsFor(request, this.#parts, { apps: await this.#listening(), gateway });
  }

  users(): string[] {
    return Array.from(this.#open.values(), ({ user }) => user.id);
  }

  dropUser(id: string): void {
    this.visits.dropUser(id);
    this.#cut(({ user }) => user.id === id);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.stop();
    this.#cut(() => true);
    this.server.close().closeAllConnections();
    this.ports.destroy();
  }

  get #isChosen(): boolean {
    return Boolean(this.#parts.appUrl ?? this.#parts.appPort);
  }

  #listening(): Promise<number> {
    this.#port ??= this.#listen();
    return this.#port;
  }

  async #listen(): Promise<number> {
    const { host, log, gatewayPort } = this.#parts;
    const port = appPortOf(this.#parts, gatewayPort());
    await listen(this.server, { host, port }).catch(({ message }: Error) => {
      const hint = 'Choose another with --app-port.';
      if (this.#isChosen) throw new NbosError('port-taken', `web apps: ${message}`, hint);
      log.warn(`web apps get a random port, which a firewall may block: ${message}. ${hint}`);
      return listen(this.server, { host, port: 0 });
    });
    return (this.server.address() as AddressInfo).port;
  }

  #cut(isOver: (pass: AuthResult) => boolean): void {
    for (const [response, pass] of this.#open) if (isOver(pass)) response.destroy();
  }

  /** Whether `path` is the address of an app, or of a page of an extension server. */
  serves(path: string): boolean {
    return parseProxyTarget(path, this.#parts.extensionPages?.prefix) !== undefined;
  }

  /**
   * Runs `relay` for a user's request, which is cut off when her login ends.
   * @throws HttpError 400, 429
   */
  async whileOpen(pass: AuthResult, exchange: Exchange, relay: () => Promise<unknown>) {
    const { request, response, isUpgrade } = exchange;
    if (isUpgrade && request.headers.upgrade?.toLowerCase() !== 'websocket')
      throw new HttpError(400, 'A connection can only be upgraded to a WebSocket');
    if (this.users().filter((id) => id === pass.user.id).length >= MAX_EXCHANGES_PER_USER)
      throw new HttpError(429, 'Your apps have too many open requests');
    this.#open.set(response, pass);
    try {
      await relay();
    } finally {
      this.#open.delete(response);
    }
  }

  /** Answers with an error, or closes the connection if it is too late for that. */
  refuse({ request, response }: Exchange, error: unknown): void {
    const send = async (): Promise<void> => {
      if (response.headersSent) throw error;
      const refusal = toHttpError(error, this.#parts.log);
      const { status, message, headers } = refusal;
      const site =
        isTopLevelPageRequest(request) && (await this.addressesFor(request).catch(() => undefined));
      const page =
        site && (await pageHtml('This app did not open', errorPageContent(refusal, site.gateway)));
      response.writeHead(status, { ...OWN_HEADERS, ...(page && PAGE_HEADERS), ...headers });
      response.end(`${page || message}\n`);
    };
    send().catch(() => response.destroy());
  }

  #answer(exchange: Exchange): void {
    this.#serve(exchange).catch((error: unknown) => this.refuse(exchange, error));
  }

  async #serve(exchange: Exchange): Promise<void> {
    const { request, response } = exchange;
    const { extensionPages } = this.#parts;
    const addresses = await this.addressesFor(request);
    const admitted = await authorizeAppRequest(
      { ...this.#parts, visits: this.visits, extensionPrefix: extensionPages?.prefix },
      request,
      addresses,
    );
    if ('location' in admitted) {
      const { location, cookies = [] } = admitted;
      response.writeHead(307, { ...OWN_HEADERS, location, 'set-cookie': cookies }).end();
      return;
    }
    const { pass, target } = admitted;
    const proxied = { ...addresses, ...exchange, user: pass.user.id, target };
    await this.whileOpen(pass, exchange, () =>
      target.prefix === extensionPages?.prefix
        ? extensionPages.relay(pass.user, proxied)
        : relayToApp(this.ports, proxied),
    );
  }
}
