import { NbosError } from '../../core/errors.ts';
import {
  SAFE_NETWORK_HINT,
  unisolatedNetworkText,
} from '../protocol/grants/docker-network-isolation.ts';

/** The error for having several users on hosts that cannot isolate them from each other. */
export function usersNotIsolatedError(
  users: readonly string[],
  hosts: readonly string[] = [],
): NbosError {
  const who = users.length > 3 ? `${users.length} other users` : users.join(' and ');
  const where = hosts.length === 0 ? 'here' : `on ${hosts.slice(0, 3).join(', ')}`;
  return new NbosError(
    'users-exposed',
    `kernels are plain processes of one user ${where}: with them ${who} could read the keys of ` +
      "this system and the memory of others' kernels",
    'Use --docker or "accounts", which keep users apart, or start the gateway with --trust-users ' +
      'when all trust each other; nbos token remove takes one out.',
  );
}

/** The error for having several users on a host whose containers can reach each other. */
export function unisolatedNetworkError(host: string, network: string): NbosError {
  return new NbosError(
    'users-exposed',
    `on ${host}, ${unisolatedNetworkText(network)}`,
    `${SAFE_NETWORK_HINT} If all users trust each other, start the gateway with --trust-users.`,
  );
}
