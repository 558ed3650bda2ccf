import { getMimeType } from 'hono/utils/mime';
import { type ApiContext, Refusal } from '../http/responses.ts';
import type { Files } from './user-files.ts';

const PIECE_BYTES = 1024 * 1024;

/**
 * Streams a file of any size, with backpressure. It is always sent as an attachment: a user's HTML
 * must not run as a page of the gateway.
 */
export async function download(context: ApiContext, files: Files, path: string): Promise<Response> {
  const entry = await files.entry(path);
  if (entry.directory)
    throw new Refusal(400, `${path} is a directory: only files can be downloaded`);
  const pieceAt = (offset: number) => files.readPiece(path, entry, offset, PIECE_BYTES);
  // Read before the headers are sent, so that an unreadable file gets its error status.
  const first = await pieceAt(0);
  let sent = 0;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const piece = sent === 0 ? first : await pieceAt(sent);
      sent += piece.length;
      controller.enqueue(piece);
      if (sent >= entry.size) controller.close();
    },
  });
  const name = encodeURIComponent(entry.name).replaceAll("'", '%27');
  // Markdown shows media by their type. No other type is sent, so that no file loads as a script.
  const media = /^(image|audio|video)\/.*/.exec(getMimeType(entry.name.toLowerCase()) ?? '');
  return context.body(body, 200, {
    'content-type': media?.[0] ?? 'application/octet-stream',
    'content-length': String(entry.size),
    'content-disposition': `attachment; filename*=utf-8''${name}`,
    'content-security-policy': "sandbox; default-src 'none'",
    'cache-control': 'no-store',
  });
}
