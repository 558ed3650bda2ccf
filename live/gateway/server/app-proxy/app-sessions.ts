import { createHash, randomBytes } from 'node:crypto';
import type { AuthResult, UserTokenStore } from '../../users/user-tokens.ts';

export const TICKET_LIFETIME_MS = 60_000;
/** Beyond this many tickets or visits, a user's oldest ends. */
const MAX_PER_USER = 100;

/** A browser's right to see one user's apps. It lasts no longer than the login that it came from. */
interface Visit {
  user: string;
  /** a cookie value for the user's login; it never leaves the gateway */
  login: string;
}

interface Ticket extends Visit {
  /** the digest of a secret in a cookie of the browser that may use the ticket */
  state: string;
  path: string;
  endsAt: number;
}

export function newSecret(): string {
  return randomBytes(24).toString('hex');
}

export function digestOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex');
}

/** Signs browsers in to users' web apps, with a cookie that the gateway's API rejects. */
export class AppSessions {
  readonly #users: Pick<UserTokenStore, 'cookieFor' | 'withCookie'>;
  readonly #tickets = new Map<string, Ticket>();
  readonly #visits = new Map<string, Visit>();

  constructor(users: Pick<UserTokenStore, 'cookieFor' | 'withCookie'>) {
    this.#users = users;
  }

  issue(pass: AuthResult, state: string, path: string): string {
    const visit = { user: pass.user.id, login: this.#users.cookieFor(pass) };
    return add(this.#tickets, { ...visit, state, path, endsAt: Date.now() + TICKET_LIFETIME_MS });
  }

  /**
   * Exchanges a ticket for a visit, once. Only the browser that has asked for the ticket can do
   * that. Otherwise a link could bring one user's app into another's browser, where it would share
   * an origin with that user's own apps.
   */
  redeem(id: string, secretsFor: (state: string) => string[]) {
    const ticket = this.#tickets.get(id);
    this.#tickets.delete(id);
    if (ticket === undefined || ticket.endsAt < Date.now()) return undefined;
    const { user, login, state, path } = ticket;
    if (!secretsFor(state).map(digestOf).includes(state)) return undefined;
    const [known] = [...this.#visits].find(([, each]) => each.login === login) ?? [];
    return { visit: known ?? add(this.#visits, { user, login }), state, path };
  }

  /** Undefined once the visit's login has ended, or its token was revoked. */
  passOf(visit: string): AuthResult | undefined {
    const pass = this.#users.withCookie(this.#visits.get(visit)?.login ?? '');
    return pass !== undefined && pass.endsAt > Date.now() ? pass : undefined;
  }

  dropUser(user: string): void {
    for (const all of [this.#tickets, this.#visits])
      for (const [id, each] of all) if (each.user === user) all.delete(id);
  }
}

function add<Entry extends Visit>(all: Map<string, Entry>, entry: Entry): string {
  const own = [...all].filter(([, { user }]) => user === entry.user);
  if (own.length >= MAX_PER_USER) all.delete(own[0]![0]);
  const id = newSecret();
  all.set(id, entry);
  return id;
}
