import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

/** A TCP relay on the loopback that can be slow, break, and lose an answer. */
export class Line {
  /** the port that new connections lead to */
  target: number;
  /** bytes carried towards the server */
  sentBytes = 0;
  hasLost = false;
  readonly #write: RegExp;
  readonly #server: Server = createServer((near) => this.#relay(near));
  readonly #open = new Set<Socket>();
  #writesLeft = Number.POSITIVE_INFINITY;
  #isSlow = false;

  private constructor(target: number, write: RegExp) {
    this.target = target;
    this.#write = write;
  }

  /** `write` matches the start of a request that changes something. */
  static async to(target: number, write: RegExp): Promise<Line> {
    const line = new Line(target, write);
    await new Promise<void>((listening) => line.#server.listen(0, '127.0.0.1', listening));
    return line;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** The server carries out the nth write from now, and the connection breaks before the answer. */
  loseAnswerToWrite(nth: number): void {
    this.#writesLeft = nth;
    this.hasLost = false;
  }

  slowDown(): void {
    this.#isSlow = true;
  }

  cut(): void {
    for (const socket of this.#open) socket.destroy();
  }

  close(): void {
    this.cut();
    this.#server.close();
  }

  #relay(near: Socket): void {
    const far = connect({ port: this.target, host: '127.0.0.1', noDelay: true });
    let losesAnswer = false;
    this.#open.add(near.setNoDelay());
    near.on('data', (data: Buffer) => {
      const isWrite = this.#write.test(data.toString('latin1', 0, 200));
      if (isWrite && --this.#writesLeft === 0) losesAnswer = true;
      this.sentBytes += data.length;
      far.write(data);
      if (!this.#isSlow) return;
      near.pause();
      setTimeout(() => near.resume(), 1);
    });
    far.on('data', (data: Buffer) => {
      if (!losesAnswer || data.includes('100 Continue')) return void near.write(data);
      this.hasLost = true;
      near.destroy();
    });
    far.on('close', () => near.end());
    near.on('close', () => {
      this.#open.delete(near);
      far.destroy();
    });
    for (const each of [near, far]) each.on('error', () => undefined);
  }
}
