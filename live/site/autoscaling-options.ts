import { X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { isLoopback } from '../gateway/index.ts';
import { certificatePinOf, encodeInvitation } from '../protocol/keys/invitation.ts';
import { NONE_VALUE, type Settings } from './settings.ts';

/** Autoscaling settings of a live system. */
export interface AutoscalingSettings {
  /** minimum number of hosts that autoscaling keeps in use */
  minHosts: number;
  /** absolute path of the program that starts and stops hosts; '' if hosts stay connected */
  command: string;
}

export const AUTOSCALING_SCHEMA = z.object({ minHosts: z.int().min(0), command: z.string() });

/**
 * Merges the autoscaling settings given for this start into those of the previous start (`before`).
 * `most` is the maximum number of hosts. Returns undefined if autoscaling is off. A site that
 * rents machines keeps one host by default.
 * @throws NbosError usage
 */
export function resolveAutoscaling(
  given: Settings,
  before: AutoscalingSettings | undefined,
  max: number,
): AutoscalingSettings | undefined {
  const wanted = given['min-hosts'];
  const path = given['provision-command'];
  const command =
    path === undefined ? (before?.command ?? '') : path === NONE_VALUE ? '' : resolve(path);
  if (wanted !== undefined && wanted > max)
    throw new NbosError(
      'usage',
      `--min-hosts ${wanted}: there are ${max} hosts at most`,
      'Raise --hosts or lower --min-hosts.',
    );
  const minHosts = Math.min(max, wanted ?? before?.minHosts ?? (command ? 1 : max));
  return minHosts === max && command === '' ? undefined : { minHosts, command };
}

/** A rented machine's invitation. Undefined if the machine would get its keys in the clear. */
export function rentedHostInvitation(
  url: string | undefined,
  certificate: string | undefined,
  secret: string,
): string | undefined {
  if (url === undefined || !(url.startsWith('https:') || isLoopback(new URL(url).hostname)))
    return undefined;
  return encodeInvitation({
    url,
    secret,
    pin: certificate && certificatePinOf(new X509Certificate(certificate)),
  });
}
