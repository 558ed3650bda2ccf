import { batch, signal } from '@preact/signals';
import {
  PAGE_HEARTBEAT_MS,
  PAGE_UPDATES_PATH,
  type PageUpdate,
  type PageWatchRequest,
} from '../live/protocol/api/page-updates.ts';
import { applyJsonChange } from '../util/json-changes.ts';

const SILENT_MS = 2.5 * PAGE_HEARTBEAT_MS;
const CHECK_MS = 5_000;
const RETRY_MS = 1_000;
const SIGNED_OUT_RETRY_MS = 3_000;
/** After so many failed sockets in a row to a server that answers, the page reports it. */
const MAX_SILENT_FAILURES = 3;

/** `no-socket`: the server answers requests, but its WebSocket does not open. */
export type Reach = 'ok' | 'unreachable' | 'signed-out' | 'no-socket';

/** Why a page is not up to date. */
export const REACH_TEXTS: Readonly<Record<Reach, string>> = {
  ok: '',
  unreachable: 'The gateway is not responding. This page will reconnect.',
  'signed-out':
    'You are signed out, or your access has ended. Sign in again, or ask your administrator.',
  'no-socket':
    'This page gets no updates. Close some pages, or ask your administrator whether a proxy blocks WebSockets.',
};

/** The latest value, and the server's error if it has failed to read a newer one. */
export interface Watched<Value> {
  readonly value?: Value | undefined;
  readonly error: string;
}

type Listener = (watched: Watched<unknown>) => void;

interface Watch {
  latest: Watched<unknown> | undefined;
  readonly listeners: Set<Listener>;
}

let connection: PageConnection | undefined;

/** The page's only connection. The first call opens it, below the URL prefix `base`. */
export function pageConnection(base = ''): PageConnection {
  connection ??= new PageConnection(base);
  return connection;
}

/**
 * The WebSocket over which the server pushes values. It reconnects by itself, and then gets each
 * value whole. Unlike an event stream, it takes none of a browser's six HTTP connections.
 */
export class PageConnection {
  readonly reach = signal<Reach>('ok');
  /** the time of the server's last message */
  heardAt = Date.now();
  readonly #base: string;
  readonly #watches = new Map<string, Watch>();
  /** undefined between two attempts */
  #socket: WebSocket | undefined;
  #silence: ReturnType<typeof setTimeout> | undefined;
  /** the sockets that have ended since the last message, while the server answered requests */
  #failures = 0;

  constructor(base: string) {
    this.#base = base;
    // A hidden page watches nothing.
    document.addEventListener('visibilitychange', () => {
      for (const name of this.#watches.keys())
        this.#request(document.hidden ? { unwatch: name } : { watch: name });
    });
    this.#connect();
  }

  /** Calls `listener` with the value and with each change. Returns a function that ends this. */
  watch<Value>(name: string, listener: (watched: Watched<Value>) => void): () => void {
    const watch = this.#watches.get(name) ?? { latest: undefined, listeners: new Set() };
    const own: Listener = (watched) => listener(watched as Watched<Value>);
    this.#watches.set(name, watch);
    if (watch.listeners.size === 0) this.#request({ watch: name });
    watch.listeners.add(own);
    if (watch.latest !== undefined) own(watch.latest);
    return () => {
      if (!watch.listeners.delete(own) || watch.listeners.size > 0) return;
      this.#watches.delete(name);
      this.#request({ unwatch: name });
    };
  }

  /** Asks the server now. A socket that is refused or cut off does not say why. */
  async checkReach(): Promise<Reach> {
    const asked = fetch(`${this.#base}api/me`, { signal: AbortSignal.timeout(CHECK_MS) });
    const status = (await asked.catch(() => undefined))?.status;
    if (status === 200) {
      this.reach.value = this.#failures > MAX_SILENT_FAILURES ? 'no-socket' : 'ok';
      return this.reach.peek();
    }
    // An address that has sent many refused tokens gets 429 in place of 403.
    this.reach.value = status === 403 || status === 429 ? 'signed-out' : 'unreachable';
    this.#failures = 0;
    void this.#reconnect();
    return this.reach.peek();
  }

  #connect(): void {
    const url = new URL(this.#base + PAGE_UPDATES_PATH, document.baseURI);
    const socket = new WebSocket(url.href.replace(/^http/, 'ws'));
    this.#socket = socket;
    this.#expectMessage();
    socket.onopen = () => {
      for (const name of this.#watches.keys()) this.#request({ watch: name });
    };
    socket.onmessage = ({ data }: MessageEvent<string>) => {
      this.#expectMessage();
      this.#failures = 0;
      this.heardAt = Date.now();
      batch(() => {
        this.reach.value = 'ok';
        for (const update of JSON.parse(data) as PageUpdate[]) this.#apply(update);
      });
    };
    socket.onclose = () => void this.#reconnect();
  }

  /** A cut cable or a sleeping laptop does not close a socket. */
  #expectMessage(): void {
    clearTimeout(this.#silence);
    this.#silence = setTimeout(() => void this.#reconnect(), SILENT_MS);
  }

  async #reconnect(): Promise<void> {
    const socket = this.#socket;
    if (socket === undefined) return;
    this.#socket = undefined;
    clearTimeout(this.#silence);
    socket.onmessage = socket.onclose = null;
    socket.close();
    if (this.#failures++ > 0) await pause(RETRY_MS);
    for (;;) {
      const reach = await this.checkReach();
      if (reach === 'ok' || reach === 'no-socket') return this.#connect();
      do await pause(reach === 'signed-out' ? SIGNED_OUT_RETRY_MS : RETRY_MS);
      while (document.hidden && reach === 'signed-out');
    }
  }

  #request(request: PageWatchRequest): void {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    if ('unwatch' in request || !document.hidden) this.#socket.send(JSON.stringify(request));
  }

  #apply(update: PageUpdate): void {
    const watch = this.#watches.get(update.name);
    if (watch === undefined) return;
    const value = watch.latest?.value;
    if ('error' in update) watch.latest = { value, error: update.error };
    // A change to a part can still arrive for an earlier watch of the same name.
    else if (value === undefined && !Array.isArray(update.change)) return;
    else watch.latest = { value: applyJsonChange(value, update.change), error: '' };
    for (const listener of watch.listeners) listener(watch.latest);
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
