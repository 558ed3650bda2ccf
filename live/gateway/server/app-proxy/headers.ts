import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';
import { isLoopback } from '../../http/secret-in-url-path.ts';
import { type ProxyTarget, parseProxyTarget } from './proxy-target.ts';

/** Decides which headers pass between a browser and an app. */

const HOP_BY_HOP = /^(connection|keep-alive|proxy-.*|te|trailer|upgrade|expect)$/;
/** A proxy in front may put the visitor's credentials into these. */
const OF_PROXIES = /^(forwarded|x-forwarded-.*|x-auth-request-.*)$/;
/**
 * Response headers that an app must not set: they would affect the whole host name or a reverse
 * proxy, or open the app to other sites.
 */
const BEYOND_THE_APP =
  /^(access-control-.*|alt-svc|clear-site-data|nel|report-to|reporting-endpoints|service-worker-allowed|strict-transport-security|x-accel-.*|x-sendfile)$/;
const REPLACED = /^(transfer-encoding|x-frame-options)$/;
/**
 * Browsers send a host name's cookies to all its ports. A cookie without a name can imitate any.
 */
const LOGIN_COOKIE = /^\s*(=|(__(Host|Secure)-)?(nbos|jupyterhub)-)/i;

/** Where a request has arrived, and where it goes. */
export interface ProxyEndpoints {
  target: ProxyTarget;
  /** the origin of apps, and the gateway's URL */
  origin: string;
  gateway: string;
}

function without(headers: IncomingHttpHeaders, ...patterns: RegExp[]): IncomingHttpHeaders {
  const isKept = ([name]: [string, unknown]) => !patterns.some((each) => each.test(name));
  return Object.fromEntries(Object.entries(headers).filter(isKept));
}

/**
 * A request looks as if it came through an ssh tunnel, because apps such as MLflow accept only
 * local names. `authorizeAppRequest` has checked its Host and Origin in their place.
 */
export function headersForApp(
  given: IncomingHttpHeaders,
  { target, origin }: ProxyEndpoints,
): OutgoingHttpHeaders {
  const { cookie: all = '', referer, ...headers } = without(given, HOP_BY_HOP, OF_PROXIES);
  const cookie = all
    .split(';')
    .filter((each) => !LOGIN_COOKIE.test(each))
    .join(';')
    .trim();
  const { host, protocol } = new URL(origin);
  const local = `localhost:${target.port}`;
  const from = referer?.startsWith(`${origin}/`) ? referer.slice(origin.length) : '';
  return {
    ...headers,
    ...(cookie && { cookie }),
    ...(from && { referer: `${protocol}//${local}${parseProxyTarget(from)?.rest ?? from}` }),
    // marimo compares the origin's scheme with X-Forwarded-Proto.
    ...(headers.origin === origin && { origin: `${protocol}//${local}` }),
    host: local,
    // Gradio builds the addresses for its page from these.
    'x-forwarded-host': host,
    'x-forwarded-proto': protocol.slice(0, -1),
    'x-forwarded-prefix': target.prefix,
  };
}

export function headersForBrowser(
  given: IncomingHttpHeaders,
  passage: ProxyEndpoints,
): OutgoingHttpHeaders {
  const headers = without(given, HOP_BY_HOP, BEYOND_THE_APP, REPLACED);
  const plus = (name: string, value: string): string =>
    [headers[name] ?? [], value].flat().join(', ');
  const caching = (headers['cache-control'] ?? '').split(/\s*,\s*/);
  return {
    ...headers,
    ...(headers.location && { location: belowPrefix(headers.location, passage) }),
    'set-cookie': (headers['set-cookie'] ?? [])
      .filter((each) => !LOGIN_COOKIE.test(each))
      .map((each) => each.replaceAll(/;\s*domain\s*=[^;]*/gi, '')),
    'content-security-policy': plus(
      'content-security-policy',
      `frame-ancestors 'self' ${frameSource(passage.gateway)}`,
    ),
    // All users have the same addresses, so no cache may give one user's page to another.
    'cache-control': [
      'private',
      ...caching.filter((each) => /^(no-|max-age|must-)/i.test(each)),
    ].join(', '),
    vary: plus('vary', 'Cookie'),
  };
}

/** A Content-Security-Policy cannot name an IPv6 address, so only its port is named. */
function frameSource(gateway: string): string {
  return new URL(gateway).origin.replace(/\[.*\]/, '*');
}

/** An app believes that it has the root of its server, and redirects accordingly. */
function belowPrefix(location: string, { target, origin }: ProxyEndpoints): string {
  if (!/^(\/|https?:)/.test(location) || !URL.canParse(location, origin)) return location;
  const { host, hostname, port, pathname, search, hash } = new URL(location, origin);
  const isOwn =
    host === new URL(origin).host || (isLoopback(hostname) && port === `${target.port}`);
  if (!isOwn) return location;
  return (pathname.startsWith(`${target.prefix}/`) ? '' : target.prefix) + pathname + search + hash;
}
