import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';

export const CLIENT = { id: 'notebookos', secret: 'kept-in-a-file' };
const KEYS = generateKeyPair('RS256');

interface Given {
  nonce: string;
  challenge: string;
  redirect: string;
}

type Claims = Record<string, unknown>;

/** How one provider differs from the others. */
interface Manner {
  /** of its issuer */
  path: string;
  methods: readonly string[];
  /** it undoes the form encoding of Basic authentication, as RFC 6749 asks */
  decodesBasic: boolean;
  /** it names itself in the callback (RFC 9207) */
  sendsIssuer?: boolean;
  idToken(person: Claims): Claims;
  userInfo(person: Claims): Claims;
}

const BOTH = ['client_secret_post', 'client_secret_basic'];
const TENANT = 'aaaabbbb-0000-cccc-1111-dddd2222eeee';
const MAX_GROUPS = 200;

const MANNERS = {
  /** Tells everything at its userinfo endpoint only. */
  plain: { path: '', methods: [], decodesBasic: true, idToken: () => ({}), userInfo: (all) => all },
  postOnly: {
    path: '',
    methods: ['client_secret_post'],
    decodesBasic: true,
    idToken: (person) => person,
    userInfo: () => ({}),
  },
  /** Has no groups; `hd` is the domain of a Workspace account. */
  google: {
    path: '',
    methods: BOTH,
    decodesBasic: false,
    idToken: ({ email, email_verified, hd }) => ({ email, email_verified, hd }),
    userInfo: ({ email, email_verified, hd }) => ({ email, email_verified, hd }),
  },
  /** Never sends `email_verified`, and only a pointer for too many groups. */
  entra: {
    path: `/${TENANT}/v2.0`,
    methods: BOTH,
    decodesBasic: true,
    idToken: ({ email_verified: _, groups, ...rest }) => ({
      ...rest,
      tid: TENANT,
      ...(Array.isArray(groups) && groups.length > MAX_GROUPS
        ? { _claim_names: { groups: 'src1' } }
        : { groups }),
    }),
    userInfo: ({ email }) => ({ email }),
  },
  /** Its mappers tell groups as paths, and roles inside `realm_access`. */
  keycloak: {
    path: '/realms/lab',
    methods: BOTH,
    decodesBasic: true,
    sendsIssuer: true,
    idToken: ({ groups: _, roles: __, ...rest }) => rest,
    userInfo: ({ groups = [], roles, ...rest }) => ({
      ...rest,
      realm_access: { roles },
      groups: (groups as string[]).map((group) => `/${group}`),
    }),
  },
} satisfies Record<string, Manner>;

export type ProviderKind = keyof typeof MANNERS;

/**
 * An OpenID provider in which `person` is always signed in: whoever is sent there comes back at
 * once. It signs with a real key, and takes each code once, from the right client only.
 */
export class FakeProvider {
  person: Claims = {};
  /** what is wrong about its tokens */
  wrong: { aud?: string; nonce?: string; isForged?: boolean } = {};
  client = CLIENT;
  url = '';
  readonly #manner: Manner;
  readonly #codes = new Map<string, Given>();
  readonly #server = createServer((request, response) => void this.#answer(request, response));

  constructor(kind: ProviderKind = 'plain') {
    this.#manner = MANNERS[kind];
  }

  async start(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
    const { port } = this.#server.address() as AddressInfo;
    this.url = `http://127.0.0.1:${port}${this.#manner.path}`;
  }

  async stop(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  get #subject(): string {
    return String(this.person['sub'] ?? 's1');
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { path, methods, sendsIssuer = false, userInfo } = this.#manner;
    const { pathname, searchParams } = new URL(request.url!.slice(path.length), this.url);
    const json = (body: object, status = 200): void => {
      response.writeHead(status, { 'content-type': 'application/json' });
      response.end(JSON.stringify(body));
    };
    if (pathname === '/.well-known/openid-configuration')
      json({
        issuer: this.url,
        authorization_endpoint: `${this.url}/authorize`,
        token_endpoint: `${this.url}/token`,
        jwks_uri: `${this.url}/keys`,
        userinfo_endpoint: `${this.url}/me`,
        authorization_response_iss_parameter_supported: sendsIssuer,
        ...(methods.length === 0 ? {} : { token_endpoint_auth_methods_supported: methods }),
      });
    else if (pathname === '/keys') {
      const key = await exportJWK((await KEYS).publicKey);
      json({ keys: [{ ...key, alg: 'RS256', use: 'sig' }] });
    } else if (pathname === '/me') json({ ...userInfo(this.person), sub: this.#subject });
    else if (pathname === '/authorize') {
      response.writeHead(303, { location: this.#sentBack(searchParams) }).end();
    } else if (pathname === '/token') {
      const sent = new URLSearchParams(await text(request));
      if (!this.#isClient(sent, request)) return json({ error: 'invalid_client' }, 401);
      const token = await this.#tokenFor(sent);
      json(token ?? { error: 'invalid_grant' }, token === undefined ? 400 : 200);
    } else json({}, 404);
  }

  #sentBack(asked: URLSearchParams): string {
    const code = createHash('sha256').update(`${asked}`).digest('hex');
    const redirect = asked.get('redirect_uri')!;
    const given = { nonce: asked.get('nonce')!, challenge: asked.get('code_challenge')!, redirect };
    this.#codes.set(code, given);
    const issuer = this.#manner.sendsIssuer ? { iss: this.url, session_state: 'a' } : {};
    return `${redirect}?${new URLSearchParams({ code, state: asked.get('state')!, ...issuer })}`;
  }

  #isClient(sent: URLSearchParams, { headers }: IncomingMessage): boolean {
    const { methods, decodesBasic } = this.#manner;
    const right = `${this.client.id}:${this.client.secret}`;
    if (headers.authorization === undefined) {
      const shown = `${sent.get('client_id')}:${sent.get('client_secret')}`;
      return methods.includes('client_secret_post') && shown === right;
    }
    const shown = atob(headers.authorization.replace('Basic ', ''));
    const takesBasic = methods.length === 0 || methods.includes('client_secret_basic');
    return takesBasic && (decodesBasic ? decodeURIComponent(shown) : shown) === right;
  }

  async #tokenFor(sent: URLSearchParams) {
    const code = sent.get('code')!;
    const given = this.#codes.get(code);
    this.#codes.delete(code);
    const challenge = createHash('sha256').update(sent.get('code_verifier')!).digest('base64url');
    if (given?.challenge !== challenge || given.redirect !== sent.get('redirect_uri')) return;
    const { aud = this.client.id, nonce = given.nonce, isForged = false } = this.wrong;
    const { privateKey } = await (isForged ? generateKeyPair('RS256') : KEYS);
    const token = new SignJWT({ ...this.#manner.idToken(this.person), nonce });
    token.setProtectedHeader({ alg: 'RS256' }).setSubject(this.#subject);
    token.setIssuer(this.url).setAudience(aud).setIssuedAt().setExpirationTime('5m');
    return { access_token: 'a', token_type: 'Bearer', id_token: await token.sign(privateKey) };
  }
}
