import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';

export interface HttpRequest {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body?: string;
  readonly signal: AbortSignal;
}

export interface HttpAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

/** The error code, as in `fetch`, of a connection that was not established in time. */
export const CONNECT_TIMEOUT = 'UND_ERR_CONNECT_TIMEOUT';
const CONNECT_MS = 10_000;
const REDIRECTS = [301, 302, 303, 307, 308];

/**
 * Sends a request on a new connection. It avoids `fetch`, whose first call compiles an HTTP
 * parser from WebAssembly, which is a large part of a short command's CPU time.
 */
export async function requestOnce(url: string, request: HttpRequest): Promise<HttpAnswer> {
  // Newer versions of Node can be told to send requests through a proxy.
  if (process.env['NODE_USE_ENV_PROXY']) return requestPooled(url, request);
  const answer = await exchange(new URL(url), request).catch((error: unknown) => {
    throw request.signal.aborted ? request.signal.reason : error;
  });
  // Only a proxy redirects API requests. Repeat a redirected request with `fetch`, which follows
  // redirects safely: for example, it does not send the token to another origin.
  return REDIRECTS.includes(answer.status) ? requestPooled(url, request) : answer;
}

/** Sends a request on a connection that later requests can reuse. */
export async function requestPooled(url: string, request: HttpRequest): Promise<HttpAnswer> {
  const answer = await fetch(url, request);
  const headers = Object.fromEntries(answer.headers);
  return { status: answer.status, headers, text: await answer.text() };
}

async function exchange(url: URL, { body, ...options }: HttpRequest): Promise<HttpAnswer> {
  const isSecure = url.protocol === 'https:';
  // Avoid `import` here: it evaluates all of the HTTP module's exports, which makes Node 22 load
  // the slow-starting implementation of `fetch`.
  const { request } = isSecure
    ? process.getBuiltinModule('node:https')
    : process.getBuiltinModule('node:http');
  const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
  const headers = { accept: '*/*', 'user-agent': 'nbos', ...options.headers, ...length };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { ...options, headers, agent: false }, resolve)
      .on('socket', (socket) => limitConnecting(socket, isSecure ? 'secureConnect' : 'connect'))
      .on('error', reject)
      .end(body);
  });
  let text = '';
  for await (const piece of response.setEncoding('utf8')) text += piece;
  return { status: response.statusCode ?? 0, headers: response.headers, text };
}

function limitConnecting(socket: Socket, connectedEvent: string): void {
  const timer = setTimeout(() => {
    const error = new Error(`no connection within ${CONNECT_MS} ms`);
    socket.destroy(Object.assign(error, { code: CONNECT_TIMEOUT }));
  }, CONNECT_MS);
  for (const event of [connectedEvent, 'close']) socket.once(event, () => clearTimeout(timer));
}
