import { type SSEStreamingApi, streamSSE } from 'hono/streaming';
import { hasHistoryLines } from '../../../../core/record/history/convert-old-part.ts';
import type { JournalSessionLine } from '../../../../core/record/journal.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type {
  JournalChunk,
  JournalChunkReader,
  JournalPosition,
} from '../../record/journal-files.ts';
import type { User } from '../../users/known-users.ts';
import { policyRoute } from './policy-bundle-route.ts';

const POSITION = /^(\d+(?:-\d+)?):(\d{1,15})$/;
const PART = /^\d+(?:-\d+)?$/;
const START = '{"t":"start"';
const VERSION = /^\{"t":"start","v":(\d+)/;
/** The lines that only their user and administrators may read. No other line names a person. */
const PERSONAL = /^\{"t":"(session|kernel|outcome)"/m;

/**
 * Serves the journal of scheduler events to dashboards: new lines as server-sent events, and
 * earlier journal files whole. Nothing is buffered for slow readers, which continue from the files.
 */
export class JournalStreams {
  readonly #parts: () => JournalChunkReader;
  readonly #limits: HttpLimits;
  readonly #open = new Map<SSEStreamingApi, string>();
  /** the journal belongs to a finished run and will not grow */
  readonly #isOver: boolean;
  #isClosed = false;
  /**
   * The server-sent event that was encoded last. It is cached because most readers are at the same
   * position in the journal and need the same event.
   */
  #frame:
    | { readonly piece: JournalChunk; readonly isForAll: boolean; readonly text: Uint8Array }
    | undefined;

  constructor(parts: () => JournalChunkReader, limits: HttpLimits, { isOver = false } = {}) {
    this.#parts = parts;
    this.#limits = limits;
    this.#isOver = isOver;
  }

  routes(): Route[] {
    return [
      { method: 'GET', path: '/nbos/stream', handle: (context) => this.#follow(context) },
      {
        method: 'GET',
        path: '/nbos/parts',
        handle: (context) => context.json(this.#parts().list()),
      },
      { method: 'GET', path: '/nbos/parts/:part', handle: (context) => this.#whole(context) },
      policyRoute(this.#parts),
    ];
  }

  /** The user of each open stream. */
  users(): string[] {
    return [...this.#open.values()];
  }

  /** Closes one user's streams. Without a user, closes all streams and refuses new ones. */
  drop(user?: string): void {
    this.#isClosed ||= user === undefined;
    for (const [stream, owner] of this.#open)
      if (user === undefined || owner === user) stream.abort();
  }

  #follow(context: ApiContext): Response {
    const { streams, streamsPerUser } = this.#limits;
    const user = context.get('user');
    const own = [...this.#open.values()].filter((owner) => owner === user.id).length;
    if (this.#isClosed || this.#open.size >= streams || own >= streamsPerUser)
      throw new HttpError(503, 'Too many pages are open', {
        reason: 'Close some; this one reconnects automatically.',
        headers: { 'retry-after': '10' },
      });
    const told = context.req.header('last-event-id') ?? context.req.query('from') ?? '';
    const [, part = '', offset] = POSITION.exec(told) ?? [];
    const from = part === '' ? undefined : { part, offset: Number(offset) };
    // Stops proxies such as nginx from buffering events.
    context.header('x-accel-buffering', 'no');
    return streamSSE(context, async (stream) => {
      this.#open.set(stream, user.id);
      try {
        await this.#send(stream, user, from);
      } finally {
        this.#open.delete(stream);
      }
    });
  }

  async #send(
    stream: SSEStreamingApi,
    user: User,
    from: JournalPosition | undefined,
  ): Promise<void> {
    const { streamBeatMs } = this.#limits;
    const parts = this.#parts();
    // Resume at the reader's position only if that is in the last two journal files. A reader that
    // is further behind catches up faster from the snapshot that begins the latest file.
    const isNear = parts
      .list()
      .slice(-2)
      .some(({ name }) => name === from?.part);
    let at = isNear ? from : undefined;
    let isBehind = true;
    while (!stream.aborted) {
      // Subscribe before reading, so that a write in between still wakes this reader.
      const written = parts.whenWritten(streamBeatMs);
      at ??= parts.latest();
      const piece = at && (await parts.read(at));
      if (piece !== undefined) {
        at = piece.next;
        await stream.write(this.#frameOf(piece, user));
        continue;
      }
      if (this.#isOver) await stream.writeSSE({ event: 'end', data: '' });
      const before = performance.now();
      if (!isBehind) await written;
      // The dashboard renders only after the first heartbeat, and reconnects if heartbeats stop.
      if (isBehind || performance.now() - before >= streamBeatMs - 1)
        await stream.writeSSE({ event: 'beat', data: String(Date.now()) });
      isBehind = false;
    }
  }

  #frameOf(piece: JournalChunk, user: User): Uint8Array {
    if (this.#frame?.piece !== piece) {
      const lines = piece.lines.toString();
      const isForAll = !PERSONAL.test(lines) && !lines.startsWith(START);
      this.#frame = { piece, isForAll, text: eventOf(lines, piece.next) };
    }
    if (user.admin || this.#frame.isForAll) return this.#frame.text;
    return eventOf(visible(piece.lines.toString(), user), piece.next);
  }

  async #whole(context: ApiContext): Promise<Response> {
    const part = context.req.param('part') ?? '';
    const parts = this.#parts();
    if (!PART.test(part) || !parts.list().some(({ name }) => name === part))
      throw new HttpError(404, `The journal has no part ${part.slice(0, 40)}`);
    const user = context.get('user');
    return context.body(ReadableStream.from(linesOf(parts, part, user)), 200, {
      'content-type': 'application/x-ndjson',
    });
  }
}

async function* linesOf(
  parts: JournalChunkReader,
  part: string,
  user: User,
): AsyncGenerator<Uint8Array> {
  let at: JournalPosition = { part, offset: 0 };
  for (;;) {
    const piece = await parts.read(at);
    if (piece === undefined || piece.next.part !== part) return;
    const text = piece.lines.toString();
    const version = at.offset === 0 ? VERSION.exec(text)?.[1] : undefined;
    if (version !== undefined && !hasHistoryLines({ v: Number(version) })) {
      for (const lines of await parts.old.converted(part)) yield Buffer.from(visible(lines, user));
      return;
    }
    yield Buffer.from(visible(text, user));
    at = piece.next;
  }
}

/**
 * Formats journal lines as one server-sent event that holds a JSON array. The event's id is the
 * journal position after these lines, where a reconnecting reader resumes.
 */
function eventOf(lines: string, { part, offset }: JournalPosition): Uint8Array {
  const data = lines.trimEnd().replaceAll('\n', ',');
  return Buffer.from(`id: ${part}:${offset}\ndata: [${data}]\n\n`);
}

/**
 * Filters journal lines for a user who is not an administrator: removes the lines about other
 * users' kernels, and the directory in the policy file's path.
 */
function visible(lines: string, user: User): string {
  if (user.admin) return lines;
  const all = lines.split('\n').filter((line) => {
    if (!PERSONAL.test(line)) return true;
    return (JSON.parse(line) as JournalSessionLine).user === user.id;
  });
  const [first = ''] = all;
  if (first.startsWith(START))
    all[0] = first.replace(/"policy":"[^"]*\/([^"/]*)"/, '"policy":"$1"');
  return all.join('\n');
}
