import { getMimeType, mimes } from 'hono/utils/mime';
import { isBrowserNavigation } from '../http/authenticator.ts';
import { type ApiContext, HttpError } from '../http/responses.ts';
import type { UserWorkspace } from './user-files.ts';

export const DOWNLOAD_CHUNK_BYTES = 1024 * 1024;

const TEXTS = ['py', 'md', 'log', 'sh', 'ts', 'toml', 'yaml', 'yml', 'json'];
const TYPES = {
  ...mimes,
  ...Object.fromEntries(TEXTS.map((extension) => [extension, 'text/plain'])),
  flac: 'audio/flac',
  m4a: 'audio/mp4',
  m4v: 'video/mp4',
  mkv: 'video/x-matroska',
  mov: 'video/quicktime',
  ogg: 'audio/ogg',
  wav: 'audio/wav',
};
const MEDIA = /^(image|audio|video)\//;
/** Without `allow-same-origin`, a user's page has no origin, and so none of its reader's rights. */
const SANDBOX = 'sandbox allow-scripts allow-popups allow-downloads; ';

/**
 * The types that a browser may show as a page, each with its Content-Security-Policy. Audio, video
 * and PDF get no sandbox, which would break the browser's built-in viewers. Those viewers run no
 * script in the gateway's origin.
 */
const SHOWN: readonly [RegExp, string][] = [
  [/^(text\/(html|plain)|image\/)/, SANDBOX],
  [/^(audio|video)\//, "default-src 'none'; media-src 'self'; "],
  [/^application\/pdf$/, ''],
];

export function attachmentHeaders(name: string, type: string): Record<string, string> {
  const encoded = encodeURIComponent(name).replaceAll("'", '%27');
  return {
    'content-type': type,
    'content-disposition': `attachment; filename*=utf-8''${encoded}`,
    'content-security-policy': "sandbox; default-src 'none'",
    'cache-control': 'no-store',
  };
}

/** The headers for a user's file. No file gets the type of a script or a style sheet. */
export function fileHeaders(context: ApiContext, name: string): Record<string, string> {
  const type = getMimeType(name.toLowerCase(), TYPES) ?? '';
  const policy = SHOWN.find(([pattern]) => pattern.test(type))?.[1];
  const isSaved = ['1', 'true'].includes(context.req.query('download') ?? '');
  if (policy === undefined || isSaved || !isBrowserNavigation(context.env.incoming))
    return attachmentHeaders(name, MEDIA.test(type) ? type : 'application/octet-stream');
  return {
    'content-type': type === 'text/plain' ? 'text/plain; charset=utf-8' : type,
    'content-security-policy': `${policy}frame-ancestors 'self'`,
    'cache-control': 'no-store',
  };
}

/**
 * The bytes from `start` to before `end` that a Range header asks for. As HTTP allows, several
 * ranges or a malformed one get the whole file.
 * @throws HttpError 416
 */
function rangeOf(header: string, size: number): { start: number; end: number } | undefined {
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(header) ?? [];
  if (!first && !last) return undefined;
  const start = first ? Number(first) : Math.max(0, size - Number(last));
  const end = first && last ? Math.min(size, Number(last) + 1) : size;
  if (start < end) return { start, end };
  const headers = { 'content-range': `bytes */${size}` };
  throw new HttpError(416, `The range is not within the file's ${size} bytes`, { headers });
}

/** Streams a file of any size, or a range of it, with backpressure. */
export async function streamFileDownload(
  context: ApiContext,
  files: UserWorkspace,
  path: string,
): Promise<Response> {
  const entry = await files.entry(path);
  if (entry.directory)
    throw new HttpError(400, `${path} is a directory: download it from /nbos/archives/${path}`);
  const etag = `"${entry.size}-${entry.modifiedAt.getTime()}"`;
  const { range: asked = '', 'if-range': version = etag } = context.req.header();
  const range = version === etag ? rangeOf(asked, entry.size) : undefined;
  const { start, end } = range ?? { start: 0, end: entry.size };
  const pieceAt = (at: number) =>
    files.readPiece(path, entry, at, Math.min(DOWNLOAD_CHUNK_BYTES, end - at));
  // Read before the headers are sent, so that an unreadable file gets its error status.
  const first = await pieceAt(start);
  let next = start;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const piece = next === start ? first : await pieceAt(next);
      next += piece.length;
      controller.enqueue(piece);
      if (next >= end) controller.close();
    },
  });
  return context.body(body, range ? 206 : 200, {
    ...fileHeaders(context, entry.name),
    ...(range && { 'content-range': `bytes ${start}-${end - 1}/${entry.size}` }),
    'content-length': String(end - start),
    'accept-ranges': 'bytes',
    etag,
  });
}
