import { Duplex } from 'node:stream';
import type {
  PortForwardAnswer,
  PortForwardOperation,
} from '../../../protocol/wire/port-forward.ts';
import type { AdminService } from '../../admin.ts';

/** An open connection at a kernel's host, and the function that sends its steps there. */
export interface OpenPortConnection {
  connection: string;
  forward(step: PortForwardOperation): Promise<PortForwardAnswer>;
}

export async function openKernelPort(
  admin: Pick<AdminService, 'forward'>,
  kernel: string,
  owner: string,
  port: number,
): Promise<OpenPortConnection> {
  const forward: OpenPortConnection['forward'] = (step) =>
    admin.forward(kernel, { id: owner, admin: false }, step);
  return { forward, connection: (await forward({ step: 'open', port })).connection! };
}

type Done = (error?: Error | null) => void;

/** A connection to a kernel's port, with the methods of a socket that Node's HTTP client calls. */
export class KernelPortSocket extends Duplex {
  timeout = 0;
  readonly #connect: () => Promise<OpenPortConnection>;
  #connected: OpenPortConnection | undefined;
  #idle: NodeJS.Timeout | undefined;

  constructor(connect: () => Promise<OpenPortConnection>) {
    super({ allowHalfOpen: false });
    this.#connect = connect;
  }

  override _construct(done: Done): void {
    this.#connect().then((connected) => {
      this.#connected = connected;
      done();
    }, done);
  }

  #forward(
    step: { step: 'read' | 'end' | 'close' } | { step: 'write'; data: string },
  ): Promise<PortForwardAnswer> {
    const { forward, connection } = this.#connected!;
    return forward({ ...step, connection });
  }

  override _read(): void {
    this.#forward({ step: 'read' })
      .then(({ data }) => {
        if (this.destroyed) return;
        if (data === '') this._read();
        else this.push(data ? Buffer.from(data, 'base64') : null);
      })
      .catch((error) => this.destroy(error));
  }

  override _write(chunk: Buffer, _: string, done: Done): void {
    const data = chunk.toString('base64');
    if (data === '') done();
    else this.#forward({ step: 'write', data }).then(() => done(), done);
  }

  override _final(done: Done): void {
    this.#forward({ step: 'end' }).then(() => done(), done);
  }

  override _destroy(error: Error | null, done: Done): void {
    clearTimeout(this.#idle);
    // The agent also closes a connection by itself, once it hears nothing about it.
    const finish = (): void => done(error);
    if (this.#connected === undefined) finish();
    else this.#forward({ step: 'close' }).then(finish, finish);
  }

  /** The pool of connections sets this when the link becomes idle, and closes only idle links. */
  setTimeout(ms: number): void {
    clearTimeout(this.#idle);
    if (ms > 0) this.#idle = setTimeout(() => this.emit('timeout'), ms).unref();
  }

  destroySoon(): void {
    this.destroy();
  }

  setKeepAlive(): void {}
  ref(): void {}
  unref(): void {}
}
