import { constants, openSync, read } from 'node:fs';
import { promisify } from 'node:util';

/** A message that the NVIDIA driver wrote into the log of Linux. */
export interface Xid {
  /** as `busOf` gives it */
  readonly bus: string;
  readonly number: number;
}

/** The kernel gives one message for each read, and none is longer. */
const MOST_BYTES = 8192;
/** Messages of programs begin with 8 or more: they could claim anything. */
const XID = /^[0-7],[^;]*;NVRM: Xid \(PCI:([^)]+)\): (\d+)/;

/** Domain, bus and device of a PCI address in any of the driver's spellings, '' for none. */
export function busOf(text: string): string {
  return /[0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}/.exec(text.toLowerCase())?.[0] ?? '';
}

/**
 * Xid errors in the log of Linux. Only root may read that log on most machines; where it cannot be
 * read there are none. The file stays open as long as this process lives.
 */
export class KernelLog {
  readonly #file: number;
  #isCaughtUp = false;

  constructor(path = '/dev/kmsg') {
    this.#file = opened(path);
  }

  /** Those since the last call. The first call gives none: what is older may have been mended. */
  async next(): Promise<Xid[]> {
    const text = this.#file === -1 ? '' : await this.#rest();
    const isNew = this.#isCaughtUp;
    this.#isCaughtUp = true;
    if (!isNew) return [];
    return text.split('\n').flatMap((line) => {
      const [, bus, number] = XID.exec(line) ?? [];
      return bus === undefined ? [] : [{ bus: busOf(bus), number: Number(number) }];
    });
  }

  async #rest(): Promise<string> {
    const buffer = Buffer.alloc(MOST_BYTES);
    let text = '';
    for (;;)
      try {
        const { bytesRead } = await promisify(read)(this.#file, buffer, 0, MOST_BYTES, null);
        if (bytesRead === 0) return text;
        // Other messages are of no use, and there may be many.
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
