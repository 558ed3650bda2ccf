import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';

/**
 * What the gateway remembers about users apart from their tokens. It outlives a user's removal,
 * because names and email addresses are given to other people in time.
 */

/** An authenticated user; `id` is the user's name. */
export interface User {
  id: string;
  admin: boolean;
}

/** A person's stable id at an identity provider. Some providers issue ids per client. */
const SUBJECT = z.object({ issuer: z.string(), client: z.string(), id: z.string() });
export type IdentityProviderAccount = z.infer<typeof SUBJECT>;

export const KNOWN_USER_SCHEMA = z.object({
  name: z.string(),
  /** The provider accounts that have logged in as this user. */
  logins: z.array(SUBJECT),
  /**
   * Set if the user was removed, which blocks logins. `keptKernels` means that the user was removed
   * only to replace a token.
   */
  removed: z.object({ at: z.string(), keptKernels: z.boolean() }).optional(),
});
/**
 * A current or removed user, with the identity provider accounts that have logged in as that user.
 */
export type KnownUser = z.infer<typeof KNOWN_USER_SCHEMA>;

/** A copy of `people` in which the user `name` is added or changed. */
export function withUser(
  people: readonly KnownUser[],
  name: string,
  change: (user: KnownUser) => KnownUser,
): KnownUser[] {
  const known = people.find((each) => each.name === name);
  return [...people.filter((each) => each !== known), change(known ?? { name, logins: [] })];
}

/**
 * A copy of `people` that records a login as `user` by the provider account `subject`.
 * @throws NbosError request-invalid if the user was removed, or the name is another account's
 */
export function withLoginRecorded(
  people: readonly KnownUser[],
  user: string,
  subject: IdentityProviderAccount | undefined,
): KnownUser[] {
  const isOfProvider = ({ issuer, client }: IdentityProviderAccount): boolean =>
    issuer === subject?.issuer && client === subject.client;
  const isThisAccount = (login: IdentityProviderAccount): boolean =>
    isOfProvider(login) && login.id === subject?.id;
  // Match the provider account too, so that a removed user cannot return with a new email address.
  const gone = people.find(
    ({ name, logins, removed }) => removed && (name === user || logins.some(isThisAccount)),
  );
  if (gone?.removed !== undefined)
    throw refused(`${gone.name} was removed on ${gone.removed.at.slice(0, 10)}`, gone.name);
  return withUser(people, user, (known) => {
    if (subject === undefined) return known;
    const earlier = known.logins.filter(isOfProvider);
    if (earlier.some(isThisAccount)) return known;
    if (earlier.length > 0)
      throw refused(`the name ${user} belongs to another account of this provider`, user);
    return { ...known, logins: [...known.logins, subject] };
  });
}

function refused(message: string, user: string): NbosError {
  const hint = `An administrator can open the name again: nbos token release ${user}`;
  return new NbosError('request-invalid', message, hint);
}

/**
 * A copy of `people` with user `from` merged into user `to`. The merged user counts as removed only
 * if both users were.
 */
export function withMergedUsers(
  people: readonly KnownUser[],
  from: string,
  to: string,
): KnownUser[] {
  const other = people.find(({ name }) => name === from);
  if (other === undefined) return [...people];
  const rest = people.filter((each) => each !== other);
  return withUser(rest, to, ({ logins, removed }) => ({
    name: to,
    logins: [...logins, ...other.logins],
    removed: other.removed && removed,
  }));
}
