import { createHash, createHmac, timingSafeEqual, type X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { CURVE_KEY_SCHEMA, STORE_KEY_SCHEMA } from './host-keys.ts';
import type { KeyPair } from './keys.ts';

/** All that a host needs to ask a gateway for the keys and the site file. */
export const INVITATION_SCHEMA = z.object({
  url: z.url({ protocol: /^https?$/ }),
  /**
   * Authorizes the host's join request. Either an expiry time signed by the gateway (from
   * `nbos invite`), or the credential (`ticket`) that the host received at an earlier join.
   */
  secret: z.string(),
  /** SHA-256 hash of the gateway's TLS public key. Absent when a proxy terminates TLS. */
  pin: z.string().optional(),
  /** Paths that a machine sees only if it has mounted the site's workspace and store. */
  sharedPaths: z.array(z.string()).optional(),
});
/** The decoded value of NBOS_INVITATION, with which a new host finds and joins a gateway. */
export type Invitation = z.infer<typeof INVITATION_SCHEMA>;

export const JOIN_REQUEST_SCHEMA = z.object({
  host: z.string().regex(/^[A-Za-z0-9_-]{1,32}$/),
  /** Public key of a pair that the host has generated. */
  key: CURVE_KEY_SCHEMA,
  secret: z.string().max(200),
  /**
   * A random nonce. If set, the host does not join, but only asks the gateway to prove that the TLS
   * certificate is its own (see `certificateProof`). `secret` is then ''.
   */
  challenge: z.string().max(200).optional(),
});
/** A host's request that the gateway allow its public key and send it the site file. */
export type JoinRequest = z.infer<typeof JOIN_REQUEST_SCHEMA>;

export const JOIN_ANSWER_SCHEMA = z.object({
  gateway: CURVE_KEY_SCHEMA,
  hosts: z.record(z.string(), CURVE_KEY_SCHEMA),
  seal: STORE_KEY_SCHEMA,
  site: z.record(z.string(), z.unknown()),
  /**
   * A credential with which the host can repeat its join request for as long as its key is allowed.
   */
  ticket: z.string(),
});
/**
 * The gateway's reply to a joining host: keys, the site file and a credential for later requests.
 */
export type JoinAnswer = z.infer<typeof JOIN_ANSWER_SCHEMA>;

/** Encodes an invitation as a single word that needs no shell quoting. */
export function encodeInvitation(invitation: Invitation): string {
  return Buffer.from(JSON.stringify(invitation)).toString('base64url');
}

/**
 * Decodes and validates the value of NBOS_INVITATION.
 * @throws NbosError usage
 */
export function decodeInvitation(text: string): Invitation {
  try {
    return INVITATION_SCHEMA.parse(JSON.parse(Buffer.from(text.trim(), 'base64url').toString()));
  } catch {
    throw new NbosError(
      'usage',
      'NBOS_INVITATION is not a complete invitation',
      'Copy the whole line that nbos invite prints.',
    );
  }
}

/**
 * Builds an invitation's secret: its expiry time, signed with the gateway's secret key. The gateway
 * can verify the signature, so it need not store the secret.
 */
export function invitationSecret(gateway: KeyPair, endsAt: number): string {
  return `${endsAt}.${signature(gateway, `invitation ${endsAt}`)}`;
}

/** When an invitation expires, in ms since the epoch. Undefined if the signature is wrong. */
export function invitationExpiry(gateway: KeyPair, secret: string): number | undefined {
  const endsAt = Number.parseInt(secret, 10);
  return isSame(secret, invitationSecret(gateway, endsAt)) ? endsAt : undefined;
}

/** Signs a host's id and public key. The host uses this ticket to rejoin without an invitation. */
export function signRejoinTicket(gateway: KeyPair, { host, key }: JoinRequest): string {
  return signature(gateway, `ticket ${host} ${key}`);
}

/** Whether the request's secret is the ticket that the gateway issued for this host id and key. */
export function hasRejoinTicket(gateway: KeyPair, request: JoinRequest): boolean {
  return isSame(request.secret, signRejoinTicket(gateway, request));
}

/**
 * Computes an HMAC that proves to a host that the TLS key with the hash `pin` is its gateway's. The
 * HMAC's key is `ticket`, a credential that only the host and the gateway know. A man in the middle
 * who relays the challenge gets a proof only for the gateway's TLS key, not for their own.
 */
export function certificateProof(ticket: string, pin: string, challenge: string): string {
  return createHmac('sha256', ticket).update(`nbos pin ${pin} ${challenge}`).digest('base64url');
}

/** Hash of a certificate's public key. A host that pins it needs no certificate authority. */
export function certificatePinOf({ publicKey }: X509Certificate): string {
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

/** The gateway's answer to a host whose key was revoked. */
export function keyRevokedError(host: string): NbosError {
  return new NbosError(
    'token-invalid',
    `the key of ${host} was revoked`,
    "To join again, run nbos invite on the gateway's machine, and here the command that it prints.",
  );
}
