import type { Logger } from 'pino';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { MAX_LOG_ANSWER_BYTES } from '../../protocol/wire/messages.ts';
import type { AgentConnections } from '../control/agent-connections.ts';

const POLL_MS = 5_000;
/** With `MAX_LOG_ANSWER_BYTES`, limits what one host can write to the gateway's disk in each poll. */
const MAX_READS = 4;
/** Limits the time to parse one answer. An agent's lines are longer than 50 bytes. */
const MAX_LINES = Math.ceil(MAX_LOG_ANSWER_BYTES / 50);

export interface HostLogsOptions {
  links: Pick<AgentConnections, 'request'>;
  /** ids of the connected hosts that offer their logs */
  hosts: () => readonly string[];
  file: { write(lines: string): void };
  log: Pick<Logger, 'warn' | 'debug'>;
}

/**
 * Copies the logs of joined hosts to one file on the gateway's machine, where a log collector finds
 * them. The lines come over the hosts' encrypted links, so no further port or key is needed.
 */
export class HostLogCollector {
  readonly #options: HostLogsOptions;
  /** by host: the position in its log up to which lines have been copied */
  readonly #received = new Map<string, string>();
  readonly #reading = new Set<string>();
  readonly #timer = new PeriodicTimer(POLL_MS, () => void this.poll()).unref();

  constructor(options: HostLogsOptions) {
    this.#options = options;
  }

  /** Never rejects: a host that does not answer is asked again in the next poll. */
  async poll(): Promise<void> {
    const idle = this.#options.hosts().filter((host) => !this.#reading.has(host));
    await Promise.all(idle.map((host) => this.#copy(host)));
  }

  close(): void {
    this.#timer.stop();
  }

  async #copy(host: string): Promise<void> {
    const { links, file, log } = this.#options;
    this.#reading.add(host);
    try {
      // Each request confirms the previous answer, so read on until nothing is new.
      for (let reads = 0; reads < MAX_READS; reads++) {
        const received = this.#received.get(host) ?? '';
        const { text, next, hasGap } = await links.request(host, { t: 'read-log', received });
        if (next === received) return;
        this.#received.set(host, next);
        const lines = text.slice(0, MAX_LOG_ANSWER_BYTES).split('\n', MAX_LINES).filter(Boolean);
        const copies = lines.map((line) => copyOf(line, host));
        file.write(copies.join(''));
        if (hasGap || copies.includes(''))
          log.warn({ host }, "skipped lines of a host's log: deleted, damaged or too long");
      }
    } catch (error) {
      log.debug({ err: error, host }, "a host's log was not read");
    } finally {
      this.#reading.delete(host);
    }
  }
}

/** Sets the line's `part`, so that no host can write in another's name. '' for a damaged line. */
function copyOf(line: string, host: string): string {
  try {
    const fields = JSON.parse(line) as { time?: unknown };
    return typeof fields.time === 'number' ? `${JSON.stringify({ ...fields, part: host })}\n` : '';
  } catch {
    return '';
  }
}
