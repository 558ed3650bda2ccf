import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  timingSafeEqual,
} from 'node:crypto';
import { SHARED_KEY_PAIR_NAME } from './host-keys.ts';
import type { KeyPair } from './keys.ts';
import { decodeZ85 } from './z85.ts';
import type { KeyAuthorizer } from './zap-authentication.ts';

type Purpose = 'agent' | 'peer';

/**
 * Computes the proof, sent in a connection's first message, that the sender holds the key pair
 * `own`. ZeroMQ's CURVE admits any allowed key without telling the server which key a connection
 * used, hence this proof. Only the sender and the recipient, whose public key is `other`, can
 * compute it, and it travels only over their encrypted link.
 */
export function keyProof(own: KeyPair, other: string, purpose: Purpose): string {
  const x = decodeZ85(own.publicKey).toString('base64url');
  const d = decodeZ85(own.secretKey).toString('base64url');
  const theirs = decodeZ85(other).toString('base64url');
  const curve = { kty: 'OKP', crv: 'X25519' };
  const shared = diffieHellman({
    privateKey: createPrivateKey({ key: { ...curve, x, d }, format: 'jwk' }),
    publicKey: createPublicKey({ key: { ...curve, x: theirs }, format: 'jwk' }),
  });
  return createHmac('sha256', shared).update(`nbos ${purpose} 1`).digest('base64url');
}

/** The identity that a connecting host claims in its first message (the hello). */
export interface HostIdentityClaim {
  host: string;
  /** the CURVE public key that the host claims as its own */
  key?: string | undefined;
  proof?: string | undefined;
}

/**
 * Checks the host id that a connecting host claims. Returns the reason to reject it, or '' to
 * accept it. A host with its own key must use the id under which that key is allowed. A host with
 * the shared key (agents.keys) may use any id that has no key of its own.
 */
export function whyClaimRejected(
  claim: HostIdentityClaim,
  own: KeyPair,
  allowed: KeyAuthorizer,
  purpose: Purpose,
): string {
  const { host, key = '', proof } = claim;
  const name = allowed.nameOf(key);
  if (name === undefined) return 'the key that it names is not allowed here';
  if (!isProofOf(own, key, purpose, proof)) return 'it does not prove that it holds its key';
  if (name === host) return '';
  if (name !== SHARED_KEY_PAIR_NAME)
    return `its key belongs to host ${name}, and it says it is ${host}`;
  if (allowed.keyOf?.(host) === undefined) return '';
  return `host ${host} has keys of its own, and it came with the shared ones`;
}

function isProofOf(own: KeyPair, other: string, purpose: Purpose, proof: unknown): boolean {
  if (typeof proof !== 'string') return false;
  let expected: string;
  try {
    expected = keyProof(own, other, purpose);
  } catch {
    // The key is not a point on the curve, so nobody can hold it.
    return false;
  }
  const [a, b] = [Buffer.from(expected), Buffer.from(proof)];
  return a.length === b.length && timingSafeEqual(a, b);
}
