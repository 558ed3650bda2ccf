import { createHash, randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import {
  type AuthResult,
  isExternallyAuthenticated,
  type UserTokenStore,
} from '../users/user-tokens.ts';
import { basePathOf } from './base-path.ts';
import type { JupyterHub } from './jupyterhub.ts';
import type { HttpLimits } from './limits.ts';
import { LoginThrottle } from './login-throttle.ts';
import type { HttpMetrics } from './metrics.ts';
import type { OneTimeAdminLink } from './one-time-link.ts';
import { forbiddenError, HttpError } from './responses.ts';
import { splitSecretPath } from './secret-in-url-path.ts';

const SCHEME = /^(?:token|bearer)\s+(\S+)\s*$/i;
/** Begins the secret of a path that is a dashboard's key, and not a token's. */
const KEY_PREFIX = 'page-';

export interface AuthenticatorOptions {
  users: UserTokenStore;
  limits: HttpLimits;
  /** take the client's address from X-Forwarded-For */
  behindProxy: boolean;
  /** the gateway's public URL, if known */
  publicUrl?: string | undefined;
  metrics: HttpMetrics;
  /** the JupyterHub that checks tokens which the gateway does not know */
  hub?: JupyterHub | undefined;
  /** the sign-in links of `nbos login`, each of which is exchanged for one cookie */
  links?:
    | { passOf(secret: string): AuthResult | undefined; spend(pass: AuthResult): void }
    | undefined;
  oneTimeLink?: OneTimeAdminLink | undefined;
  /** whether notebooks' scripts run in this origin, on a site that keeps users apart */
  hasNotebookScripts?: () => boolean;
  /** refuses users whose Unix account is disabled; set only if users have Unix accounts */
  accounts?: { refuseDisabled(user: string): Promise<void> } | undefined;
}

/** The user and token of an authenticated request, and how the secret was presented. */
export interface AuthenticatedRequest extends AuthResult {
  /** the secret was in the URL, which browsers store and show */
  isInAddress: boolean;
  /** the secret was a browser's login cookie */
  isCookie?: true;
  /** set if the user is an administrator only in requests that have this key; see `#inBrowser` */
  dashboardKey?: string;
}

/** Authenticates a request by its Authorization header, `?token=`, secret path or cookie. */
export class RequestAuthenticator {
  readonly #options: AuthenticatorOptions;
  readonly #guesses: LoginThrottle;

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
    this.#guesses = new LoginThrottle(options.limits);
  }

  /**
   * Authenticates a request.
   * @throws HttpError 403; 429 for an address that has tried too many wrong tokens; 503 if
   * JupyterHub does not answer
   */
  async admit(request: IncomingMessage, url: URL): Promise<AuthenticatedRequest> {
    const address = this.#addressOf(request);
    const waitS = this.#guesses.waitOf(address);
    let ended: AuthResult | undefined;
    let refusal: HttpError | undefined;
    for (const { secret, find, isInAddress, isCookie } of this.#shownBy(
      request,
      url,
      waitS === 0,
    )) {
      const pass = await find(secret);
      if (pass === undefined) this.#guesses.add(address, secret);
      else if (pass instanceof HttpError) refusal = pass;
      else if (pass.endsAt <= Date.now()) ended = pass;
      // While throttled, refuse even a correct guessable token, so that guessing reveals nothing.
      else if (waitS === 0 || !pass.isGuessable) {
        await this.#options.accounts?.refuseDisabled(pass.user.id);
        if (!isCookie) return { ...pass, isInAddress };
        return { ...this.#inBrowser(pass, request, url), isInAddress, isCookie: true };
      }
    }
    this.#options.metrics.refused.inc({ why: 'token' });
    if (refusal !== undefined) throw refusal;
    if (ended !== undefined && isExternallyAuthenticated(ended))
      throw forbiddenError(`${ended.user.id} must sign in again`, 'Reload this page.');
    if (ended !== undefined)
      throw forbiddenError(
        `The token of ${ended.user.id} expired on ${new Date(ended.endsAt).toISOString().slice(0, 10)}`,
        'An administrator makes a new one: nbos token add NAME.',
      );
    // JupyterLab shows the refusal's message when a save fails, so browsers get a sentence. Other
    // clients still get "Forbidden", by which the nbos command recognises a refused token.
    const isBrowser = request.headers['user-agent']?.startsWith('Mozilla/');
    if (waitS === 0 && isBrowser && url.pathname.includes('/api/contents/'))
      throw forbiddenError('You are signed out. Sign in again in a new tab, and then try again.');
    if (waitS === 0) throw forbiddenError();
    throw new HttpError(429, `Too many wrong tokens have come from ${address}`, {
      reason: `Try again in ${waitS} s.`,
      headers: { 'retry-after': String(waitS) },
    });
  }

  /** Whether the Authorization header has a token of this gateway that nobody could guess. */
  hasOwnToken({ headers }: IncomingMessage): boolean {
    const token = SCHEME.exec(headers.authorization ?? '')?.[1];
    return token !== undefined && this.#options.users.withToken(token)?.isGuessable === false;
  }

  /** Like `admit`, but only the Authorization header counts. */
  admitToken({ headers, socket }: IncomingMessage): Promise<AuthResult> {
    const { authorization, 'x-forwarded-for': from } = headers;
    const bare = { headers: { authorization, 'x-forwarded-for': from }, socket };
    return this.admit(bare as unknown as IncomingMessage, new URL('http://gateway/'));
  }

  /**
   * A notebook's output can send requests with its reader's cookie. So in a browser, the cookie
   * gives an administrator's rights only together with a key, which only the dashboard's page has.
   */
  #inBrowser(
    pass: AuthResult,
    { headers }: IncomingMessage,
    url: URL,
  ): Omit<AuthenticatedRequest, 'isInAddress'> {
    const { users, hasNotebookScripts } = this.#options;
    const isBrowser = (headers['sec-fetch-site'] ?? headers.origin) !== undefined;
    if (!pass.user.admin || !isBrowser || !hasNotebookScripts?.()) return pass;
    const digest = (text: string): string => createHash('sha256').update(text).digest('hex');
    const dashboardKey = KEY_PREFIX + digest(users.cookieFor({ ...pass, endsAt: 0 }));
    const admin = digest(splitSecretPath(url.pathname).secret) === digest(dashboardKey);
    return { ...pass, user: { ...pass.user, admin }, dashboardKey };
  }

  /**
   * Whether a link would sign a signed-in browser in as somebody else. It would then run
   * scripts that the link's author trusts, which could wait for its owner to sign in again.
   */
  changesUser(request: IncomingMessage, { user }: AuthResult): boolean {
    const { users, hasNotebookScripts } = this.#options;
    const isOther = (cookie: string): boolean => {
      const before = users.withCookie(cookie);
      return before !== undefined && before.user.id !== user.id && before.endsAt > Date.now();
    };
    return (
      cookiesNamed(request, loginCookieName(request)).some(isOther) &&
      hasNotebookScripts?.() === true
    );
  }

  /** Checks a token from the login form, and returns the Set-Cookie value. Throws as `admit`. */
  async logIn(request: IncomingMessage, token: string): Promise<string> {
    // Another site must not log the browser in to an account of its choice.
    if (!isOwnPage(request, this.#options.publicUrl)) throw forbiddenError();
    const url = new URL(`http://gateway/?${new URLSearchParams({ token })}`);
    const admitted = await this.admit(request, url);
    // Require that the form's token was what authenticated the request. Otherwise a wrong token
    // sent with a valid cookie would renew that cookie.
    if (!admitted.isInAddress) throw forbiddenError();
    return this.cookie(request, admitted);
  }

  /** The Set-Cookie value that replaces a token from the URL. */
  cookie(request: IncomingMessage, pass: AuthResult): string {
    const { users, behindProxy, limits, publicUrl, links, oneTimeLink } = this.#options;
    links?.spend(pass);
    oneTimeLink?.spend(pass);
    const isTls =
      'encrypted' in request.socket ||
      (behindProxy && publicUrl?.startsWith('https:')) ||
      (behindProxy && request.headers['x-forwarded-proto'] === 'https');
    const cookie = users.cookieFor(pass, limits.cookieMs, randomBytes(8).toString('hex'));
    const value = `${loginCookieName(request)}=${cookie}`;
    // Other services below the same host name must not be sent the cookie.
    return `${value}; Path=${basePathOf(publicUrl) || '/'}; HttpOnly; SameSite=Lax${isTls ? '; Secure' : ''}`;
  }

  /** Ends the request's cookies for good. Returns the header that makes a browser forget them. */
  async signOut(request: IncomingMessage): Promise<string> {
    for (const cookie of cookiesNamed(request, loginCookieName(request)))
      await this.#options.users.endCookie(cookie);
    const path = basePathOf(this.#options.publicUrl) || '/';
    return `${loginCookieName(request)}=; Path=${path}; HttpOnly; SameSite=Lax; Max-Age=0`;
  }

  *#shownBy(request: IncomingMessage, url: URL, mayAsk: boolean) {
    const { users, hub, links, oneTimeLink, publicUrl } = this.#options;
    const withToken = (token: string) =>
      oneTimeLink?.accepts(token)
        ? users.firstAdmin()
        : (users.withToken(token) ?? links?.passOf(token) ?? hub?.passOf(token, mayAsk));
    const header = SCHEME.exec(request.headers.authorization ?? '')?.[1];
    if (header !== undefined) yield { secret: header, find: withToken, isInAddress: false };
    for (const [name, secret] of url.searchParams)
      if (name.toLowerCase() === 'token' && secret !== '')
        yield { secret, find: withToken, isInAddress: true };
    const { secret } = splitSecretPath(url.pathname);
    const withPath = (path: string): AuthResult | undefined => users.withPath(path);
    if (secret !== '' && !secret.startsWith(KEY_PREFIX))
      yield { secret, find: withPath, isInAddress: true };
    const cookie = isOwnPage(request, publicUrl) ? this.#cookieOf(request) : undefined;
    const withCookie = (text: string): AuthResult | undefined => users.withCookie(text);
    if (cookie !== undefined)
      yield { secret: cookie, find: withCookie, isInAddress: false, isCookie: true };
  }

  /**
   * A page on another port of this host name, such as a user's app, can add a login cookie for
   * some paths. A request with the logins of two users therefore counts as signed out.
   */
  #cookieOf(request: IncomingMessage): string | undefined {
    const all = cookiesNamed(request, loginCookieName(request));
    if (all.length < 2) return all[0];
    const ids = all.flatMap((each) => this.#options.users.withCookie(each)?.user.id ?? []);
    return new Set(ids).size > 1 ? undefined : all[0];
  }

  #addressOf({ headers, socket }: IncomingMessage): string {
    const told = this.#options.behindProxy ? headers['x-forwarded-for'] : undefined;
    // Use the last address in X-Forwarded-For, which the proxy added. Clients can forge the others.
    return [told ?? ''].flat().join().split(',').at(-1)?.trim() || (socket.remoteAddress ?? '');
  }
}

/** Whether the request is a browser navigation. */
export function isBrowserNavigation({ method, headers }: IncomingMessage): boolean {
  return method === 'GET' && headers['sec-fetch-mode'] === 'navigate';
}

/** The same URL without secrets. It is relative, because a proxy may add a path prefix. */
export function urlWithoutSecrets({ pathname, searchParams }: URL): string {
  const kept = [...searchParams].filter(([name]) => name.toLowerCase() !== 'token');
  const query = kept.length === 0 ? '' : `?${new URLSearchParams(kept)}`;
  const toTop = '../'.repeat(pathname.split('/').length - 2);
  return `./${toTop}${splitSecretPath(pathname).path.slice(1)}${query}`;
}

/**
 * CSRF check. Browsers send cookies with requests from any site, so a cookie counts only for
 * same-origin requests and for navigations, which change nothing.
 */
function isOwnPage(request: IncomingMessage, publicUrl: string | undefined): boolean {
  const { origin, host = '' } = request.headers;
  const site = request.headers['sec-fetch-site'];
  if (isBrowserNavigation(request)) return true;
  if (site !== undefined) return site === 'same-origin';
  // Older browsers send no Sec-Fetch-Site, and a proxy may have rewritten Host.
  if (publicUrl !== undefined && origin === new URL(publicUrl).origin) return true;
  return origin === undefined
    ? request.method === 'GET' && request.headers.upgrade === undefined
    : origin.replace(/^https?:\/\//, '') === host;
}

/**
 * The name of the login cookie. It includes the port, because browsers share cookies between all
 * gateways on one machine.
 */
export function loginCookieName({ headers }: IncomingMessage): string {
  return `nbos-${/:(\d+)$/.exec(headers.host ?? '')?.[1] ?? 'main'}`;
}

export function cookiesNamed(request: IncomingMessage, name: string): string[] {
  const start = `${name}=`;
  const all = (request.headers.cookie ?? '').split(';').map((each) => each.trim());
  return all.filter((each) => each.startsWith(start)).map((each) => each.slice(start.length));
}
