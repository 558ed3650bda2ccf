import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type RequestOptions,
  ServerResponse,
  request as send,
} from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { HttpError } from '../../http/responses.ts';
import { headersForApp, headersForBrowser, type ProxyEndpoints } from './headers.ts';
import type { UserPortHttpAgent, UserPortRequestOptions } from './user-port-http-agent.ts';

const UPGRADE = { connection: 'Upgrade', upgrade: 'websocket' };
/** Two pipelines on a TLS socket exceed the 10 listeners above which Node warns of a leak. */
const MAX_SOCKET_LISTENERS = 20;
const KEEP_ALIVE_MS = 60_000;

/** A browser's request or WebSocket, and the response to it. */
export interface Exchange {
  request: IncomingMessage;
  response: ServerResponse;
  isUpgrade: boolean;
}

/** One admitted request to the origin of apps. */
export interface ProxiedRequest extends ProxyEndpoints, Exchange {
  user: string;
}

/** A user's server to which a request goes. */
interface Destination {
  /** what error messages call the server */
  name: string;
  options: Omit<RequestOptions, 'headers'> & { headers: OutgoingHttpHeaders };
  headersForBrowser(given: IncomingHttpHeaders): OutgoingHttpHeaders;
}

/** Gives an upgrade a response like any request's. Undefined if the connection had to be closed. */
export function upgradeExchange(
  request: IncomingMessage,
  socket: Socket,
  head: Buffer,
): Exchange | undefined {
  socket
    .on('error', () => socket.destroy())
    .setKeepAlive(true, KEEP_ALIVE_MS)
    .unshift(head);
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  try {
    response.assignSocket(socket);
  } catch {
    // The answer to an earlier request on this connection is still being sent.
    return void socket.destroy();
  }
  socket.on('drain', () => response.emit('drain'));
  response.on('finish', () => socket.destroySoon());
  return { request, response, isUpgrade: true };
}

/** @throws HttpError 404, 502 */
export function relayToApp(agent: UserPortHttpAgent, exchange: ProxiedRequest): Promise<unknown> {
  const { user, target, request } = exchange;
  const headers = headersForApp(request.headers, exchange);
  const options = {
    agent,
    user,
    target,
    path: target.rest,
    headers,
  } satisfies UserPortRequestOptions;
  return relay(exchange, {
    name: `The app on port ${target.port}`,
    options,
    headersForBrowser: (given) => headersForBrowser(given, exchange),
  });
}

/**
 * Passes a request or a WebSocket on, with backpressure in both directions. Settles when the
 * exchange is over.
 * @throws HttpError 502
 */
export async function relay(exchange: Exchange, to: Destination): Promise<unknown> {
  const { request, response, isUpgrade } = exchange;
  const { method, socket } = request;
  if (socket.destroyed) return undefined;
  const headers = { ...to.options.headers, ...(isUpgrade && UPGRADE) };
  const options = { ...to.options, method, headers };
  const passOn = async (answer: IncomingMessage): Promise<void> => {
    response.writeHead(answer.statusCode!, to.headersForBrowser(answer.headers)).flushHeaders();
    await pipeline(answer, response);
  };
  return new Promise((resolve, reject) => {
    const outgoing = send(options);
    response.once('close', () => {
      if (!response.writableFinished || !outgoing.writableEnded) outgoing.destroy();
      resolve(undefined);
    });
    const fail = (error: Error): void => {
      const text = `${to.name} gave no valid answer: ${error.message}`;
      reject(error instanceof HttpError ? error : new HttpError(502, text));
      outgoing.destroy();
    };
    outgoing.on('error', fail);
    outgoing.on('response', (answer) => {
      // Reject 1xx responses. After a bogus 101, a reverse proxy would tunnel the browser's later
      // requests without inspecting them.
      if (answer.statusCode! < 200) fail(new Error(`status ${answer.statusCode}`));
      else passOn(answer).then(resolve, fail);
    });
    outgoing.on('upgrade', (answer, link, head) => {
      const join = async (): Promise<void> => {
        // A raw connection would show the app the cookies of the browser's next request.
        if (!isUpgrade) throw new HttpError(502, 'The app has switched protocols unasked');
        response.writeHead(101, { ...to.headersForBrowser(answer.headers), ...UPGRADE });
        response.flushHeaders();
        socket.write(head);
        socket.setMaxListeners(MAX_SOCKET_LISTENERS);
        await Promise.race([pipeline(socket, link), pipeline(link, socket)]);
      };
      link.on('error', fail);
      join()
        .then(() => socket.destroySoon(), fail)
        .finally(() => link.destroy());
    });
    if (isUpgrade) outgoing.end();
    else request.pipe(outgoing);
  });
}
