/** A client that leaves a ping unanswered this long counts as away: offline or asleep. */
const AWAY_MS = 2_000;

interface Ping {
  /** last entry of the kernel's replay buffer that was sent before the ping */
  readonly position: number;
  /** performance.now() when the ping was sent */
  readonly at: number;
}

/**
 * Tracks which messages a client has received. A sleeping laptop or a cut cable does not close the
 * connection, so writes succeed but are lost. A pong proves that everything sent before its ping
 * has arrived.
 */
export class PingReceiptTracker {
  /** unanswered pings, oldest first */
  #open: Ping[] = [];
  #last: Ping = { position: -1, at: performance.now() };
  #received: number | undefined;

  isDue(position: number, now: number, everyMs: number): boolean {
    return position !== this.#last.position || now - this.#last.at >= everyMs;
  }

  /** Records a ping, and returns its payload, which the pong echoes. */
  asked(position: number, at: number): string {
    this.#last = { position, at };
    this.#open.push(this.#last);
    return String(position);
  }

  answered(text: string): void {
    const position = Number(text);
    if (!this.#open.some((ping) => ping.position === position)) return;
    this.#received = position;
    this.#open = this.#open.filter((ping) => ping.position > position);
  }

  /**
   * For a client that has stopped answering pings: the replay buffer index of the last message that
   * it is known to have received. Undefined if the client is responsive or has never answered a
   * ping: it is then assumed to have everything.
   */
  lastReceived(): number | undefined {
    const [oldest] = this.#open;
    if (oldest === undefined || performance.now() - oldest.at <= AWAY_MS) return undefined;
    return this.#received;
  }
}
