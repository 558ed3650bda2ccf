import { createHash } from 'node:crypto';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { AuthResult, UserTokenStore } from '../users/user-tokens.ts';
import type { HttpLimits } from './limits.ts';
import { forbiddenError, HttpError, unavailableError } from './responses.ts';

/** The form of tokens that are checked with JupyterHub. Shorter tokens could be guessed. */
const TOKEN = /^[\x21-\x7e]{24,256}$/;
const RECORD_DAYS = 1;
const OWNER = z.object({
  kind: z.string(),
  name: z.string(),
  admin: z.boolean().default(false),
  scopes: z.array(z.string()).default([]),
});

/** Settings for accepting the tokens of a JupyterHub. */
export interface HubSettings {
  /** address of the hub's API, without a slash at the end */
  api: string;
  /** the hub's administrators are administrators here too */
  trustsAdmins: boolean;
}

/** The token's owner, a refusal, or undefined if the hub does not know the token. */
type Answer = { name: string; admin: boolean } | HttpError | undefined;

interface Remembered {
  answer: Promise<Answer>;
  /** when this cached answer expires, in ms since the epoch */
  until: number;
  /** the token was valid at the hub's last answer */
  wasRight: boolean;
}

/** Authenticates tokens against a JupyterHub, and caches the answers briefly. */
export class JupyterHub {
  readonly #settings: HubSettings;
  readonly #users: UserTokenStore;
  readonly #limits: HttpLimits;
  /** JupyterHub's cached answers by hash of the token, the oldest first */
  readonly #answers = new Map<string, Remembered>();
  #questions = 0;

  constructor(settings: HubSettings, users: UserTokenStore, limits: HttpLimits) {
    this.#settings = settings;
    this.#users = users;
    this.#limits = limits;
  }

  /** Authenticates a token. Unless `mayAsk`, only tokens that were valid before are checked. */
  async passOf(token: string, mayAsk: boolean): Promise<AuthResult | HttpError | undefined> {
    const owner = await this.#ownerOf(token, mayAsk);
    if (owner === undefined || owner instanceof HttpError) return owner;
    try {
      return await this.#users.vouched(owner.name, owner.admin, 'jupyterhub', RECORD_DAYS);
    } catch (error) {
      if (!(error instanceof NbosError && error.code === 'request-invalid')) throw error;
      return forbiddenError(error.message, error.hint);
    }
  }

  async #ownerOf(token: string, mayAsk: boolean): Promise<Answer> {
    if (!TOKEN.test(token)) return undefined;
    const key = createHash('sha256').update(token).digest('hex');
    const known = this.#answers.get(key);
    if (known !== undefined && known.until > Date.now()) return known.answer;
    const wasRight = known?.wasRight ?? false;
    if (!mayAsk && !wasRight) return undefined;
    if (this.#questions >= this.#limits.hubQuestions)
      return unavailableError('Too many tokens are being checked at JupyterHub');
    const until = Date.now() + this.#limits.hubAnswerMs;
    const asked = { answer: this.#ask(token), until, wasRight };
    this.#answers.delete(key);
    this.#answers.set(key, asked);
    const [oldest = ''] = this.#answers.keys();
    if (this.#answers.size > this.#limits.hubAnswers) this.#answers.delete(oldest);
    const found = await asked.answer;
    // Do not cache a failure of the hub.
    if (found instanceof HttpError && found.status === 503) asked.until = 0;
    else asked.wasRight = found !== undefined && !(found instanceof HttpError);
    return found;
  }

  async #ask(token: string): Promise<Answer> {
    this.#questions++;
    try {
      const response = await fetch(`${this.#settings.api}/user`, {
        headers: { authorization: `token ${token}` },
        // Never send the token on to a redirect's target.
        redirect: 'manual',
        signal: AbortSignal.timeout(this.#limits.hubWaitMs),
      });
      if (response.status === 200) return this.#read(await response.json());
      await response.body?.cancel();
      if (response.status === 401 || response.status === 403) return undefined;
      return noAnswer(`it answers with status ${response.status}`);
    } catch (error) {
      const { message, cause } = error as Error & { cause?: { code?: string } };
      return noAnswer(cause?.code ?? message);
    } finally {
      this.#questions--;
    }
  }

  #read(body: unknown): Answer {
    const owner = OWNER.safeParse(body);
    if (!owner.success) return noAnswer('it names nobody');
    const { kind, name, admin, scopes } = owner.data;
    if (kind !== 'user' || !scopes.some((scope) => opensServersOf(name, scope)))
      return forbiddenError(
        `This token of JupyterHub does not open the notebook servers of ${name.slice(0, 80)}`,
        'Use JUPYTERHUB_API_TOKEN of a notebook server, or a token of the page /hub/token.',
      );
    return { name, admin: admin && this.#settings.trustsAdmins };
  }
}

/**
 * Whether a scope grants access to the user's notebook servers, which allows running code as the
 * user anyway. Services and other people's servers also hold user tokens, but those only identify a
 * visitor.
 */
function opensServersOf(name: string, scope: string): boolean {
  const [what, whose] = scope.split('!');
  if (what !== 'access:servers') return false;
  return whose === undefined || whose === `user=${name}` || whose.startsWith(`server=${name}/`);
}

function noAnswer(why: string): HttpError {
  return new HttpError(503, `JupyterHub cannot say whose token this is: ${why}`, {
    reason: 'Try again soon. If it persists, ask the operator to check --jupyterhub.',
    headers: { 'retry-after': '5' },
  });
}
