import { once, setMaxListeners } from 'node:events';
import { Agent, get } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import pLimit from 'p-limit';
import { WebSocket } from 'ws';
import { NOTEBOOK_REQUEST_MSG_TYPE } from '../../live/protocol/api/notebook-status.ts';
import { WatchingPage } from '../support/watching-page.ts';
import { median } from './bench.ts';
import { PATIENCE_MS, type Student } from './lecture-site.ts';

/** What an idle JupyterLab 4 requests by itself, from any server, and how often in ms. */
const LAB_POLLS = [
  ['api/contents/FOLDER?content=1&hash=0', 10_000],
  ['api/sessions', 10_000],
  ['api/kernels', 10_000],
  ['api/terminals', 10_000],
  ['api/kernelspecs', 61_000],
  ['api/me', 61_000],
] as const;
const TOOLBAR_RENEW_MS = 1_000;
const AT_ONCE = 20;

type Headers = Record<string, string>;

/** Visible pages without a browser: they hold the sockets and send the requests of real ones. */
export class OpenPages {
  readonly #url: string;
  readonly #closing = new AbortController();
  readonly #sockets: WebSocket[] = [];
  readonly #watching: WatchingPage[] = [];
  readonly #failures: string[] = [];
  readonly #answerMs: number[] = [];

  constructor(url: string) {
    this.#url = url;
    setMaxListeners(0, this.#closing.signal);
  }

  /** The median time of the requests so far. A server that answers late also gets fewer of them. */
  get answerMs(): number {
    return median(this.#answerMs);
  }

  /** A tab of JupyterLab without our extension. Its requests start `phase` (0 to 1) into a period. */
  async addStockTab(headers: Headers, folder: string, phase: number): Promise<void> {
    const events = new WebSocket(`${this.#url}/api/events/subscribe`, { headers });
    this.#sockets.push(events);
    await once(events, 'open');
    events.on('error', () => {});
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    this.#closing.signal.addEventListener('abort', () => agent.destroy());
    const request = async (route: string): Promise<void> => {
      const url = `${this.#url}/${route.replace('FOLDER', folder)}`;
      const from = performance.now();
      const [answer] = await once(get(url, { headers, agent }), 'response');
      const body = await text(answer);
      if (answer.statusCode !== 200) throw new Error(`${url}: ${answer.statusCode} ${body}`);
      this.#answerMs.push(performance.now() - from);
    };
    await request('api');
    for (const [route, everyMs] of LAB_POLLS)
      this.#repeat(phase * everyMs, everyMs, () => request(route));
  }

  /** For each student, a tab of JupyterLab with our extension and one open notebook. */
  async addTabs(students: readonly Student[]): Promise<void> {
    await pLimit(AT_ONCE).map(students, (each, at) => this.#addTab(each, at / students.length));
  }

  async #addTab(student: Student, phase: number): Promise<void> {
    await this.addStockTab(student.headers, student.name, phase);
    await this.#watch(student.headers, [`file:${student.path}`]);
    let since: unknown;
    this.#repeat(phase * TOOLBAR_RENEW_MS, TOOLBAR_RENEW_MS, async () => {
      const { client } = student;
      const reply = await client.ask('control', NOTEBOOK_REQUEST_MSG_TYPE, { since }, PATIENCE_MS);
      since = reply.content['version'];
    });
  }

  async addHomePages(students: readonly Student[]): Promise<void> {
    const names = ['cluster', 'own', 'jobs', 'users', 'closed'];
    await pLimit(AT_ONCE).map(students, ({ headers }) => this.#watch(headers, names));
  }

  addPeoplePage(headers: Headers): Promise<void> {
    return this.#watch(headers, ['cluster', 'users', 'tokens', 'usage:']);
  }

  /** Throws if a request has failed, or a page has lost its socket. */
  close(): void {
    const lost = this.#sockets.filter(({ readyState }) => readyState !== WebSocket.OPEN).length;
    const errors = this.#watching.flatMap((page) => [...page.errors.values()]);
    const [first] = [...this.#failures, ...errors];
    this.abandon();
    if (first !== undefined) throw new Error(`a page has failed: ${first}`);
    if (lost > 0) throw new Error(`${lost} sockets of pages were closed`);
  }

  abandon(): void {
    this.#closing.abort();
    for (const socket of this.#sockets) socket.terminate();
  }

  async #watch(headers: Headers, names: readonly string[]): Promise<void> {
    const page = await WatchingPage.open(this.#url, { headers }, names);
    this.#watching.push(page);
    this.#sockets.push(page.socket);
    for (const name of names) await page.until(name);
    // One process cannot parse the updates of hundreds of browsers, and still answer their pings.
    page.socket.removeAllListeners('message').on('message', (data: Buffer) => {
      if (data.includes('"error":')) this.#failures.push(data.toString());
    });
  }

  #repeat(firstMs: number, everyMs: number, request: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      await sleep(firstMs, undefined, { ref: false });
      while (!this.#closing.signal.aborted) {
        await request();
        await sleep(everyMs, undefined, { ref: false });
      }
    };
    loop().catch((error: Error) => this.#failures.push(`${error.message} ${error.cause ?? ''}`));
  }
}
