import type { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { type ApiContext, HttpError } from '../http/responses.ts';
import type { ArchiveMember } from './archive-members.ts';
import { attachmentHeaders, DOWNLOAD_CHUNK_BYTES } from './download.ts';
import type { UserWorkspace } from './user-files.ts';

/** The largest size that a tar header can state. */
const MAX_FILE_BYTES = 8 ** 11 - 1;

/** Streams a directory as a .tar.gz file, with backpressure. */
export async function streamFolderAsTarGz(
  context: ApiContext,
  files: UserWorkspace,
  path: string,
  max: number,
): Promise<Response> {
  const { name } = await files.entry(path);
  const members = await files.members(path, max);
  const large = members.find(({ size }) => size > MAX_FILE_BYTES);
  if (large !== undefined)
    throw new HttpError(
      413,
      `${path}/${large.name} is too large for an archive: move it out, and download it alone`,
    );
  const pack = (await import('tar-stream')).pack();
  const packed = createGzip({ level: 1 });
  async function* contentsOf({ name, size }: ArchiveMember): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < size; at += DOWNLOAD_CHUNK_BYTES)
      yield files.readMember(path, name, at, Math.min(DOWNLOAD_CHUNK_BYTES, size - at));
  }
  const fill = async (): Promise<void> => {
    for (const member of members) {
      const entry = pack.entry({ ...member, name: `${name}/${asLatin1(member.name)}` });
      // The streams of tar-stream work with Node's, but have their own types.
      await pipeline(contentsOf(member), entry as unknown as Writable);
    }
    pack.finalize();
  };
  // A failure breaks the response off, so that the browser reports the download as failed.
  Promise.all([fill(), pipeline(pack as unknown as Readable, packed)]).catch((error) =>
    packed.destroy(error),
  );
  context.env.outgoing.once('close', () => packed.destroy());
  // This reads a chunk only when the client takes one.
  const body = ReadableStream.from<Uint8Array>(packed);
  return context.body(body, 200, attachmentHeaders(`${name}.tar.gz`, 'application/gzip'));
}

/** The archive's names are UTF-8. Reading other bytes as Latin-1 keeps different names apart. */
function asLatin1(name: string): string {
  return name.replaceAll(/\p{Cs}/gu, (escaped) => String.fromCharCode(escaped.charCodeAt(0) % 256));
}
