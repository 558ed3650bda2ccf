import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';

/** Decides which headers pass between JupyterLab, in the gateway's origin, and an extension server. */

/** No other header of a request may pass, because many can carry the user's cookie or token. */
const OF_REQUEST =
  /^(host|accept(-language)?|content-(type|length)|transfer-encoding|range|sec-websocket-.*)$/;
/** Without `location`, a server cannot send the page's request on to a route of the gateway. */
const OF_ANSWER = /^(content-(length|disposition|range)|sec-websocket-.*)$/;
/** Types that a browser runs neither as a script nor, under a sandbox policy, as a page. */
const INERT_TYPE =
  /^(application\/json|text\/(plain|event-stream)|image\/[\w.+-]+)(; ?charset=[\w-]+)?$/i;

function only(headers: IncomingHttpHeaders, names: RegExp): IncomingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => names.test(name)));
}

export function headersForExtensionServer(given: IncomingHttpHeaders): OutgoingHttpHeaders {
  return only(given, OF_REQUEST);
}

/** The user controls her server, so its answer must be mere data in the gateway's origin. */
export function headersForLabPage(given: IncomingHttpHeaders): OutgoingHttpHeaders {
  const type = given['content-type'] ?? '';
  return {
    ...only(given, OF_ANSWER),
    'content-type': INERT_TYPE.test(type) ? type : 'application/octet-stream',
    'content-security-policy': "sandbox; default-src 'none'; style-src 'unsafe-inline'",
    'x-content-type-options': 'nosniff',
    'cache-control': 'no-store',
  };
}
