import { createRequire } from 'node:module';
import type { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { type ApiContext, HttpError } from '../http/responses.ts';
import type { ArchiveMember } from './archive-members.ts';
import { attachmentHeaders, DOWNLOAD_CHUNK_BYTES } from './download.ts';
import type { UserWorkspace } from './user-files.ts';

/** The largest size that a tar header can state. */
const MAX_FILE_BYTES = 8 ** 11 - 1;

/** The part of the package tar-stream that is used here. It comes without types. */
interface Pack extends Readable {
  entry(header: ArchiveMember): Writable;
  finalize(): void;
}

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
  const pack: Pack = createRequire(import.meta.url)('tar-stream').pack();
  const packed = createGzip({ level: 1 });
  const fill = async (): Promise<void> => {
    for (const member of members) {
      const entry = pack.entry({ ...member, name: `${name}/${asLatin1(member.name)}` });
      for (let at = 0; at < member.size; at += DOWNLOAD_CHUNK_BYTES) {
        const bytes = Math.min(DOWNLOAD_CHUNK_BYTES, member.size - at);
        const piece = await files.readMember(path, member.name, at, bytes);
        await new Promise((written) => entry.write(piece, written));
        if (packed.destroyed) return;
      }
      await new Promise((ended) => entry.end(ended));
    }
    pack.finalize();
  };
  // A failure breaks the response off, so that the browser reports the download as failed.
  Promise.all([fill(), pipeline(pack, packed)]).catch((error) => packed.destroy(error));
  context.env.outgoing.once('close', () => packed.destroy());
  // Readable.toWeb would queue thousands of chunks for a slow client.
  const pieces = packed[Symbol.asyncIterator]();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await pieces.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
  return context.body(body, 200, attachmentHeaders(`${name}.tar.gz`, 'application/gzip'));
}

/** The archive's names are UTF-8. Reading other bytes as Latin-1 keeps different names apart. */
function asLatin1(name: string): string {
  return name.replaceAll(/\p{Cs}/gu, (escaped) => String.fromCharCode(escaped.charCodeAt(0) % 256));
}
