import { type IncomingMessage, type ServerResponse, request as send } from 'node:http';
import { pipeline } from 'node:stream/promises';
import { HttpError } from '../../http/responses.ts';
import { headersForApp, headersForBrowser, type ProxyEndpoints } from './headers.ts';
import type { UserPortHttpAgent, UserPortRequestOptions } from './user-port-http-agent.ts';

const UPGRADE = { connection: 'Upgrade', upgrade: 'websocket' };
/** Two pipelines on a TLS socket exceed the 10 listeners above which Node warns of a leak. */
const MAX_SOCKET_LISTENERS = 20;

/** One admitted request. */
export interface ProxiedRequest extends ProxyEndpoints {
  user: string;
  request: IncomingMessage;
  response: ServerResponse;
  isUpgrade: boolean;
}

/**
 * Passes a request or a WebSocket to an app, with backpressure in both directions. Settles when
 * the exchange is over.
 * @throws HttpError 404, 502
 */
export function relayToApp(agent: UserPortHttpAgent, exchange: ProxiedRequest): Promise<unknown> {
  const { user, target, request, response, isUpgrade } = exchange;
  const { method, socket } = request;
  const headers = { ...headersForApp(request.headers, exchange), ...(isUpgrade && UPGRADE) };
  const options: UserPortRequestOptions = {
    agent,
    user,
    target,
    method,
    path: target.rest,
    headers,
  };
  const passOn = async (answer: IncomingMessage): Promise<void> => {
    response
      .writeHead(answer.statusCode!, headersForBrowser(answer.headers, exchange))
      .flushHeaders();
    await pipeline(answer, response);
  };
  return new Promise((resolve, reject) => {
    const outgoing = send(options);
    response.once('close', () => {
      if (!response.writableFinished || !outgoing.writableEnded) outgoing.destroy();
      resolve(undefined);
    });
    const fail = (error: Error): void => {
      const text = `The app on port ${target.port} gave no valid answer: ${error.message}`;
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
        response.writeHead(101, { ...headersForBrowser(answer.headers, exchange), ...UPGRADE });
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
