import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type Docker from 'dockerode';
import type { Log } from '../kernel/place.ts';
import { GREETING, PIECE_HEAD_BYTES } from './container-exit.ts';
import type { Engine } from './engine.ts';

export interface OutputLimits {
  /** lines of one container that are logged in a window; the rest is counted */
  readonly lines: number;
  /** bytes that are read in a window; the engine drops the rest */
  readonly bytes: number;
  /** characters of a line */
  readonly characters: number;
  readonly windowMs: number;
  /** ms until the engine is asked again when it has ended its answer */
  readonly retryMs: number;
}

function limitsOf({ limits }: Engine): OutputLimits {
  const { containerLogLines: lines, containerLogBytes: bytes } = limits;
  return { lines, bytes, characters: limits.containerLineLength, windowMs: 60_000, retryMs: 5_000 };
}

export interface OutputParts {
  readonly engine: Engine;
  /** of the container */
  readonly id: string;
  /** of its first process, by which `nbos status --json` names it too */
  readonly pid: number;
  readonly log: Log;
}

/**
 * Brings what the processes of a container write to stdout and stderr, past Jupyter, into the log
 * of its agent while they run. A container that writes without end costs its agent little.
 */
export class ContainerOutput {
  readonly #parts: OutputParts;
  readonly #limits: OutputLimits;
  readonly #stopping = new AbortController();
  #stream: Readable | undefined;
  #windowEnd = 0;
  #lines = 0;
  #bytes = 0;

  constructor(parts: OutputParts, limits = limitsOf(parts.engine)) {
    this.#parts = parts;
    this.#limits = limits;
    void this.#follow();
  }

  /** The container has ended, or is about to. */
  stop(): void {
    this.#stopping.abort();
    this.#stream?.destroy();
    this.#tellRest();
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping;
    for (let tail: 'all' | 0 = 'all'; !signal.aborted; tail = 0) {
      // When the engine does not answer, others tell of it, and the container may live on.
      await this.#read(tail).catch(() => undefined);
      const isFull = this.#bytes > this.#limits.bytes;
      const restMs = isFull ? this.#windowEnd - performance.now() : 0;
      const waitMs = Math.max(this.#limits.retryMs, restMs);
      await sleep(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
    }
  }

  /** Until the engine ends its answer, or the window has had its bytes. */
  async #read(tail: 'all' | 0): Promise<void> {
    const { engine, id } = this.#parts;
    const container = engine.patient.getContainer(id);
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

  /** Logs the pieces that are whole, and gives what is left. */
  #take(bytes: Buffer): Buffer {
    let at = 0;
    while (at + PIECE_HEAD_BYTES <= bytes.length) {
      const end = at + PIECE_HEAD_BYTES + bytes.readUInt32BE(at + 4);
      if (end > bytes.length) break;
      const text = bytes.toString('utf8', at + PIECE_HEAD_BYTES, end);
      for (const line of text.split('\n')) this.#line(line.trim());
      at = end;
    }
    return bytes.subarray(at);
  }

  #line(line: string): void {
    if (line === '' || GREETING.test(line)) return;
    this.#lines++;
    if (this.#lines > this.#limits.lines) return;
    const { id, pid, log } = this.#parts;
    const output = line.slice(0, this.#limits.characters);
    log.info({ container: id, pid, output }, 'output of a kernel past Jupyter');
  }

  #renew(): void {
    const now = performance.now();
    if (now < this.#windowEnd) return;
    this.#tellRest();
    this.#windowEnd = now + this.#limits.windowMs;
    this.#lines = 0;
    this.#bytes = 0;
  }

  /** What was left out of a window, when the next one begins or the container has ended. */
  #tellRest(): void {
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
