import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type { AuthResult } from '../users/user-tokens.ts';
import { HttpError } from './responses.ts';

const MAX_SOCKETS_PER_USER = 100;
const SILENT_PINGS = 3;

/** The arguments of an HTTP server's `upgrade` event. */
export type UpgradeRequest = [request: IncomingMessage, socket: Duplex, head: Buffer];

/** WebSockets of one kind, other than to kernels. Ends those of silent peers and expired tokens. */
export class UserSockets {
  readonly #server: WebSocketServer;
  readonly #open = new Map<WebSocket, { pass: AuthResult; unanswered: number }>();
  readonly #timer: PeriodicTimer;

  constructor(maxMessageBytes: number, pingMs: number) {
    this.#server = new WebSocketServer({
      noServer: true,
      maxPayload: maxMessageBytes,
      allowSynchronousEvents: false,
    });
    this.#timer = new PeriodicTimer(pingMs, () => this.#ping()).unref();
  }

  /**
   * Upgrades an authenticated request.
   * @throws HttpError 429
   */
  accept(pass: AuthResult, upgrade: UpgradeRequest, onOpen: (ws: WebSocket) => void): void {
    if (this.users().filter((id) => id === pass.user.id).length >= MAX_SOCKETS_PER_USER)
      throw new HttpError(
        429,
        `You have ${MAX_SOCKETS_PER_USER} pages and terminals open: close some`,
      );
    this.#server.handleUpgrade(...upgrade, (ws) => {
      const client = { pass, unanswered: 0 };
      this.#open.set(ws, client);
      ws.on('close', () => this.#open.delete(ws));
      ws.on('error', () => ws.terminate());
      ws.on('pong', () => (client.unanswered = 0));
      onOpen(ws);
    });
  }

  /** The user of each open socket. */
  users(): string[] {
    return Array.from(this.#open.values(), ({ pass }) => pass.user.id);
  }

  dropUser(user: string): void {
    for (const [ws, { pass }] of this.#open) if (pass.user.id === user) ws.terminate();
  }

  close(): void {
    this.#timer.stop();
    for (const ws of this.#open.keys()) ws.terminate();
  }

  #ping(): void {
    for (const [ws, client] of this.#open)
      if (client.unanswered++ >= SILENT_PINGS || client.pass.endsAt <= Date.now()) ws.terminate();
      else ws.ping();
  }
}
