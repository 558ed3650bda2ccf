import * as client from 'openid-client';
import { z } from 'zod';
import { forbiddenError, HttpError } from '../../http/responses.ts';
import { isLoopback } from '../../http/secret-in-url-path.ts';
import type { IdentityProviderAccount } from '../../users/known-users.ts';
import { authorizedUserName, mergedClaims, type OpenIdClaims } from './claims.ts';

/** Requires HTTPS except on loopback, because authorization codes and tokens are sent there. */
const SAFE_URL = z.url({ protocol: /^https?$/ }).refine(
  (text) => {
    const { protocol, hostname } = new URL(text);
    return protocol === 'https:' || isLoopback(hostname);
  },
  { message: 'it must begin with https://' },
);
const CLAIM = z.string().min(1);

/** What the file of `--openid` holds. */
export const OPENID_SETTINGS_SCHEMA = z.strictObject({
  issuer: SAFE_URL,
  clientId: z.string().min(1),
  /** the gateway's OAuth client secret; omitted if it is registered as a public client */
  clientSecret: z.string().min(1).exactOptional(),
  /** the gateway's public URL */
  url: SAFE_URL.transform((text) => text.replace(/\/+$/, '')),
  scope: z.string().default('openid email profile'),
  /**
   * The claim that names the user. The default is `email` because providers verify it, whereas
   * people can often set `preferred_username` to somebody else's name.
   */
  claim: CLAIM.default('email'),
  /** who may log in: allowed values by claim, of which a person needs one */
  allow: z.union([z.literal('everyone'), z.record(CLAIM, z.array(z.string()))]),
});
/** The OpenID provider, the gateway's client credentials there, and who may log in. */
export type OpenIdSettings = z.infer<typeof OPENID_SETTINGS_SCHEMA>;

/** The secrets of one login attempt, which are stored only in the browser's cookie. */
export interface LoginAttempt {
  state: string;
  nonce: string;
  verifier: string;
}

/** A person who has logged in and is allowed access. */
export interface OpenIdUser {
  name: string;
  subject: IdentityProviderAccount;
  claims: OpenIdClaims;
}

/** OpenID Connect client, using the authorization code flow with PKCE. */
export class OpenIdClient {
  readonly #settings: OpenIdSettings;
  readonly #waitMs: number;
  #found: Promise<client.Configuration> | undefined;

  constructor(settings: OpenIdSettings, waitMs: number) {
    this.#settings = settings;
    this.#waitMs = waitMs;
  }

  /**
   * Starts a login, and returns the URL to redirect the browser to.
   * @throws HttpError 503
   */
  async begin(): Promise<{ address: string; attempt: LoginAttempt }> {
    const attempt = {
      state: client.randomState(),
      nonce: client.randomNonce(),
      verifier: client.randomPKCECodeVerifier(),
    };
    const address = client.buildAuthorizationUrl(await this.#configuration(), {
      redirect_uri: `${this.#settings.url}/nbos/sign-in/callback`,
      scope: this.#settings.scope,
      state: attempt.state,
      nonce: attempt.nonce,
      code_challenge: await client.calculatePKCECodeChallenge(attempt.verifier),
      code_challenge_method: 'S256',
    });
    return { address: address.href, attempt };
  }

  /**
   * Completes a login from the callback's query string.
   * @throws HttpError 403, 503
   */
  async end(query: string, { state, nonce, verifier }: LoginAttempt): Promise<OpenIdUser> {
    const configuration = await this.#configuration();
    const address = new URL(`${this.#settings.url}/nbos/sign-in/callback${query}`);
    const claims = await client
      .authorizationCodeGrant(configuration, address, {
        expectedState: state,
        expectedNonce: nonce,
        pkceCodeVerifier: verifier,
        idTokenExpected: true,
      })
      .then(async (tokens) => {
        const own = tokens.claims()!;
        if (configuration.serverMetadata().userinfo_endpoint === undefined)
          return mergedClaims(own, {});
        // Many providers return email and groups only from the userinfo endpoint.
        const more = await client.fetchUserInfo(configuration, tokens.access_token, own.sub);
        return mergedClaims(own, more);
      })
      .catch((error: Error) => {
        throw forbiddenError(
          `The provider has not confirmed who you are: ${reasonOf(error)}`,
          'Try again.',
        );
      });
    const { issuer, clientId } = this.#settings;
    const subject = { issuer, client: clientId, id: String(claims['sub']) };
    return { name: authorizedUserName(claims, this.#settings), subject, claims };
  }

  /** Runs discovery on first use, and again after a failure. */
  #configuration(): Promise<client.Configuration> {
    const { issuer, clientId, clientSecret } = this.#settings;
    const secret = clientSecret === undefined ? client.None() : authenticated(clientSecret);
    const execute = [client.enableNonRepudiationChecks];
    // SAFE_URL allows http only on loopback.
    if (issuer.startsWith('http:')) execute.push(client.allowInsecureRequests);
    const options = { execute, timeout: this.#waitMs / 1000 };
    this.#found ??= client
      .discovery(new URL(issuer), clientId, undefined, secret, options)
      .catch((error: Error) => {
        this.#found = undefined;
        throw new HttpError(503, `The OpenID provider does not answer: ${reasonOf(error)}`, {
          reason: 'Try again soon. If it persists, ask the operator to check the file of --openid.',
        });
      });
    return this.#found;
  }
}

/**
 * Uses client_secret_basic, unless the provider offers only client_secret_post. Not the library's
 * implementation: that also escapes `-` and `.`, which Google does not decode.
 */
function authenticated(secret: string): client.ClientAuth {
  return (server, own, body, headers) => {
    const offered = server.token_endpoint_auth_methods_supported ?? [];
    if (offered.includes('client_secret_post') && !offered.includes('client_secret_basic'))
      return client.ClientSecretPost(secret)(server, own, body, headers);
    const pair = [own.client_id, secret].map(encodeURIComponent).join(':');
    headers.set('authorization', `Basic ${btoa(pair)}`);
  };
}

/** Appends the provider's error to the library's generic message, so the operator can act on it. */
function reasonOf(error: Error): string {
  const told = error as Partial<client.ResponseBodyError>;
  const { cause } = error as { cause?: { code?: string; message?: string } };
  const words = [told.error, told.error_description].filter(Boolean).join(': ');
  const detail = words || cause?.message || cause?.code;
  return detail ? `${error.message} (${detail.slice(0, 300)})` : error.message;
}
