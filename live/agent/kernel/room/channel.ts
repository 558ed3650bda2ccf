import { once } from 'node:events';
import { chmod, type FileHandle, open, writeFile } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import pLimit from 'p-limit';
import type { Log, StateFolders } from '../place.ts';
import { roomLibrary } from './library.ts';
import type { MakeGpuRoom } from './request.ts';

const SOCKET = 'gpu-room';
const MAX_CONNECTIONS = 16;
export const MAX_REQUESTS_PER_MINUTE = 60;
/** A process that has connected sends its request at once. */
const MAX_SILENCE_MS = 10_000;

/**
 * The socket on which one kernel's processes ask for GPU memory (see helper/ask_for_room.c). It
 * lies in a directory that no other user can enter, so a request need not say whose it is.
 */
export class RoomChannel {
  /** The socket's path as the kernel sees it. The library has the same path with `.so`. */
  readonly path: string;
  readonly #folder: FileHandle;
  readonly #makeRoom: MakeGpuRoom;
  readonly #log: Log;
  readonly #server: Server = createServer((link) => this.#serve(link));
  readonly #links = new Set<Socket>();
  readonly #queue = pLimit(1);
  #requestTimes: number[] = [];

  private constructor(path: string, folder: FileHandle, makeRoom: MakeGpuRoom, log: Log) {
    this.path = path;
    this.#folder = folder;
    this.#makeRoom = makeRoom;
    this.#log = log;
  }

  /** Undefined if there is no library or socket. The kernel then works without them. */
  static async open(
    { home, shown, inside }: Pick<StateFolders, 'home' | 'shown' | 'inside'>,
    makeRoom: MakeGpuRoom,
    log: Log,
  ): Promise<RoomChannel | undefined> {
    const library = await roomLibrary();
    if ('failure' in library) {
      log.info({ reason: library.failure }, 'a kernel cannot ask for GPU memory');
      return undefined;
    }
    // An isolated kernel can read `shown` but not write it, so it cannot plant a link there.
    const folder = inside === undefined ? home : shown;
    let channel: RoomChannel | undefined;
    try {
      const path = join(inside?.shown ?? home, SOCKET);
      channel = new RoomChannel(path, await open(folder), makeRoom, log);
      await channel.#listen(library.bytes);
      return channel;
    } catch (error) {
      log.warn({ err: error, folder }, 'a kernel cannot ask for GPU memory');
      await channel?.close();
      return undefined;
    }
  }

  async #listen(library: Uint8Array): Promise<void> {
    // The directory's own path may be too long for a socket's address.
    const socket = `/proc/self/fd/${this.#folder.fd}/${SOCKET}`;
    await writeFile(`${socket}.so`, library, { flag: 'wx' });
    await chmod(`${socket}.so`, 0o444);
    this.#server.maxConnections = MAX_CONNECTIONS;
    await once(this.#server.listen({ path: socket, writableAll: true }).unref(), 'listening');
    this.#server.on('error', (err) => this.#log.warn({ err }, 'a request for GPU memory was lost'));
  }

  #serve(link: Socket): void {
    const gone = new AbortController();
    const timer = setTimeout(() => link.destroy(), MAX_SILENCE_MS);
    this.#links.add(link);
    link.on('error', () => link.destroy());
    link.on('close', () => {
      clearTimeout(timer);
      this.#links.delete(link);
      gone.abort();
    });
    link.once('data', (request) => {
      link.on('data', () => link.destroy());
      clearTimeout(timer);
      const sizes = /^(\d{1,9})\+(\d{1,4})\n$/.exec(request.toString('latin1'));
      if (sizes === null || !this.#admit()) return void link.destroy();
      const asked = { mb: Number(sizes[1]), extraMb: Number(sizes[2]), signal: gone.signal };
      this.#queue(() => !gone.signal.aborted && this.#makeRoom(asked)).then(
        (hasRoom) => link.end(hasRoom ? 'y' : 'n'),
        (err) => {
          if (!gone.signal.aborted) this.#log.warn({ err }, 'no room was made on a GPU');
          link.destroy();
        },
      );
    });
  }

  #admit(): boolean {
    const now = performance.now();
    this.#requestTimes = this.#requestTimes.filter((at) => now - at < 60_000);
    if (this.#requestTimes.length >= MAX_REQUESTS_PER_MINUTE) return false;
    this.#requestTimes.push(now);
    return true;
  }

  /** Ends all waits. An interrupt's signal reaches only the main thread, not that of `backward`. */
  refuseAll(): void {
    for (const link of this.#links) link.destroy();
  }

  async close(): Promise<void> {
    this.refuseAll();
    // The server unlinks its socket through the directory's descriptor.
    this.#server.close();
    await this.#folder.close();
  }
}
