import type { Logger } from 'pino';
import type { RawData, WebSocket } from 'ws';
import { z } from 'zod';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { PAGE_HEARTBEAT_MS, PAGE_UPDATES_PATH } from '../../../protocol/api/page-updates.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { HttpError, toHttpError } from '../../http/responses.ts';
import { type UpgradeRequest, UserSockets } from '../../http/user-sockets.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import type { View, Viewer } from './views.ts';
import { WatchedValue } from './watched-value.ts';

const ROUND_MS = 250;
/** The least time until a value is read again after an error. */
const RETRY_MS = 5_000;
const MAX_REQUEST_BYTES = 16_384;
/** Most different values that all pages of one user can watch. */
const MAX_VALUES_PER_USER = 200;
/** A message that has reached this length takes no further update. */
const MAX_MESSAGE_CHARS = 1_000_000;

const REQUEST = z.union([
  z.strictObject({ watch: z.string() }),
  z.strictObject({ unwatch: z.string() }),
]);

/** A view as one viewer sees it, or as all do if it is shared. */
interface Subject {
  readonly key: string;
  readonly view: View;
  readonly viewer: Viewer;
  readonly value: WatchedValue;
  readonly pages: Set<Page>;
  /** when to read the value again, by `performance.now()`; infinite during a reading */
  dueAt: number;
}

interface Page {
  readonly ws: WebSocket;
  readonly pass: AuthResult;
  /** by name: what the page watches, and the version that it was sent last */
  readonly watches: Map<string, { subject: Subject; version: number }>;
  sentAt: number;
}

/**
 * Pushes changes of the values that pages watch. Each value is read once for all its pages. Nothing
 * is queued for a slow page: it gets the latest values when it has taken its last message.
 */
export class PageUpdates extends UserSockets {
  readonly #viewNamed: (name: string) => View;
  readonly #log: Logger;
  readonly #pages = new Set<Page>();
  readonly #subjects = new Map<string, Subject>();
  /** by user: the subjects that are not shared */
  readonly #ownSubjects = new Map<string, Set<Subject>>();
  /** runs while there are pages or subjects */
  #rounds: PeriodicTimer | undefined;

  constructor(viewNamed: (name: string) => View, pingMs: number, log: Logger) {
    super(MAX_REQUEST_BYTES, pingMs);
    this.#viewNamed = viewNamed;
    this.#log = log;
  }

  /**
   * Opens a page's update WebSocket. Returns false if the request is for a different path.
   * @throws HttpError 429
   */
  take(path: string, pass: AuthResult, ...upgrade: UpgradeRequest): boolean {
    if (path !== `/${PAGE_UPDATES_PATH}`) return false;
    this.accept(pass, upgrade, (ws) => {
      const page: Page = { ws, pass, watches: new Map(), sentAt: Number.NEGATIVE_INFINITY };
      this.#pages.add(page);
      this.#rounds ??= new PeriodicTimer(ROUND_MS, () => this.#runRound()).unref();
      ws.on('message', (data) => this.#handleRequest(page, data));
      ws.on('close', () => {
        this.#pages.delete(page);
        for (const { subject } of page.watches.values()) subject.pages.delete(page);
      });
    });
    return true;
  }

  /** Call when a user has changed something, so that her pages show it in the next round. */
  refresh(user: string): void {
    for (const subject of this.#ownSubjects.get(user) ?? [])
      if (!isBeingRead(subject)) subject.dueAt = 0;
  }

  #handleRequest(page: Page, data: RawData): void {
    if (!this.#pages.has(page)) return;
    const request = REQUEST.safeParse(parseObject(data as Buffer)).data;
    if (request === undefined || page.watches.size > 2 * MAX_VALUES_PER_USER) {
      page.ws.close(1008, 'expected {"watch": NAME} or {"unwatch": NAME}, for a few hundred names');
      return;
    }
    const name = 'watch' in request ? request.watch : request.unwatch;
    page.watches.get(name)?.subject.pages.delete(page);
    page.watches.delete(name);
    if ('unwatch' in request) return;
    const subject = this.#subjectOf(name, page.pass);
    subject.pages.add(page);
    // No version follows -1, so the page gets the whole value.
    page.watches.set(name, { subject, version: -1 });
    this.#send(page);
  }

  #subjectOf(name: string, { user, label }: AuthResult): Subject {
    const view = this.#viewNamed(name);
    const viewer: Viewer = view.isShared
      ? { user: { id: '', admin: user.admin }, hasAccount: false }
      : { user, hasAccount: label === 'openid' };
    const key = JSON.stringify([name, viewer]);
    const known = this.#subjects.get(key);
    if (known !== undefined) return known;
    const value = new WatchedValue(name);
    const subject: Subject = { key, view, viewer, value, pages: new Set(), dueAt: 0 };
    const own = this.#ownSubjects.get(viewer.user.id) ?? new Set();
    if (own.size >= MAX_VALUES_PER_USER) {
      value.fail(new HttpError(429, 'You have too many pages and notebooks open: close some'));
      return subject;
    }
    this.#ownSubjects.set(viewer.user.id, own.add(subject));
    this.#subjects.set(key, subject);
    this.#read(subject, performance.now());
    return subject;
  }

  #runRound(): void {
    const now = performance.now();
    // A subject stays during its reading, so that abandoned readings count against the limit.
    for (const subject of this.#subjects.values())
      if (subject.pages.size === 0 && !isBeingRead(subject)) this.#forget(subject);
      else if (subject.dueAt <= now) this.#read(subject, now);
    for (const page of this.#pages) this.#send(page);
    if (this.#pages.size + this.#subjects.size > 0) return;
    this.#rounds?.stop();
    this.#rounds = undefined;
  }

  #forget(subject: Subject): void {
    const { id } = subject.viewer.user;
    const own = this.#ownSubjects.get(id)!;
    this.#subjects.delete(subject.key);
    own.delete(subject);
    if (own.size === 0) this.#ownSubjects.delete(id);
  }

  #read(subject: Subject, now: number): void {
    const { view, viewer, value } = subject;
    const succeed = (read: unknown): void => {
      value.set(read);
      // Values with the same interval are due together, so that a page gets them in one message.
      // A round can begin a little early.
      const turn = Math.floor((now + ROUND_MS / 2) / view.everyMs);
      subject.dueAt = (turn + 1) * view.everyMs - ROUND_MS / 2;
    };
    const fail = (error: unknown): void => {
      value.fail(toHttpError(error, this.#log));
      subject.dueAt = performance.now() + RETRY_MS;
    };
    const sendToPages = (): void => {
      for (const page of subject.pages) this.#send(page);
    };
    try {
      const read = view.read(viewer, value.value);
      subject.dueAt = Number.POSITIVE_INFINITY;
      if (read instanceof Promise) void read.then(succeed).catch(fail).then(sendToPages);
      else succeed(read);
    } catch (error) {
      fail(error);
    }
  }

  #send(page: Page): void {
    const { ws, pass, watches } = page;
    if (pass.endsAt <= Date.now()) ws.terminate();
    if (ws.readyState !== ws.OPEN || ws.bufferedAmount > 0) return;
    let updates = '';
    for (const watch of watches.values()) {
      const { value } = watch.subject;
      if (value.version === 0 || value.version === watch.version) continue;
      if (updates.length >= MAX_MESSAGE_CHARS) break;
      updates += (updates && ',') + value.updateFrom(watch.version);
      watch.version = value.version;
    }
    const now = performance.now();
    if (updates === '' && now - page.sentAt < PAGE_HEARTBEAT_MS - ROUND_MS) return;
    page.sentAt = now;
    ws.send(`[${updates}]`);
  }
}

function isBeingRead({ dueAt }: Subject): boolean {
  return dueAt === Number.POSITIVE_INFINITY;
}
