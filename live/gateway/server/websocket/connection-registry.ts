import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { ConditionWaiters } from '../../condition-waiters.ts';
import type { HttpLimits } from '../../http/limits.ts';
import type { HttpMetrics } from '../../http/metrics.ts';
import type { ClientWebSocket } from './connection.ts';

const SWEEP_MS = 1_000;
/** pings without an answer after which a client is gone */
const SILENT_PINGS = 3;

/** All open WebSockets; one timer pings them, ends silent ones, and bounds their backlogs. */
export class ClientWebSocketRegistry {
  readonly #open = new Set<ClientWebSocket>();
  /** the open connections, by kernel id and client session id */
  readonly #bySession = new Map<string, ClientWebSocket>();
  readonly #limits: HttpLimits;
  readonly #metrics: HttpMetrics;
  readonly #waiters = new ConditionWaiters();
  readonly #timer: PeriodicTimer;

  constructor(limits: HttpLimits, metrics: HttpMetrics) {
    this.#limits = limits;
    this.#metrics = metrics;
    const every = Math.min(SWEEP_MS, limits.pingMs);
    this.#timer = new PeriodicTimer(every, () => this.#sweep(performance.now()));
    this.#timer.unref();
  }

  get size(): number {
    return this.#open.size;
  }

  /** Adds a connection, and closes an older one of the same session to the same kernel. */
  add(connection: ClientWebSocket): void {
    this.#open.add(connection);
    this.#metrics.webSockets.set(this.#open.size);
    if (connection.session === '') return;
    const key = keyOf(connection);
    const before = this.#bySession.get(key);
    this.#bySession.set(key, connection);
    // Clients do not reconnect after 1001, so two windows cannot evict each other for ever.
    before?.close(1001, 'the same session has connected again');
  }

  delete(connection: ClientWebSocket): void {
    this.#open.delete(connection);
    this.#waiters.changed();
    this.#metrics.webSockets.set(this.#open.size);
    const key = keyOf(connection);
    if (this.#bySession.get(key) === connection) this.#bySession.delete(key);
  }

  /** The user of each open connection. */
  users(): string[] {
    return [...this.#open].map(({ user }) => user.id);
  }

  /** Ends the connections of a user who has lost access. */
  dropUser(user: string, why = 'the token is no longer valid'): void {
    for (const connection of this.#open)
      if (connection.user.id === user) connection.drop('user', why);
  }

  /** Ends the connections of a user's browsers. Those that are still signed in reconnect. */
  dropBrowsers(user: string): void {
    for (const connection of this.#open)
      if (connection.user.id === user && connection.isOfBrowser)
        connection.drop('user', 'a browser of this user has signed out');
  }

  /** Closes with 1012 (service restart), so that clients reconnect. */
  async closeAll(withinMs: number): Promise<void> {
    this.#timer.stop();
    for (const connection of this.#open) connection.close(1012, 'the gateway restarts');
    await this.#waiters.until(() => this.#open.size === 0, withinMs);
    for (const connection of this.#open) connection.terminate();
  }

  #sweep(now: number): void {
    const { pingMs, totalBacklogBytes } = this.#limits;
    let total = 0;
    for (const connection of this.#open) {
      total += connection.backlog;
      if (connection.endsAt <= Date.now()) connection.drop('user', 'the token has ended');
      if (now - connection.heardAt > SILENT_PINGS * pingMs) {
        connection.drop('silent', 'no answer to pings');
        connection.terminate();
      } else connection.ping(now, pingMs);
    }
    if (total > totalBacklogBytes) this.#dropSlowest(total - totalBacklogBytes);
  }

  #dropSlowest(excess: number): void {
    let left = excess;
    for (const connection of [...this.#open].sort((a, b) => b.backlog - a.backlog)) {
      if (left <= 0) return;
      left -= connection.backlog;
      connection.drop('slow', 'this client does not read fast enough: connect again');
      // Free the connection's buffers now, without waiting for the close handshake.
      connection.terminate();
    }
  }
}

function keyOf({ kernel, session }: ClientWebSocket): string {
  return `${kernel} ${session}`;
}
