import { forbidden } from '../http/responses.ts';
import { foldedName } from '../users/names.ts';

/** What a provider says about a person, in an ID token or at its userinfo endpoint. */
export type Claims = Readonly<Record<string, unknown>>;

/** The operator's rules for who may log in through OpenID, and under which user name. */
export interface Rules {
  /** the claim that names the user */
  claim: string;
  /** who may log in: allowed values by claim name, of which a person's claims must match one */
  allow: 'everyone' | Record<string, string[]>;
}

/** Claims that hold addresses or domains, which are compared case-insensitively. */
const CASELESS = ['email', 'upn', 'hd', 'preferred_username'];
/** Claim values that mean true. Microsoft Entra and Amazon Cognito may send a boolean as text. */
const YES: readonly unknown[] = [true, 'true', '1'];

/** Merges both sets of claims; the ID token's win. `email` is kept only if it is verified. */
export function mergedClaims(idToken: Claims, userInfo: Claims): Claims {
  return { ...userInfo, ...idToken, email: verifiedEmail(idToken) ?? verifiedEmail(userInfo) };
}

/** Entra never sends `email_verified`. Its `xms_edov` means that the email's domain is verified. */
function verifiedEmail({ email, email_verified, xms_edov }: Claims): unknown {
  return YES.includes(email_verified ?? xms_edov) ? email : undefined;
}

/** A claim by its name, or by a path such as Keycloak's `realm_access.roles`. */
export function claimOf(claims: Claims, name: string): unknown {
  if (Object.hasOwn(claims, name)) return claims[name];
  return name.split('.').reduce<unknown>((at, key) => (at as Claims | undefined)?.[key], claims);
}

/** The name of a person whom the rules admit. @throws Refusal 403 */
export function admittedName(claims: Claims, { claim, allow }: Rules): string {
  const told = claimOf(claims, claim);
  if (typeof told !== 'string') throw nameless(claims, claim);
  const name = foldedName(told);
  if (allow === 'everyone') return name;
  if (Object.entries(allow).some(([each, values]) => hasOne(claims, each, values))) return name;
  const missing = Object.keys(allow).filter((each) => claimOf(claims, each) === undefined);
  throw forbidden(`${name} may not use this system`, hintFor(claims, missing));
}

function hasOne(claims: Claims, claim: string, values: readonly string[]): boolean {
  const fold = CASELESS.includes(claim) ? foldedName : (text: string): string => text;
  const wanted = values.map(fold);
  const own = [claimOf(claims, claim)].flat();
  return own.some((value) => typeof value === 'string' && wanted.includes(fold(value)));
}

function nameless(claims: Claims, claim: string): Error {
  const other = 'choose another "claim" in the file of --openid.';
  if (claim !== 'email')
    return forbidden(`The provider did not send your ${claim}`, `The operator may ${other}`);
  const isEntra = claims['tid'] !== undefined;
  return forbidden(
    'The provider did not send your email, or has not verified it',
    isEntra
      ? `The operator must add the optional claims email and xms_edov to the ID token, or ${other}`
      : `Verify your address there, or the operator may ${other}`,
  );
}

function hintFor(claims: Claims, missing: readonly string[]): string {
  // Entra leaves out the groups of a person who is in more than 200.
  if (missing.includes('groups') && claimOf(claims, '_claim_names.groups') !== undefined)
    return 'You are in more groups than the provider sends. The operator can allow "roles" instead.';
  const untold =
    missing.length === 0 ? '' : `The provider did not send your ${missing.join(', ')}. `;
  return `${untold}The operator can allow it.`;
}
