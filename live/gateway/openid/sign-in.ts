import type { Hono } from 'hono';
import { getCookie, setCookie } from 'hono/cookie';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { Accounts } from '../grants/accounts.ts';
import { type Admission, cookieName, isPageOpened } from '../http/admission.ts';
import type { HttpLimits } from '../http/limits.ts';
import {
  type ApiContext,
  type ApiEnvironment,
  forbidden,
  Refusal,
  type Route,
} from '../http/responses.ts';
import type { Users } from '../users.ts';
import { accountPage, doorPage, tokenPage } from './pages.ts';
import { type Attempt, type OpenIdSettings, Provider } from './provider.ts';

const LABEL = 'openid';
const DAY_MS = 86_400_000;
const ATTEMPT = /^([\w-]{20,128})\.([\w-]{20,128})\.([\w-]{20,128})$/;
const WISH = z.object({
  label: z.string().trim().min(1).max(64),
  days: z.coerce.number().int().min(1),
});

interface SignInParts {
  settings: OpenIdSettings;
  users: Users;
  /** where users have Unix accounts */
  accounts?: Pick<Accounts, 'signedIn'> | undefined;
  admission: Admission;
  limits: HttpLimits;
}

/** Lets in people whom an OpenID provider knows, and gives them tokens for their programs. */
export class SignIn {
  readonly #parts: SignInParts;
  readonly #provider: Provider;
  #running = 0;

  constructor(parts: SignInParts) {
    this.#parts = parts;
    this.#provider = new Provider(parts.settings, parts.limits.providerWaitMs);
  }

  /** The routes that are open to everybody. */
  open(app: Hono<ApiEnvironment>): void {
    app.get('/nbos/sign-in', (context) => this.#answer(context, () => this.#begin(context)));
    app.get('/nbos/sign-in/callback', (context) => this.#answer(context, () => this.#end(context)));
  }

  /** The routes of those who have signed in. */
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

  /** What a browser is shown that is not let in; undefined for programs. */
  door(context: ApiContext): Response | Promise<Response> | undefined {
    if (!isPageOpened(context.env.incoming)) return undefined;
    context.set('route', '/');
    return doorPage(context, this.#parts.settings.url);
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
      throw forbidden('This browser has not begun to sign in, or too long ago', 'Sign in anew.');
    // One attempt, one answer.
    this.#keep(context);
    const { name, subject, claims } = await this.#provider.end(new URL(context.req.url).search, {
      state,
      nonce,
      verifier,
    });
    const { signInMs } = limits;
    const pass = await users.vouched(name, false, LABEL, (2 * signInMs) / DAY_MS, subject);
    // Only now is it known that the name is this person's.
    await this.#parts.accounts?.signedIn(name, claims);
    const cookie = admission.cookie(context.env.incoming, {
      ...pass,
      endsAt: Date.now() + signInMs,
    });
    context.header('set-cookie', cookie, { append: true });
    // Never to an address that the request names: it could be that of another site.
    return context.redirect(`${settings.url}/nbos/account`, 303);
  }

  /** Whatever goes wrong is told as a page. */
  async #answer(context: ApiContext, act: () => Promise<Response>): Promise<Response> {
    context.set('route', '/nbos/sign-in');
    const { limits, settings } = this.#parts;
    this.#running++;
    try {
      if (this.#running > limits.signIns)
        throw new Refusal(503, 'Too many people sign in just now');
      return await act();
    } catch (error) {
      const isForPeople = error instanceof Refusal || error instanceof NbosError;
      if (!isForPeople) throw error;
      const hint =
        error instanceof NbosError ? error.hint : (error.reason ?? error.extra['hint'] ?? '');
      return doorPage(context, settings.url, `${error.message}. ${hint}`);
    } finally {
      this.#running--;
    }
  }

  get #account() {
    return { url: this.#parts.settings.url, mostDays: this.#parts.limits.tokenDays };
  }

  async #makeToken(context: ApiContext): Promise<Response> {
    const { users, limits, settings } = this.#parts;
    const { id } = context.get('user');
    this.#forOwner(context);
    const wish = WISH.safeParse(await context.req.parseBody());
    if (!wish.success || wish.data.days > limits.tokenDays)
      throw new Refusal(400, `A token needs a name and 1 to ${limits.tokenDays} days`);
    const own = users.list().filter(({ name }) => name === id).length;
    if (own > limits.ownTokens)
      return accountPage(context, this.#account, {
        trouble: `You have ${limits.ownTokens} tokens already. An administrator can remove some.`,
      });
    try {
      const made = await users.add(id, false, wish.data.days, wish.data.label);
      return tokenPage(context, settings.url, made);
    } catch (error) {
      if (!(error instanceof NbosError)) throw error;
      return accountPage(context, this.#account, { trouble: `${error.message}.` });
    }
  }

  /** A stolen token could make itself others that last longer. @throws Refusal 403 */
  #forOwner(context: ApiContext): true {
    if (context.get('label') === LABEL) return true;
    const { url } = this.#parts.settings;
    throw forbidden('Only who has signed in makes tokens here', `Open ${url}/nbos/sign-in first.`);
  }

  /** Browsers keep what belongs to an attempt; without one they forget it. */
  #keep(context: ApiContext, attempt?: Attempt): void {
    const { state = '', nonce = '', verifier = '' } = attempt ?? {};
    setCookie(context, this.#cookieName(context), `${state}.${nonce}.${verifier}`, {
      path: context.get('basePath') || '/',
      httpOnly: true,
      sameSite: 'Lax',
      secure: this.#parts.settings.url.startsWith('https:'),
      maxAge: attempt === undefined ? 0 : Math.ceil(this.#parts.limits.signInAttemptMs / 1000),
    });
  }

  #cookieName(context: ApiContext): string {
    return `${cookieName(context.env.incoming)}-sign-in`;
  }
}
