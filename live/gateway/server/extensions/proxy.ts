import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { isBrowserNavigation } from '../../http/authenticator.ts';
import type { ApiContext, Route } from '../../http/responses.ts';
import type { User } from '../../users/known-users.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import type { AppServer } from '../app-proxy/app-server.ts';
import { headersForApp, headersForBrowser } from '../app-proxy/headers.ts';
import { type Exchange, type ProxiedRequest, relay, upgradeExchange } from '../app-proxy/relay.ts';
import { redirectToApps, withoutCredentials } from '../app-proxy/routes.ts';
import type { ExtensionServers } from './extension-servers.ts';
import { headersForExtensionServer, headersForLabPage } from './headers.ts';

/** Paths that stay the gateway's, although it has no route for them. */
const OURS =
  /^\/(nbos|proxy|lab|doc|web|files|terminals|login|logout|api\/(contents|kernels|kernelspecs|sessions|terminals|events|shutdown))(\/|$)/;
const NAME = 'Your extension server';

/** Passes the requests that the gateway has no route for to their user's extension server. */
export class ExtensionProxy {
  readonly #servers: ExtensionServers;
  readonly #apps: AppServer;

  constructor(servers: ExtensionServers, apps: AppServer) {
    this.#servers = servers;
    this.#apps = apps;
  }

  async takes(path: string): Promise<boolean> {
    return !OURS.test(path) && this.#servers.offers();
  }

  routes(): Route[] {
    const handle = async (context: ApiContext): Promise<Response> =>
      context.json({ problems: await this.#servers.problemsOf(context.get('user')) });
    return [{ method: 'GET', path: '/nbos/extensions', handle }];
  }

  /** A page is sent on to the origin of apps. A download or a script's request is answered here. */
  async answer(context: ApiContext): Promise<Response> {
    const { incoming: request, outgoing: response } = context.env;
    context.set('route', 'extension');
    if (isBrowserNavigation(request) && request.headers['sec-fetch-dest'] !== 'empty')
      return redirectToApps(context, this.#apps, this.#pathOf(request));
    await this.#relay(context.get('pass'), { request, response, isUpgrade: false }).catch(
      (error: unknown) => (response.headersSent ? response.destroy() : Promise.reject(error)),
    );
    return RESPONSE_ALREADY_SENT;
  }

  /** Passes on an authenticated WebSocket. */
  upgrade(pass: AuthResult, request: IncomingMessage, socket: Socket, head: Buffer): void {
    const exchange = upgradeExchange(request, socket, head);
    if (exchange) this.#relay(pass, exchange).catch((error) => this.#apps.refuse(exchange, error));
  }

  #pathOf({ url = '' }: IncomingMessage): string {
    const { prefix } = this.#servers;
    const path = withoutCredentials(new URL(url, 'http://gateway'));
    // Addresses that the server has written have its prefix already, here without the base path.
    const own = `${prefix.slice(prefix.lastIndexOf('/'))}/`;
    return prefix + (path.startsWith(own) ? path.slice(own.length - 1) : path);
  }

  #relay(pass: AuthResult, exchange: Exchange): Promise<unknown> {
    const { request, isUpgrade } = exchange;
    return this.#apps.whileOpen(pass, exchange, async () => {
      const { agent, usage } = await this.#servers.of(pass.user);
      const path = this.#pathOf(request);
      const options = { agent, path, headers: headersForExtensionServer(request.headers) };
      return usage.during(isUpgrade ? 'socket' : 'request', () =>
        relay(exchange, { name: NAME, options, headersForBrowser: headersForLabPage }),
      );
    });
  }
}

/** Passes a request from the origin of apps to the user's extension server. */
export async function relayToExtensionPage(
  servers: ExtensionServers,
  user: User,
  exchange: ProxiedRequest,
): Promise<unknown> {
  const { agent, usage } = await servers.of(user);
  const { headers: given, url: path } = exchange.request;
  // Unlike an app on a port, the server knows its prefix and gets the browser's own addresses.
  const {
    referer: _referer,
    'x-forwarded-prefix': _prefix,
    ...kept
  } = headersForApp(given, exchange);
  const headers = { ...kept, host: given.host, ...(given.origin && { origin: given.origin }) };
  return usage.during('page', () =>
    relay(exchange, {
      name: NAME,
      options: { agent, path, headers },
      headersForBrowser: (answered) => headersForBrowser(answered, exchange),
    }),
  );
}
