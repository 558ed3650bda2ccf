import { forbiddenError } from '../../http/responses.ts';
import { lowerCaseUserName } from '../../users/names.ts';

/** What a provider says about a person, in an ID token or at its userinfo endpoint. */
export type OpenIdClaims = Readonly<Record<string, unknown>>;

/** The operator's rules for who may log in through OpenID, and under which user name. */
export interface OpenIdLoginRules {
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
export function mergedClaims(idToken: OpenIdClaims, userInfo: OpenIdClaims): OpenIdClaims {
  return { ...userInfo, ...idToken, email: verifiedEmail(idToken) ?? verifiedEmail(userInfo) };
}

/** Entra never sends `email_verified`. Its `xms_edov` means that the email's domain is verified. */
function verifiedEmail({ email, email_verified, xms_edov }: OpenIdClaims): unknown {
  return YES.includes(email_verified ?? xms_edov) ? email : undefined;
}

/** A claim by its name, or by a path such as Keycloak's `realm_access.roles`. */
export function readOpenIdClaim(claims: OpenIdClaims, name: string): unknown {
  if (Object.hasOwn(claims, name)) return claims[name];
  return name
    .split('.')
    .reduce<unknown>((at, key) => (at as OpenIdClaims | undefined)?.[key], claims);
}

/** The name of a person whom the rules admit. @throws HttpError 403 */
export function authorizedUserName(
  claims: OpenIdClaims,
  { claim, allow }: OpenIdLoginRules,
): string {
  const told = readOpenIdClaim(claims, claim);
  if (typeof told !== 'string') throw nameless(claims, claim);
  const name = lowerCaseUserName(told);
  if (allow === 'everyone') return name;
  if (Object.entries(allow).some(([each, values]) => hasOne(claims, each, values))) return name;
  const missing = Object.keys(allow).filter((each) => readOpenIdClaim(claims, each) === undefined);
  throw forbiddenError(`${name} may not use this system`, hintFor(claims, missing));
}

function hasOne(claims: OpenIdClaims, claim: string, values: readonly string[]): boolean {
  const fold = CASELESS.includes(claim) ? lowerCaseUserName : (text: string): string => text;
  const wanted = values.map(fold);
  const own = [readOpenIdClaim(claims, claim)].flat();
  return own.some((value) => typeof value === 'string' && wanted.includes(fold(value)));
}

function nameless(claims: OpenIdClaims, claim: string): Error {
  const other = 'choose another "claim" in the file of --openid.';
  if (claim !== 'email')
    return forbiddenError(`The provider did not send your ${claim}`, `The operator may ${other}`);
  const isEntra = claims['tid'] !== undefined;
  return forbiddenError(
    'The provider did not send your email, or has not verified it',
    isEntra
      ? `The operator must add the optional claims email and xms_edov to the ID token, or ${other}`
      : `Verify your address there, or the operator may ${other}`,
  );
}

function hintFor(claims: OpenIdClaims, missing: readonly string[]): string {
  // Entra leaves out the groups of a person who is in more than 200.
  if (missing.includes('groups') && readOpenIdClaim(claims, '_claim_names.groups') !== undefined)
    return 'You are in more groups than the provider sends. The operator can allow "roles" instead.';
  const untold =
    missing.length === 0 ? '' : `The provider did not send your ${missing.join(', ')}. `;
  return `${untold}The operator can allow it.`;
}
