import { constants, openSync, read } from 'node:fs';
import { promisify } from 'node:util';

/** An error that the NVIDIA driver wrote to the Linux kernel log. */
export interface XidError {
  /** PCI address of the GPU, normalized by `normalizePciAddress`. */
  readonly bus: string;
  readonly number: number;
}

/** Each read of /dev/kmsg returns one message of at most this size. */
const MAX_BYTES = 8192;
/** Matches only priorities 0 to 7. User programs log with 8 or more, and could forge an error. */
const XID = /^[0-7],[^;]*;NVRM: Xid \(PCI:([^)]+)\): (\d+)/;

/** Domain, bus and device of a PCI address in any of the driver's spellings, '' for none. */
export function normalizePciAddress(text: string): string {
  return /[0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}/.exec(text.toLowerCase())?.[0] ?? '';
}

/**
 * Reads Xid errors from the Linux kernel log. On most machines only root may read it; an unreadable
 * log yields no errors. The file stays open for the life of the process.
 */
export class XidLogReader {
  readonly #file: number;
  #isCaughtUp = false;

  constructor(path = '/dev/kmsg') {
    this.#file = opened(path);
  }

  /**
   * Returns the Xid errors logged since the last call. The first call returns none, because a GPU
   * may have been repaired since an older error.
   */
  async next(): Promise<XidError[]> {
    const text = this.#file === -1 ? '' : await this.#rest();
    const isNew = this.#isCaughtUp;
    this.#isCaughtUp = true;
    if (!isNew) return [];
    return text.split('\n').flatMap((line) => {
      const [, bus, number] = XID.exec(line) ?? [];
      return bus === undefined ? [] : [{ bus: normalizePciAddress(bus), number: Number(number) }];
    });
  }

  async #rest(): Promise<string> {
    const buffer = Buffer.alloc(MAX_BYTES);
    let text = '';
    for (;;)
      try {
        const { bytesRead } = await promisify(read)(this.#file, buffer, 0, MAX_BYTES, null);
        if (bytesRead === 0) return text;
        // Keep only the messages that mention an Xid error, because the Linux log may be large.
        const said = buffer.toString('utf8', 0, bytesRead);
        if (said.includes('Xid')) text += said;
      } catch (error) {
        // EPIPE: the kernel has dropped messages before they were read. EAGAIN: there are no more.
        if ((error as NodeJS.ErrnoException).code !== 'EPIPE') return text;
      }
  }
}

function opened(path: string): number {
  try {
    return openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch {
    return -1;
  }
}
