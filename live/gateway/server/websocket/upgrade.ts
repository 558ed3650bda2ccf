import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Logger } from 'pino';
import { type WebSocket, WebSocketServer } from 'ws';
import { V1_SUBPROTOCOL } from '../../../protocol/jupyter/websocket-v1.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import type { AuthenticatedRequest, RequestAuthenticator } from '../../http/authenticator.ts';
import type { InboundByteLimiter } from '../../http/inbound-limiter.ts';
import type { HttpLimits } from '../../http/limits.ts';
import type { HttpMetrics, HttpRefusalReason } from '../../http/metrics.ts';
import {
  HttpError,
  noSuchKernelError,
  toHttpError,
  unavailableError,
  wrongHostError,
} from '../../http/responses.ts';
import { isHostHeaderAllowed, redactUrl, routingPath } from '../../http/secret-in-url-path.ts';
import type { ExtensionProxy } from '../extensions/proxy.ts';
import type { LabNonKernelSockets } from '../lab/non-kernel-sockets.ts';
import type { PageUpdates } from '../page-updates/page-updates.ts';
import { ClientWebSocket } from './connection.ts';
import { ClientWebSocketRegistry } from './connection-registry.ts';
import { framingFor } from './framing.ts';

const CHANNELS_PATH = /^\/api\/kernels\/([^/]+)\/channels$/;
/** timeout of the close handshake, after which the socket is destroyed */
const CLOSE_HANDSHAKE_MS = 10_000;
const SESSION_CHARS = 256;

/** Dependencies of `KernelChannelsEndpoint`, which accepts clients' WebSockets to kernels. */
export interface KernelChannelsDependencies {
  service: KernelService;
  admission: RequestAuthenticator;
  receiving: InboundByteLimiter;
  limits: HttpLimits;
  metrics: HttpMetrics;
  log: Logger;
  checkHost: boolean;
  pageUpdates: PageUpdates;
  labSockets?: LabNonKernelSockets | undefined;
  extensionProxy?: ExtensionProxy | undefined;
  /** the gateway's public URL, if the operator has set it */
  publicUrl?: string | undefined;
  /** Resolves when kernels are known. @throws HttpError 503 */
  whenReady: () => Promise<void>;
}

interface AdmittedClient {
  pass: AuthenticatedRequest;
  kernel: string;
  session: string;
  reconnects: boolean;
}

/** WebSockets of GET /api/kernels/ID/channels: access is checked before the upgrade. */
export class KernelChannelsEndpoint {
  readonly connections: ClientWebSocketRegistry;
  readonly #parts: KernelChannelsDependencies;
  readonly #server: WebSocketServer;
  #closing = false;

  constructor(parts: KernelChannelsDependencies) {
    this.#parts = parts;
    this.connections = new ClientWebSocketRegistry(parts.limits, parts.metrics);
    const options = {
      noServer: true,
      clientTracking: false,
      perMessageDeflate: false,
      maxPayload: parts.limits.messageBytes,
      // Jupyter's server forwards binary messages as text frames. They may be invalid UTF-8, for
      // which ws would otherwise close the connection.
      skipUTF8Validation: true,
      // Handle one frame per tick, so that a burst does not block the event loop.
      allowSynchronousEvents: false,
      closeTimeout: CLOSE_HANDSHAKE_MS,
      handleProtocols: (offered: Set<string>) => offered.has(V1_SUBPROTOCOL) && V1_SUBPROTOCOL,
    };
    this.#server = new WebSocketServer(options);
  }

  /** Handler of the HTTP server's `upgrade`. */
  readonly upgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    const onError = (error: Error): void => {
      this.#parts.log.debug({ err: error }, 'connection lost before its upgrade');
      socket.destroy();
    };
    socket.on('error', onError);
    this.#admit(request, socket, head).then(
      (admitted) => {
        socket.removeListener('error', onError);
        if (socket.destroyed || admitted === undefined) return;
        this.#server.handleUpgrade(request, socket, head, (ws) =>
          this.#opened(ws, request, socket, admitted),
        );
      },
      (error) => this.#refuse(request, socket, toHttpError(error, this.#parts.log)),
    );
  };

  /** Closes all connections, with a code that makes clients reconnect. */
  async close(withinMs: number): Promise<void> {
    this.#closing = true;
    this.#parts.pageUpdates.close();
    this.#parts.labSockets?.close();
    await this.connections.closeAll(withinMs);
  }

  /** Undefined if the connection is not one to a kernel, and has been handed on. */
  async #admit(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
  ): Promise<AdmittedClient | undefined> {
    const { service, admission, limits, checkHost, whenReady, extensionProxy } = this.#parts;
    const { host = '' } = request.headers;
    if (checkHost && !isHostHeaderAllowed(host)) throw this.#counted('host', wrongHostError());
    const url = urlOf(request.url ?? '');
    const pass = await admission.admit(request, url);
    if (this.#closing) throw unavailableError('The gateway restarts');
    const path = routingPath(url.pathname);
    if (this.#parts.pageUpdates.take(path, pass, request, socket, head)) return undefined;
    if (this.#parts.labSockets?.take(path, pass, request, socket, head)) return undefined;
    if (await extensionProxy?.takes(path))
      return void extensionProxy!.upgrade(pass, request, socket as Socket, head);
    const kernel = CHANNELS_PATH.exec(path)?.[1];
    if (kernel === undefined)
      throw this.#counted('handshake', new HttpError(404, 'No WebSocket is served here'));
    if (this.connections.size >= limits.webSockets)
      throw this.#counted('limit', unavailableError('Too many WebSockets are open'));
    await whenReady();
    if (service.get(kernel, pass.user) === undefined)
      throw this.#counted('kernel', noSuchKernelError(kernel));
    const session = url.searchParams.get('session_id') ?? '';
    const reconnects = url.searchParams.has('reconnect');
    return { pass, kernel, session: session.slice(0, SESSION_CHARS), reconnects };
  }

  #opened(ws: WebSocket, request: IncomingMessage, socket: Duplex, admitted: AdmittedClient): void {
    const { service, limits, metrics, log } = this.#parts;
    if ('setNoDelay' in socket)
      (socket as Duplex & { setNoDelay(on: boolean): void }).setNoDelay(true);
    const framing = framingFor(
      ws.protocol === V1_SUBPROTOCOL,
      request.headers['user-agent'] ?? '',
      limits.tornadoFrameBytes,
    );
    const share = this.#parts.receiving.shareOf(admitted.pass.user.id);
    const connection = new ClientWebSocket({
      ws,
      socket,
      share,
      ...admitted,
      page: this.#parts.publicUrl ?? pageOf(request),
      framing,
      limits,
      metrics,
      log,
    });
    this.connections.add(connection);
    ws.on('close', () => this.connections.delete(connection));
    try {
      connection.attach(service.attach(admitted.kernel, connection));
    } catch (error) {
      log.warn({ err: error, kernel: admitted.kernel }, 'a client could not be attached');
      connection.close(1011, (error as Error).message);
    }
  }

  #counted(why: HttpRefusalReason, refusal: HttpError): HttpError {
    this.#parts.metrics.refused.inc({ why });
    return refusal;
  }

  #refuse(request: IncomingMessage, socket: Duplex, refusal: HttpError): void {
    const url = redactUrl(request.url ?? '');
    this.#parts.log.info({ url, status: refusal.status }, refusal.message);
    if (!socket.writable) return void socket.destroy();
    const body = JSON.stringify(refusal.body);
    const headers = {
      'content-type': 'application/json',
      'content-length': String(Buffer.byteLength(body)),
      connection: 'close',
      ...refusal.headers,
    };
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const status = `HTTP/1.1 ${refusal.status} ${STATUS_CODES[refusal.status]}\r\n`;
    socket.once('finish', () => socket.destroy());
    socket.end(`${status}${lines.join('')}\r\n${body}`);
  }
}

/** The dashboard's URL, from untrusted headers. Safe, because only their sender sees it. */
function pageOf({ headers, socket }: IncomingMessage): string {
  const isSecure = 'encrypted' in socket || headers['x-forwarded-proto'] === 'https';
  return `${isSecure ? 'https' : 'http'}://${headers['x-forwarded-host'] ?? headers.host}/`;
}

/** @throws HttpError 400 */
function urlOf(target: string): URL {
  try {
    return new URL(target, 'http://gateway');
  } catch {
    throw new HttpError(400, 'The request names no valid URL');
  }
}
