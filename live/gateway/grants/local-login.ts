import { randomBytes } from 'node:crypto';
import { lstat, rmdir } from 'node:fs/promises';
import { NbosError } from '../../../core/errors.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  LOGIN_LINK_MINUTES,
  LOGIN_PROOF_FOLDER,
  type LoginAnswer,
  type LoginRequest,
  proofPath,
} from '../../protocol/grants/unix-login-proof.ts';
import { TOKEN_LIMITS } from '../users/limits.ts';
import { type AuthResult, UNIX_LOGIN_LABEL, type UserTokenStore } from '../users/user-tokens.ts';
import type { UnixAccounts } from './unix-accounts.ts';

const TOKEN_LABEL = 'nbos login';
/** A browser's login lasts at least half of this time. */
const LOGIN_DAYS = 14;

/** Signs in people who have proved their Unix account on this machine; see unix-login-proof.ts. */
export class LocalLogin {
  readonly #users: UserTokenStore;
  readonly #accounts: Pick<UnixAccounts, 'localUser'>;
  readonly #folder: string;
  /** Unused links by their secret, at most one for each user. */
  readonly #links = new Map<string, { user: string; cookie: string; endsAt: number }>();

  constructor(
    users: UserTokenStore,
    accounts: Pick<UnixAccounts, 'localUser'>,
    folder = LOGIN_PROOF_FOLDER,
  ) {
    this.#users = users;
    this.#accounts = accounts;
    this.#folder = folder;
  }

  /**
   * Gives no administrator's rights, because any cell of the account could ask.
   * @throws NbosError account-refused, request-invalid for a removed user
   */
  async answer(
    { account, secret, needsToken }: LoginRequest,
    tokenDays = TOKEN_LIMITS.tokenDays,
  ): Promise<LoginAnswer> {
    const users = this.#users;
    const name = await this.#accounts.localUser(account, await this.#provedUid(secret));
    const pass = await users.vouched(name, false, UNIX_LOGIN_LABEL, LOGIN_DAYS);
    const user = pass.user.id;
    const link = randomBytes(24).toString('hex');
    this.spend(pass);
    // The cookie ties the link to the login, so removing the user ends the link too.
    const endsAt = Date.now() + LOGIN_LINK_MINUTES * 60_000;
    this.#links.set(link, { user, cookie: users.cookieFor(pass), endsAt });
    if (!needsToken) return { user, link };
    if (users.list().some((each) => each.name === user && each.label === TOKEN_LABEL))
      await users.remove(user, TOKEN_LABEL);
    const { token } = await users.add(user, false, tokenDays, TOKEN_LABEL, true);
    return { user, link, token };
  }

  /** Authenticates the secret of a link. */
  passOf(secret: string): AuthResult | undefined {
    const link = this.#links.get(secret);
    return link && link.endsAt > Date.now() ? this.#users.withCookie(link.cookie) : undefined;
  }

  /** Ends the link that gives this pass. */
  spend({ user, label }: AuthResult): void {
    if (label !== UNIX_LOGIN_LABEL) return;
    for (const [secret, link] of this.#links) if (link.user === user.id) this.#links.delete(secret);
  }

  async #provedUid(secret: string): Promise<number> {
    const path = proofPath(secret, this.#folder);
    const found = await lstat(path).catch(() => undefined);
    const isPrivate = found?.isDirectory() === true && (found.mode & 0o077) === 0;
    if (isPrivate && (await succeeds(rmdir(path)))) return found.uid;
    throw new NbosError(
      'account-refused',
      'the gateway has found no proof of your Unix account',
      "Run nbos login on the gateway's own machine, outside any container.",
    );
  }
}
