import type { IncomingMessage } from 'node:http';
import { type Admission, cookiesNamed, isPageOpened } from '../http/admission.ts';
import { Refusal } from '../http/responses.ts';
import type { Pass } from '../users/users.ts';
import type { Passage } from './headers.ts';
import { type Target, targetOf } from './target.ts';
import { digestOf, newSecret, TICKET_MS, type Visits } from './visits.ts';

/**
 * A browser gets its visit in three redirects:
 *
 *     apps     BEGIN    sets a cookie with a secret, whose digest is the `state`
 *     gateway  TICKET   checks the login, and issues a ticket for that state
 *     apps     ENTER    exchanges the ticket and the secret for the visit's cookie
 */
export const BEGIN = '/.nbos/begin';
export const TICKET = '/nbos/apps/ticket';
export const ENTER = '/.nbos/enter';

type Addresses = Omit<Passage, 'target'>;
type Redirect = { location: string; cookies?: string[] };

export interface DoorParts {
  visits: Visits;
  admission: Pick<Admission, 'admitToken' | 'hasOwnToken'>;
  accounts?: { refuseDisabled(user: string): Promise<void> } | undefined;
}

/**
 * Decides about a request to the apps' origin. Removes a token from its headers.
 * @throws Refusal 403, 404, 421, 429
 */
export async function admit(
  { visits, admission, accounts }: DoorParts,
  request: IncomingMessage,
  addresses: Addresses,
): Promise<Redirect | { pass: Pass; target: Target }> {
  const { origin } = addresses;
  const { headers, url: path = '' } = request;
  refuseForeign(request, origin);
  const query = new URLSearchParams(path.slice(path.indexOf('?') + 1));
  if (path.startsWith(`${BEGIN}?`)) return begin(addresses, query.get('path') ?? '');
  if (path.startsWith(`${ENTER}?`))
    return enter(visits, request, origin, query.get('ticket') ?? '');
  const target = targetOf(path);
  if (target === undefined) return belowReferrer(request, origin);
  if (!target.rest.startsWith('/')) return { location: `${target.prefix}/${target.rest}` };
  // A script can add a cookie of the same name.
  const [visit = '', ...planted] = cookiesNamed(request, cookieName(origin));
  if (planted.length > 0) throw new Refusal(403, 'Delete the cookies of this site, and try again.');
  const visitor = visits.passOf(visit);
  if (visitor === undefined && isPageOpened(request)) return begin(addresses, path);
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
    throw new Refusal(421, `Apps are served only at ${own}`);
  // A service worker would outlast its app, and see the apps of the browser's next user.
  if (request.headers['service-worker'] !== undefined)
    throw new Refusal(403, 'Apps cannot install service workers');
  if (!isPageOpened(request) && (origin !== own || !['same-origin', 'none'].includes(site)))
    throw new Refusal(403, 'Other sites cannot send requests to apps');
}

function begin({ origin, gateway }: Addresses, path: string): Redirect {
  const secret = newSecret();
  const state = digestOf(secret);
  return {
    location: `${gateway}${TICKET}?${new URLSearchParams({ state, path })}`,
    cookies: [`${cookie(origin, secret, state)}; Max-Age=${TICKET_MS / 1000}`],
  };
}

function enter(visits: Visits, request: IncomingMessage, origin: string, ticket: string): Redirect {
  const entered = visits.redeem(ticket, (state) =>
    cookiesNamed(request, cookieName(origin, state)),
  );
  if (entered === undefined)
    throw new Refusal(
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
  const from = referer?.startsWith(origin) ? targetOf(referer.slice(origin.length)) : undefined;
  if (from !== undefined && url.startsWith('/')) return { location: from.prefix + url };
  throw new Refusal(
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
