import { NbosError } from '../../core/errors.ts';

/** Refuses users beside the first one where hosts cannot keep them apart. */
export function exposed(users: readonly string[]): NbosError {
  const who = users.length > 3 ? `${users.length} other users` : users.join(' and ');
  return new NbosError(
    'users-exposed',
    `kernels are plain processes of one user here: with them ${who} could read the keys of this ` +
      "system and the memory of others' kernels",
    'Start it with --docker or "accounts", which keep users apart, or with --trust-users when all ' +
      'trust each other; nbos token remove takes one out.',
  );
}
