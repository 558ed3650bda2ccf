import { createHash, createHmac, timingSafeEqual, type X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { KEY, SEAL_KEY } from './host-keys.ts';
import type { KeyPair } from './keys.ts';

/** All that a host needs to ask a gateway for the keys and the site file. */
export const INVITATION = z.object({
  url: z.url({ protocol: /^https?$/ }),
  /** of `invitationSecret`, or the `ticket` of a host that has joined */
  secret: z.string(),
  /** see `pinOf`; left out where a proxy has the certificate */
  pin: z.string().optional(),
});
export type Invitation = z.infer<typeof INVITATION>;

export const JOIN_REQUEST = z.object({
  host: z.string().regex(/^[A-Za-z0-9_-]{1,32}$/),
  /** the public half of a pair that the host has made */
  key: KEY,
  secret: z.string().max(200),
});
export type JoinRequest = z.infer<typeof JOIN_REQUEST>;

export const JOIN_ANSWER = z.object({
  gateway: KEY,
  hosts: z.record(z.string(), KEY),
  seal: SEAL_KEY,
  site: z.record(z.string(), z.unknown()),
  /** lets this host ask again for as long as its key is allowed */
  ticket: z.string(),
});
export type JoinAnswer = z.infer<typeof JOIN_ANSWER>;

/** One word, without a character that a shell would read. */
export function invitationText(invitation: Invitation): string {
  return Buffer.from(JSON.stringify(invitation)).toString('base64url');
}

/** @throws NbosError usage */
export function readInvitation(text: string): Invitation {
  try {
    return INVITATION.parse(JSON.parse(Buffer.from(text.trim(), 'base64url').toString()));
  } catch {
    throw new NbosError(
      'usage',
      'NBOS_INVITATION is no invitation, or only a part of one',
      'Copy the whole line that nbos invite prints.',
    );
  }
}

/** Gateways store no invitations: they know their own by the signature. */
export function invitationSecret(gateway: KeyPair, endsAt: number): string {
  return `${endsAt}.${signature(gateway, `invitation ${endsAt}`)}`;
}

/** When an invitation ends, ms since the epoch; undefined if it is not this gateway's. */
export function endOfInvitation(gateway: KeyPair, secret: string): number | undefined {
  const endsAt = Number.parseInt(secret, 10);
  return isSame(secret, invitationSecret(gateway, endsAt)) ? endsAt : undefined;
}

export function ticketOf(gateway: KeyPair, { host, key }: JoinRequest): string {
  return signature(gateway, `ticket ${host} ${key}`);
}

export function hasTicket(gateway: KeyPair, request: JoinRequest): boolean {
  return isSame(request.secret, ticketOf(gateway, request));
}

/** The hash of a certificate's public key. With it a host needs no authority that it trusts. */
export function pinOf({ publicKey }: X509Certificate): string {
  const key = publicKey.export({ type: 'spki', format: 'der' });
  return createHash('sha256').update(key).digest('base64url');
}

function signature({ secretKey }: KeyPair, text: string): string {
  return createHmac('sha256', secretKey).update(`nbos ${text}`).digest('base64url');
}

function isSame(a: string, b: string): boolean {
  const [x, y] = [Buffer.from(a), Buffer.from(b)];
  return x.length === y.length && timingSafeEqual(x, y);
}
