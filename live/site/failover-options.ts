import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { normalizeGatewayUrl } from '../client/running-systems.ts';
import { NONE_VALUE, type Settings } from './settings.ts';

/** Settings of a gateway in a failover pair. */
export interface FailoverSettings {
  /** ids of the hosts that vote on which gateway leads */
  voters: string[];
  /** URL of the other gateway, or '' if `--other-gateway` was not given */
  other: string;
}

export const FAILOVER_SCHEMA = z.object({ voters: z.array(z.string()).min(3), other: z.string() });

const HOST = /^[A-Za-z0-9_-]{1,32}$/;

/**
 * Merges the failover settings given for this start into those of the previous start (`before`).
 * Returns undefined if there is no second gateway.
 * @throws NbosError usage
 */
export function resolveFailoverSettings(
  given: Settings,
  before: FailoverSettings | undefined,
  isOpen: boolean,
): FailoverSettings | undefined {
  const url = given['other-gateway'];
  const voters = given.voters ?? before?.voters;
  const isOff = voters?.length === 0 || voters?.join() === NONE_VALUE;
  if (isOff || (voters === undefined && url === undefined)) return undefined;
  const other =
    url === undefined ? (before?.other ?? '') : normalizeGatewayUrl(url, '--other-gateway');
  if (voters === undefined) throw new NbosError('usage', '--other-gateway requires --voters');
  if (!isOpen)
    throw new NbosError(
      'usage',
      '--voters: hosts must be able to join both gateways',
      'Give --listen ADDRESS:PORT, and start hosts with --join FIRST:PORT,SECOND:PORT.',
    );
  const isSound = voters.every((id) => HOST.test(id)) && new Set(voters).size === voters.length;
  if (isSound && voters.length >= 3 && voters.length % 2 === 1) return { voters, other };
  throw new NbosError(
    'usage',
    `--voters: expected 3 or 5 ids of hosts, separated by commas, found "${voters.join(',')}"`,
    'More than half of them must be up for a gateway to serve. Give both gateways the same list.',
  );
}
