import type { IncomingMessage } from 'node:http';
import {
  cookiesNamed,
  isBrowserNavigation,
  type RequestAuthenticator,
} from '../../http/authenticator.ts';
import { HttpError } from '../../http/responses.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import { type AppSessions, digestOf, newSecret, TICKET_LIFETIME_MS } from './app-sessions.ts';
import type { ProxyEndpoints } from './headers.ts';
import { type ProxyTarget, parseProxyTarget } from './proxy-target.ts';

/**
 * A browser gets its visit in three redirects:
 *
 *     apps     BEGIN    sets a cookie with a secret, whose digest is the `state`
 *     gateway  TICKET   checks the login, and issues a ticket for that state
 *     apps     ENTER    exchanges the ticket and the secret for the visit's cookie
 */
export const SIGN_IN_BEGIN_PATH = '/.nbos/begin';
export const SIGN_IN_TICKET_PATH = '/nbos/apps/ticket';
export const SIGN_IN_FINISH_PATH = '/.nbos/enter';

type Addresses = Omit<ProxyEndpoints, 'target'>;
type Redirect = { location: string; cookies?: string[] };

export interface AppSignInDependencies {
  visits: AppSessions;
  /** see `parseProxyTarget` */
  extensionPrefix?: string | undefined;
  admission: Pick<RequestAuthenticator, 'admitToken' | 'hasOwnToken'>;
  accounts?: { refuseDisabled(user: string): Promise<void> } | undefined;
}

/**
 * Decides about a request to the apps' origin. Removes a token from its headers.
 * @throws HttpError 403, 404, 421, 429
 */
export async function authorizeAppRequest(
  { visits, admission, accounts, extensionPrefix }: AppSignInDependencies,
  request: IncomingMessage,
  addresses: Addresses,
): Promise<Redirect | { pass: AuthResult; target: ProxyTarget }> {
  const { origin } = addresses;
  const { headers, url: path = '' } = request;
  refuseForeign(request, origin);
  const query = new URLSearchParams(path.slice(path.indexOf('?') + 1));
  if (path.startsWith(`${SIGN_IN_BEGIN_PATH}?`)) return begin(addresses, query.get('path') ?? '');
  if (path.startsWith(`${SIGN_IN_FINISH_PATH}?`))
    return enter(visits, request, origin, query.get('ticket') ?? '');
  const target = parseProxyTarget(path, extensionPrefix);
  if (target === undefined) return belowReferrer(request, origin);
  if (!target.rest.startsWith('/')) return { location: `${target.prefix}/${target.rest}` };
  // A script can add a cookie of the same name.
  const [visit = '', ...planted] = cookiesNamed(request, cookieName(origin));
  if (planted.length > 0)
    throw new HttpError(403, 'Delete the cookies of this site, and try again.');
  const visitor = visits.passOf(visit);
  if (visitor === undefined && isBrowserNavigation(request)) return begin(addresses, path);
  const pass = visitor ?? (await admission.admitToken(request));
  // Any other credentials are the app's own.
  if (visitor === undefined || admission.hasOwnToken(request)) delete headers.authorization;
  await accounts?.refuseDisabled(pass.user.id);
  return { pass, target };
}

function refuseForeign(request: IncomingMessage, own: string): void {
  const { host, origin = own, 'sec-fetch-site': site = 'same-origin' } = request.headers;
  // A proxy that sends the gateway's host name here would put apps into the gateway's origin.
  if (host?.toLowerCase() !== new URL(own).host)
    throw new HttpError(421, `Apps are served only at ${own}`);
  // A service worker would outlast its app, and see the apps of the browser's next user.
  if (request.headers['service-worker'] !== undefined)
    throw new HttpError(403, 'Apps cannot install service workers');
  if (!isBrowserNavigation(request) && (origin !== own || !['same-origin', 'none'].includes(site)))
    throw new HttpError(403, 'Other sites cannot send requests to apps');
}

function begin({ origin, gateway }: Addresses, path: string): Redirect {
  const secret = newSecret();
  const state = digestOf(secret);
  return {
    location: `${gateway}${SIGN_IN_TICKET_PATH}?${new URLSearchParams({ state, path })}`,
    cookies: [`${cookie(origin, secret, state)}; Max-Age=${TICKET_LIFETIME_MS / 1000}`],
  };
}

function enter(
  visits: AppSessions,
  request: IncomingMessage,
  origin: string,
  ticket: string,
): Redirect {
  const entered = visits.redeem(ticket, (state) =>
    cookiesNamed(request, cookieName(origin, state)),
  );
  if (entered === undefined)
    throw new HttpError(
      403,
      'This link has expired, or is for another browser. Open the app from "Apps" in JupyterLab.',
    );
  const { visit, state, path } = entered;
  return {
    location: path,
    cookies: [cookie(origin, visit), `${cookie(origin, '', state)}; Max-Age=0`],
  };
}

/** Many apps link to `/static/…`. The referring page tells which app is meant. */
function belowReferrer(
  { headers: { referer }, url = '' }: IncomingMessage,
  origin: string,
): Redirect {
  const from = referer?.startsWith(origin)
    ? parseProxyTarget(referer.slice(origin.length))
    : undefined;
  if (from !== undefined && url.startsWith('/')) return { location: from.prefix + url };
  throw new HttpError(
    404,
    'The address of an app is /proxy/PORT/. "Apps" in JupyterLab lists yours.',
  );
}

/**
 * Several frames may sign in at once, so each `state` has its own cookie. The prefix `__Host-`
 * prevents other hosts from setting the cookie.
 */
function cookieName(origin: string, state = ''): string {
  const { protocol, port } = new URL(origin);
  return `${protocol === 'https:' ? '__Host-' : ''}nbos-apps-${state.slice(0, 16) || port}`;
}

function cookie(origin: string, value: string, state = ''): string {
  const secure = origin.startsWith('https:') ? '; Secure' : '';
  return `${cookieName(origin, state)}=${value}; Path=/; HttpOnly; SameSite=Lax${secure}`;
}
