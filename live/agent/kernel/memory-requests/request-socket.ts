import { once } from 'node:events';
import { chmodSync, renameSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import pLimit from 'p-limit';
import type { ProcessLogger, StateExchangeFolders } from '../launcher.ts';
import { loadLibcudaStandIn } from './libcuda-stand-in.ts';
import type { GpuMemoryRequest, GpuMemoryService } from './request.ts';
import { RequestThrottle } from './request-throttle.ts';

const SOCKET = 'gpu-room';
/** Requests beyond these limits are answered with ASK_LATER, and the stand-in repeats them. */
const MAX_CONNECTIONS = 64;
const MAX_QUEUED_ALLOCATIONS = 16;
const ASK_LATER = 'w';
/**
 * Minimum gaps between the requests of a kernel that asks very often. Granted requests get the
 * longer gap, because only they disturb other kernels.
 */
const GRANT_GAP_MS = 1_000;
const ANSWER_GAP_MS = 20;
/** A process that has connected sends its request at once. */
const MAX_SILENCE_MS = 10_000;

/**
 * The socket on which one kernel's processes ask for GPU memory (see helper/stand-in/agent.c). The
 * socket is in a directory that no other user can enter, so requests need no authentication.
 */
export class GpuMemoryRequestSocket {
  /** The socket's path as the kernel sees it. The library has the same path with `.so`. */
  readonly path: string;
  readonly #folder: FileHandle;
  readonly #room: GpuMemoryService;
  readonly #log: ProcessLogger;
  readonly #server: Server = createServer((link) => this.#serve(link));
  readonly #links = new Set<Socket>();
  readonly #allocations = pLimit(1);
  readonly #queries = pLimit(1);
  readonly #grants = new RequestThrottle(GRANT_GAP_MS);
  readonly #answers = new RequestThrottle(ANSWER_GAP_MS);
  /** The compiled libcuda.so.1 stand-in, until `offerLibrary` has written it out for the kernel. */
  #library: Uint8Array | undefined;

  private constructor(
    path: string,
    folder: FileHandle,
    room: GpuMemoryService,
    log: ProcessLogger,
  ) {
    this.path = path;
    this.#folder = folder;
    this.#room = room;
    this.#log = log;
  }

  /**
   * Whether one of the kernel's processes is waiting for an answer to its request for GPU memory.
   */
  get isWaiting(): boolean {
    return this.#allocations.activeCount > 0;
  }

  /** Undefined if there is no library or socket. The kernel then works without them. */
  static async open(
    { home, shown, inside }: Pick<StateExchangeFolders, 'home' | 'shown' | 'inside'>,
    room: GpuMemoryService,
    log: ProcessLogger,
  ): Promise<GpuMemoryRequestSocket | undefined> {
    const library = await loadLibcudaStandIn();
    if ('failure' in library) {
      log.info({ reason: library.failure }, 'a kernel cannot ask for GPU memory');
      return undefined;
    }
    // An isolated kernel can read `shown` but not write it, so it cannot plant a link there.
    const folder = inside === undefined ? home : shown;
    let channel: GpuMemoryRequestSocket | undefined;
    try {
      const path = join(inside?.shown ?? home, SOCKET);
      channel = new GpuMemoryRequestSocket(path, await open(folder), room, log);
      await channel.#listen(library.bytes);
      return channel;
    } catch (error) {
      log.warn({ err: error, folder }, 'a kernel cannot ask for GPU memory');
      await channel?.close();
      return undefined;
    }
  }

  /** The socket's path through a file descriptor. Its real path may be too long for an address. */
  get #socket(): string {
    return `/proc/self/fd/${this.#folder.fd}/${SOCKET}`;
  }

  /**
   * Writes the stand-in library next to the socket, once the host's trial of the library has
   * passed. The helper looks for the file before each lease.
   */
  offerLibrary(): void {
    const library = this.#library;
    if (library === undefined || !this.#room.isProven()) return;
    this.#library = undefined;
    const part = `${this.#socket}.part`;
    try {
      writeFileSync(part, library, { flag: 'wx' });
      chmodSync(part, 0o444);
      renameSync(part, `${this.#socket}.so`);
    } catch (err) {
      this.#log.warn({ err }, 'a kernel cannot ask for GPU memory');
    }
  }

  async #listen(library: Uint8Array): Promise<void> {
    this.#library = library;
    this.offerLibrary();
    await once(this.#server.listen({ path: this.#socket, writableAll: true }).unref(), 'listening');
    this.#server.on('error', (err) => this.#log.warn({ err }, 'a request for GPU memory was lost'));
  }

  #serve(link: Socket): void {
    link.on('error', () => link.destroy());
    if (this.#links.size >= MAX_CONNECTIONS) {
      link.end(ASK_LATER, () => link.destroy());
      return;
    }
    const gone = new AbortController();
    const timer = setTimeout(() => link.destroy(), MAX_SILENCE_MS);
    this.#links.add(link);
    link.on('close', () => {
      clearTimeout(timer);
      this.#links.delete(link);
      gone.abort();
    });
    link.once('data', (request) => {
      link.on('data', () => link.destroy());
      clearTimeout(timer);
      this.#answer(request.toString('latin1'), gone.signal).then(
        (answer) => link.end(answer),
        (err) => {
          if (!gone.signal.aborted) this.#log.warn({ err }, 'no room was made on a GPU');
          link.destroy();
        },
      );
    });
  }

  async #answer(request: string, signal: AbortSignal): Promise<string> {
    if (request === '?\n')
      return this.#query(signal, async () => {
        const { idleMb, busyMb } = await this.#room.neighbours();
        return [idleMb, busyMb];
      });
    if (request === '*\n')
      return this.#query(signal, async () => [await this.#room.neighboursHeldMb()]);
    const sizes = /^(\d{1,9})\+(\d{1,4})\n$/.exec(request);
    if (sizes === null) return '';
    if (this.#allocations.pendingCount >= MAX_QUEUED_ALLOCATIONS) return ASK_LATER;
    const asked = { mb: Number(sizes[1]), extraMb: Number(sizes[2]), signal };
    return (await this.#allocations(() => this.#makeRoom(asked))) ? 'y' : 'n';
  }

  #query(signal: AbortSignal, readMb: () => Promise<number[]>): Promise<string> {
    return this.#queries(async () => {
      if (signal.aborted) return '';
      await this.#answers.turn();
      this.#answers.count();
      return `${(await readMb()).map(Math.floor).join(' ')}\n`;
    });
  }

  async #makeRoom(asked: GpuMemoryRequest): Promise<boolean> {
    if (!asked.signal.aborted) await Promise.all([this.#grants.turn(), this.#answers.turn()]);
    if (asked.signal.aborted) return false;
    const hasRoom = await this.#room.make(asked);
    (hasRoom ? this.#grants : this.#answers).count();
    return hasRoom;
  }

  /** Ends all waits. An interrupt's signal reaches only the main thread, not that of `backward`. */
  refuseAll(): void {
    for (const link of this.#links) link.destroy();
  }

  async close(): Promise<void> {
    this.#library = undefined;
    this.refuseAll();
    // The server unlinks its socket through the directory's descriptor.
    this.#server.close();
    await this.#folder.close();
  }
}
