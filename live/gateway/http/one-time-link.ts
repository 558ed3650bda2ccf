import { randomBytes } from 'node:crypto';
import { type AuthResult, FIRST_ADMIN_NAME } from '../users/user-tokens.ts';

export const ONE_TIME_LINK_MINUTES = 15;

/** A sign-in link for the first administrator that may be logged, unlike the lasting token. */
export class OneTimeAdminLink {
  readonly secret = randomBytes(24).toString('hex');
  readonly #endsAt = Date.now() + ONE_TIME_LINK_MINUTES * 60_000;
  readonly #unspent = new Set([this.secret]);

  accepts(secret: string): boolean {
    return this.#unspent.has(secret) && Date.now() < this.#endsAt;
  }

  /** Ends the link when a browser signs in as the first administrator. */
  spend({ user }: AuthResult): void {
    if (user.id === FIRST_ADMIN_NAME) this.#unspent.clear();
  }
}
