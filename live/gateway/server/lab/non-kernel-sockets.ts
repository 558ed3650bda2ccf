import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Logger } from 'pino';
import { type WebSocket, WebSocketServer } from 'ws';
import { runInBackground } from '../../../../util/async/background.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { HttpError } from '../../http/responses.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import { TerminalRelay } from './terminal-relay.ts';
import { requireTerminalJob } from './terminals.ts';

/** The gateway has no events to send, but JupyterLab retries for ever if it cannot subscribe. */
const PATH = /^\/(?:api\/events\/subscribe|terminals\/websocket\/(\w+))$/;
const MESSAGE_BYTES = 2 ** 20;
const SOCKETS_PER_USER = 100;
const SILENT_PINGS = 3;

/** JupyterLab's WebSockets other than those to kernels. */
export class LabNonKernelSockets {
  readonly #server = new WebSocketServer({
    noServer: true,
    maxPayload: MESSAGE_BYTES,
    allowSynchronousEvents: false,
  });
  readonly #open = new Map<WebSocket, { pass: AuthResult; unanswered: number }>();
  readonly #jobs: JobControl;
  readonly #log: Logger;
  readonly #timer: PeriodicTimer;

  constructor(jobs: JobControl, pingMs: number, log: Logger) {
    this.#jobs = jobs;
    this.#log = log;
    this.#timer = new PeriodicTimer(pingMs, () => this.#ping()).unref();
  }

  /**
   * Upgrades an authenticated request. Returns false if the path is none of JupyterLab's.
   * @throws HttpError 404, 429
   */
  take(path: string, pass: AuthResult, ...upgrade: [IncomingMessage, Duplex, Buffer]): boolean {
    const [isOurs, name] = PATH.exec(path) ?? [];
    if (!isOurs) return false;
    const job = name === undefined ? undefined : requireTerminalJob(this.#jobs, pass.user, name);
    if (this.users().filter((id) => id === pass.user.id).length >= SOCKETS_PER_USER)
      throw new HttpError(429, `You have ${SOCKETS_PER_USER} pages and terminals open: close some`);
    this.#server.handleUpgrade(...upgrade, (ws) => {
      const client = { pass, unanswered: 0 };
      this.#open.set(ws, client);
      ws.on('close', () => this.#open.delete(ws));
      ws.on('error', () => ws.terminate());
      ws.on('pong', () => (client.unanswered = 0));
      if (job === undefined) return;
      const relayed = new TerminalRelay(ws, job).run().finally(() => ws.close(1011));
      runInBackground(this.#log, 'the connection of a terminal failed', relayed);
    });
    return true;
  }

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
