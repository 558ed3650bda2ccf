/** Overhead charged per message, so that many small messages fill the window too. */
const MESSAGE_BYTES = 500;
const MARKS_A_WINDOW = 4;

/**
 * Flow control of outputs on the link to the gateway, which all kernels of a host share. The agent
 * puts marks between the outputs, and the gateway sends each mark back. While a window's worth of
 * bytes is not confirmed, outputs wait with their kernels. So other messages never queue behind
 * more than about a window and one batch of each kernel that prints.
 */
export class OutputWindow {
  readonly #windowBytes: number;
  readonly #mark: (bytes: number) => void;
  #sent = 0;
  #marked = 0;
  /**
   * Total bytes of output that the gateway has acknowledged. Undefined, which turns flow control
   * off, until this connection's first acknowledgement, because older gateways send none.
   */
  #confirmed: number | undefined;
  #waiting: (() => void)[] = [];

  constructor(windowBytes: number, mark: (bytes: number) => void) {
    this.#windowBytes = windowBytes;
    this.#mark = mark;
  }

  /** Undefined if outputs may be sent now; otherwise a promise that resolves once they may. */
  room(): Promise<void> | undefined {
    return this.#isFull ? new Promise((go) => this.#waiting.push(go)) : undefined;
  }

  get #isFull(): boolean {
    return this.#confirmed !== undefined && this.#sent - this.#confirmed >= this.#windowBytes;
  }

  sent(frames: readonly Uint8Array[]): void {
    this.#sent += frames.reduce((sum, frame) => sum + frame.byteLength, MESSAGE_BYTES);
    if (this.#sent - this.#marked >= this.#windowBytes / MARKS_A_WINDOW) this.mark();
  }

  mark(): void {
    this.#marked = this.#sent;
    this.#mark(this.#sent);
  }

  /**
   * While the window is full, asks the gateway again for an acknowledgement, in case one was lost.
   */
  heartbeat(): void {
    if (this.#isFull) this.mark();
  }

  /**
   * Records how many bytes of output the gateway has received. Undefined means the link is down.
   */
  confirm(bytes: number | undefined): void {
    this.#confirmed = bytes;
    if (!this.#isFull) for (const go of this.#waiting.splice(0)) go();
  }
}
