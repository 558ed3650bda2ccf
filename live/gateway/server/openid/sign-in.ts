import type { Hono } from 'hono';
import { getCookie, setCookie } from 'hono/cookie';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import type { UnixAccounts } from '../../grants/unix-accounts.ts';
import {
  isBrowserNavigation,
  loginCookieName,
  type RequestAuthenticator,
} from '../../http/authenticator.ts';
import { pageAfterLogin } from '../../http/lab-paths.ts';
import type { HttpLimits } from '../../http/limits.ts';
import {
  type ApiContext,
  forbiddenError,
  type HonoRequestTypes,
  HttpError,
  type Route,
} from '../../http/responses.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';
import { type LoginAttempt, OpenIdClient, type OpenIdSettings } from './client.ts';
import { accountPage, openIdSignInPage, tokenPage } from './pages.ts';

const LABEL = 'openid';
const DAY_MS = 86_400_000;
const ATTEMPT = /^([\w-]{20,128})\.([\w-]{20,128})\.([\w-]{20,128})$/;
const TOKEN_FORM = z.object({
  label: z.string().trim().min(1).max(64),
  days: z.coerce.number().int().min(1),
});

interface SignInParts {
  settings: OpenIdSettings;
  users: UserTokenStore;
  /**
   * Is told of each login, to map the user to a Unix account; set only if users have such accounts.
   */
  accounts?: Pick<UnixAccounts, 'signedIn'> | undefined;
  admission: RequestAuthenticator;
  limits: HttpLimits;
}

/** The OpenID login flow, and the account page where users create tokens for their clients. */
export class OpenIdSignIn {
  readonly #parts: SignInParts;
  readonly #provider: OpenIdClient;
  #running = 0;

  constructor(parts: SignInParts) {
    this.#parts = parts;
    this.#provider = new OpenIdClient(parts.settings, parts.limits.providerWaitMs);
  }

  /** Registers the routes that need no authentication. */
  open(app: Hono<HonoRequestTypes>): void {
    app.get('/nbos/sign-in', (context) => this.#answer(context, () => this.#begin(context)));
    app.get('/nbos/sign-in/callback', (context) => this.#answer(context, () => this.#end(context)));
  }

  /** The routes that need a login. */
  routes(): Route[] {
    const path = '/nbos/account';
    return [
      {
        method: 'GET',
        path,
        handle: (context) => this.#forOwner(context) && accountPage(context, this.#account),
      },
      { method: 'POST', path, handle: (context) => this.#makeToken(context) },
    ];
  }

  /** The sign-in page for an unauthenticated browser; undefined for other clients. */
  door(context: ApiContext): Response | Promise<Response> | undefined {
    if (!isBrowserNavigation(context.env.incoming)) return undefined;
    context.set('route', '/');
    const page = pageAfterLogin(context.req.url);
    if (page !== '') this.#setCookie(context, '-page', page);
    return openIdSignInPage(context, this.#parts.settings.url, 'You are signed out.');
  }

  async #begin(context: ApiContext): Promise<Response> {
    const { address, attempt } = await this.#provider.begin();
    this.#keep(context, attempt);
    return context.redirect(address, 303);
  }

  async #end(context: ApiContext): Promise<Response> {
    const { users, admission, limits, settings } = this.#parts;
    const kept = getCookie(context, this.#cookieName(context)) ?? '';
    const [, state = '', nonce = '', verifier = ''] = ATTEMPT.exec(kept) ?? [];
    if (state === '' || context.req.query('state') !== state)
      throw forbiddenError(
        'This sign-in has expired, or began in another browser',
        'Sign in again.',
      );
    // Clear the cookie: an attempt can be used only once.
    this.#keep(context);
    const { name, subject, claims } = await this.#provider.end(new URL(context.req.url).search, {
      state,
      nonce,
      verifier,
    });
    const { signInMs } = limits;
    const pass = await users.vouched(name, false, LABEL, (2 * signInMs) / DAY_MS, subject);
    // Store the Unix ids from the claims only now that `users.vouched` has checked that the user
    // name belongs to this person.
    await this.#parts.accounts?.signedIn(pass.user.id, claims);
    const cookie = admission.cookie(context.env.incoming, {
      ...pass,
      endsAt: Date.now() + signInMs,
    });
    context.header('set-cookie', cookie, { append: true });
    const asked = getCookie(context, `${this.#cookieName(context)}-page`) ?? '';
    if (asked !== '') this.#setCookie(context, '-page', '');
    // Only pages of ours: any other target would be an open redirect.
    return context.redirect(settings.url + (pageAfterLogin(asked) || '/nbos/account'), 303);
  }

  /** Limits concurrent logins, and shows expected errors on the sign-in page. */
  async #answer(context: ApiContext, act: () => Promise<Response>): Promise<Response> {
    context.set('route', '/nbos/sign-in');
    const { limits, settings } = this.#parts;
    this.#running++;
    try {
      if (this.#running > limits.signIns)
        throw new HttpError(503, 'Too many sign-ins are in progress');
      return await act();
    } catch (error) {
      const isForPeople = error instanceof HttpError || error instanceof NbosError;
      if (!isForPeople) throw error;
      const hint =
        error instanceof NbosError ? error.hint : (error.reason ?? error.extra['hint'] ?? '');
      return openIdSignInPage(context, settings.url, `${error.message}. ${hint}`);
    } finally {
      this.#running--;
    }
  }

  get #account() {
    return { url: this.#parts.settings.url, maxDays: this.#parts.limits.tokenDays };
  }

  async #makeToken(context: ApiContext): Promise<Response> {
    const { users, limits, settings } = this.#parts;
    const { id } = context.get('user');
    this.#forOwner(context);
    const form = TOKEN_FORM.safeParse(await context.req.parseBody());
    if (!form.success || form.data.days > limits.tokenDays)
      throw new HttpError(400, `A token needs a name and 1 to ${limits.tokenDays} days`);
    // Require a recent login to create a token. The identity provider is not asked again while a
    // login lasts, and may have disabled the account since.
    if (Date.now() - users.confirmedAt(id, LABEL) >= limits.freshSignInMs)
      return openIdSignInPage(context, settings.url, 'Sign in again to make a token.');
    const own = users.list().filter(({ name }) => name === id).length;
    if (own > limits.ownTokens)
      return accountPage(context, this.#account, {
        trouble: `You have ${limits.ownTokens} tokens already. An administrator can remove some.`,
      });
    try {
      const made = await users.add(id, false, form.data.days, form.data.label, true);
      return tokenPage(context, settings.url, made);
    } catch (error) {
      if (!(error instanceof NbosError)) throw error;
      return accountPage(context, this.#account, { trouble: `${error.message}.` });
    }
  }

  /**
   * Requires an OpenID login, so that a stolen token cannot be used to create longer-lived tokens.
   * @throws HttpError 403
   */
  #forOwner(context: ApiContext): true {
    if (context.get('label') === LABEL) return true;
    const { url } = this.#parts.settings;
    throw forbiddenError('Sign in to create a token', `Open ${url}/nbos/sign-in first.`);
  }

  /** Stores the attempt in a cookie. Without `attempt`, clears the cookie. */
  #keep(context: ApiContext, attempt?: LoginAttempt): void {
    const { state, nonce, verifier } = attempt ?? {};
    this.#setCookie(context, '', attempt ? `${state}.${nonce}.${verifier}` : '');
  }

  #setCookie(context: ApiContext, suffix: string, value: string): void {
    setCookie(context, this.#cookieName(context) + suffix, value, {
      path: context.get('basePath') || '/',
      httpOnly: true,
      sameSite: 'Lax',
      secure: this.#parts.settings.url.startsWith('https:'),
      maxAge: value === '' ? 0 : Math.ceil(this.#parts.limits.signInAttemptMs / 1000),
    });
  }

  #cookieName(context: ApiContext): string {
    return `${loginCookieName(context.env.incoming)}-sign-in`;
  }
}
