import { once } from 'node:events';
import { type ClientOptions, WebSocket } from 'ws';
import { PAGE_UPDATES_PATH, type PageUpdate } from '../../live/protocol/api/page-updates.ts';
import { applyJsonChange } from '../../util/json-changes.ts';

const WAIT_MS = 60_000;

/** A page's WebSocket for updates, without a browser. */
export class WatchingPage {
  readonly socket: WebSocket;
  readonly values = new Map<string, unknown>();
  readonly errors = new Map<string, string>();
  /** resolves with the close code */
  readonly closed: Promise<number>;
  /** the size of all messages so far */
  bytes = 0;

  private constructor(socket: WebSocket) {
    this.socket = socket.on('error', () => {});
    this.closed = new Promise((resolve) => socket.on('close', resolve));
    socket.on('message', (data: Buffer) => {
      this.bytes += data.length;
      for (const update of JSON.parse(data.toString()) as PageUpdate[]) this.#apply(update);
    });
  }

  static async open(url: string, options: ClientOptions, names: readonly string[]) {
    const page = new WatchingPage(new WebSocket(`${url}/${PAGE_UPDATES_PATH}`, options));
    await once(page.socket, 'open', { signal: AbortSignal.timeout(WAIT_MS) });
    for (const watch of names) page.socket.send(JSON.stringify({ watch }));
    return page;
  }

  /** Waits until the value of this name has arrived, and is as wanted. */
  async until<Value>(name: string, isWanted = (_: Value): unknown => true): Promise<Value> {
    const value = (): Value => this.values.get(name) as Value;
    await this.#until(name, () => this.values.has(name) && isWanted(value()));
    return value();
  }

  async errorOf(name: string): Promise<string> {
    await this.#until(`an error of ${name}`, () => this.errors.has(name));
    return this.errors.get(name)!;
  }

  async #until(what: string, holds: () => unknown): Promise<void> {
    const signal = AbortSignal.timeout(WAIT_MS);
    while (!holds())
      await once(this.socket, 'message', { signal }).catch(() => {
        throw new Error(`not as wanted: ${what}; errors: ${[...this.errors.values()]}`);
      });
  }

  #apply({ name, ...update }: PageUpdate): void {
    this.errors.delete(name);
    if ('error' in update) this.errors.set(name, update.error);
    else this.values.set(name, applyJsonChange(this.values.get(name), update.change));
  }
}
