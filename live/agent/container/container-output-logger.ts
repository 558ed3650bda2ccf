import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type Docker from 'dockerode';
import type { ProcessLogger } from '../kernel/launcher.ts';
import { IPYKERNEL_BANNER, LOG_FRAME_HEADER_BYTES } from './container-exit.ts';
import type { ContainerEngineClient } from './engine-client.ts';

/** Rate limits on copying a container's stdout and stderr to the agent's log. */
export interface ContainerLogRateLimits {
  /** Most lines of a container's output logged per `windowMs`. Further lines are only counted. */
  readonly lines: number;
  /** Most bytes of a container's output read per `windowMs`. Further output is skipped. */
  readonly bytes: number;
  /** Most characters logged per line. */
  readonly characters: number;
  readonly windowMs: number;
  /** Delay before reconnecting after the engine has closed the log stream. */
  readonly retryMs: number;
}

function limitsOf({ limits }: ContainerEngineClient): ContainerLogRateLimits {
  const { containerLogLines: lines, containerLogBytes: bytes } = limits;
  return { lines, bytes, characters: limits.containerLineLength, windowMs: 60_000, retryMs: 5_000 };
}

export interface ContainerLoggerDependencies {
  readonly engine: ContainerEngineClient;
  /** Container id. */
  readonly id: string;
  /** Pid of the container's first process, as `nbos status --json` shows it. */
  readonly pid: number;
  readonly log: ProcessLogger;
}

/**
 * Copies a container's stdout and stderr (the output that bypasses Jupyter) to the agent's log.
 * Rate limits keep a container that writes endlessly from burdening the agent.
 */
export class ContainerOutputLogger {
  readonly #parts: ContainerLoggerDependencies;
  readonly #limits: ContainerLogRateLimits;
  readonly #stopping = new AbortController();
  #stream: Readable | undefined;
  #windowEnd = 0;
  #lines = 0;
  #bytes = 0;

  constructor(parts: ContainerLoggerDependencies, limits = limitsOf(parts.engine)) {
    this.#parts = parts;
    this.#limits = limits;
    void this.#follow();
  }

  stop(): void {
    this.#stopping.abort();
    this.#stream?.destroy();
    this.#sendRest();
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping;
    for (let tail: 'all' | 0 = 'all'; !signal.aborted; tail = 0) {
      // Ignore engine failures: other code reports them, and the container may still be running.
      await this.#read(tail).catch(() => undefined);
      const isFull = this.#bytes > this.#limits.bytes;
      const restMs = isFull ? this.#windowEnd - performance.now() : 0;
      const waitMs = Math.max(this.#limits.retryMs, restMs);
      await sleep(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
    }
  }

  /** Reads until the engine closes the stream or the window's byte limit is reached. */
  async #read(tail: 'all' | 0): Promise<void> {
    const { engine, id } = this.#parts;
    const container = engine.withoutTimeout.getContainer(id);
    const options = { follow: true, stdout: true, stderr: true, tail } as const;
    this.#stream = (await container.logs(
      options as unknown as Docker.ContainerLogsOptions & { follow: true },
    )) as unknown as Readable;
    if (this.#stopping.signal.aborted) this.#stream.destroy();
    let rest: Buffer = Buffer.alloc(0);
    for await (const chunk of this.#stream) {
      this.#renew();
      this.#bytes += (chunk as Buffer).length;
      rest = this.#take(Buffer.concat([rest, chunk as Buffer]));
      if (this.#bytes > this.#limits.bytes) return;
    }
  }

  /** Logs the complete frames and returns the remaining bytes. */
  #take(bytes: Buffer): Buffer {
    let at = 0;
    while (at + LOG_FRAME_HEADER_BYTES <= bytes.length) {
      const end = at + LOG_FRAME_HEADER_BYTES + bytes.readUInt32BE(at + 4);
      if (end > bytes.length) break;
      const text = bytes.toString('utf8', at + LOG_FRAME_HEADER_BYTES, end);
      for (const line of text.split('\n')) this.#line(line.trim());
      at = end;
    }
    return bytes.subarray(at);
  }

  #line(line: string): void {
    if (line === '' || IPYKERNEL_BANNER.test(line)) return;
    this.#lines++;
    if (this.#lines > this.#limits.lines) return;
    const { id, pid, log } = this.#parts;
    const output = line.slice(0, this.#limits.characters);
    log.info({ container: id, pid, output }, 'output of a kernel past Jupyter');
  }

  #renew(): void {
    const now = performance.now();
    if (now < this.#windowEnd) return;
    this.#sendRest();
    this.#windowEnd = now + this.#limits.windowMs;
    this.#lines = 0;
    this.#bytes = 0;
  }

  /** Logs how many output lines were dropped, when a rate limit period or the container ends. */
  #sendRest(): void {
    const lines = this.#lines - this.#limits.lines;
    const isFull = this.#bytes > this.#limits.bytes;
    this.#lines = 0;
    if (lines <= 0 && !isFull) return;
    const { id, pid, log } = this.#parts;
    const more = isFull ? 'at least ' : '';
    const text = `${more}${Math.max(0, lines)} more lines of a kernel's output were left out`;
    log.warn({ container: id, pid }, text);
  }
}
