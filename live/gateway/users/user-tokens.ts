import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unescape as percentDecoded } from 'node:querystring';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';
import type { TokenRecord } from '../../protocol/api/admin-types.ts';
import { usersNotIsolatedError } from '../isolation-errors.ts';
import {
  type IdentityProviderAccount,
  KNOWN_USER_SCHEMA,
  type KnownUser,
  type User,
  withLoginRecorded,
  withMergedUsers,
  withUser,
} from './known-users.ts';
import { TOKEN_LIMITS } from './limits.ts';
import { assertValidUserName } from './names.ts';

/**
 * Format version of tokens.json. Version 1 had no `people` list, and stored the identity provider's
 * account id in the login's entry in `tokens`.
 */
const TOKENS_FORMAT = 2;
const TOKEN_BYTES = 24;
/** name of the first admin */
export const FIRST_ADMIN_NAME = 'admin';
/** Tokens of at least this length are safe from brute force. */
const SAFE_CHARS = 24;
const DAY_MS = 86_400_000;
/** The label of a login that the server's operating system has vouched for. */
export const UNIX_LOGIN_LABEL = 'Unix account';
/** Labels of logins authenticated by an external service; see `vouched`. */
const VOUCHERS: readonly string[] = ['jupyterhub', 'openid', UNIX_LOGIN_LABEL];
/** user, expiry, signature, and in a browser's cookie the id of its login */
const COOKIE = /^([^~]+)~(\d{1,16})~([0-9a-f]{64})(?:~([0-9a-f]{16}))?$/;
/** The most signed-out cookies that are remembered for a token. Beyond that, all its cookies end. */
const MAX_SIGNED_OUT = 100;

interface StoredToken {
  user: string;
  /** distinguishes a user's tokens; omitted for the first token */
  label?: string;
  admin: boolean;
  createdAt: string;
  /** when the token expires, as an ISO 8601 date; omitted if it never expires */
  endsAt?: string;
  /** hex HMAC-SHA256 of the token under the file's salt */
  hash: string;
  /** salted hex HMAC-SHA256 of the URL secret that can replace the token; see `pathSecretOfToken` */
  path: string;
  /** for an OpenID login: when the provider last confirmed the account */
  confirmedAt?: string;
  /** by the salted hash of a cookie that was signed out: when it would expire, in ms since the epoch */
  signedOut?: Record<string, number>;
  /** part of the key that signs the token's cookies, so a new one ends them all */
  cookieSalt?: string;
}

/** The result of authenticating with a token, a secret path or a cookie. */
export interface AuthResult {
  user: User;
  /** label of the token that was used; '' for a token without a label */
  label: string;
  /** when the token or cookie expires, in ms since the epoch */
  endsAt: number;
  /** the token is short enough to be guessed */
  isGuessable: boolean;
}

interface Records {
  tokens: readonly StoredToken[];
  people: readonly KnownUser[];
}

interface TokensFile extends Records {
  v: number;
  salt: string;
}

/**
 * The gateway's users and their tokens. tokens.json in the keys folder, readable only by its owner,
 * holds the hashes. `admin.token` next to it holds the first admin's token in clear, so that a
 * restarted system prints the same token. The gateway is the only writer.
 */
export class UserTokenStore {
  readonly #file: string;
  readonly #salt: string;
  readonly #settings: UsersSettings;
  #tokens: readonly StoredToken[];
  #people: readonly KnownUser[];
  /** serializes changes to the file */
  readonly #queue = pLimit(1);

  constructor(file: string, stored: TokensFile, settings: UsersSettings) {
    this.#file = file;
    this.#salt = stored.salt;
    this.#tokens = stored.tokens;
    this.#people = stored.people;
    this.#settings = settings;
  }

  /** Authenticates a token. Compares it with every stored token, each in constant time. */
  withToken(token: string): AuthResult | undefined {
    return this.#find('hash', token);
  }

  /** The pass that the first administrator's token gives. */
  firstAdmin(): AuthResult {
    return this.#passOf(this.#tokens.find((each) => isToken(each, FIRST_ADMIN_NAME, ''))!);
  }

  /** Authenticates a secret path; see `pathSecretOfToken`. */
  withPath(secret: string): AuthResult | undefined {
    return this.#find('path', secret);
  }

  /** Authenticates a cookie; see `cookieFor`. */
  withCookie(cookie: string): AuthResult | undefined {
    const [, user = '', endsAt = '', code = '', login = ''] = COOKIE.exec(cookie) ?? [];
    const name = percentDecoded(user);
    if (code === '' || inCookie(name) !== user) return undefined;
    const shown = Buffer.from(code, 'hex');
    const isRight = (each: StoredToken): boolean =>
      each.user === name && timingSafeEqual(cookieCode(each, Number(endsAt), login), shown);
    const stored = this.#tokens.find(isRight);
    if (stored === undefined || stored.signedOut?.[this.#cookieKey(code)]) return undefined;
    const pass = this.#passOf(stored);
    return { ...pass, endsAt: Math.min(pass.endsAt, Number(endsAt)), isGuessable: false };
  }

  /**
   * A signed cookie that stands in for a token. It expires with the token, or after `cookieMs`.
   * `login` is 16 hex digits that set one browser's cookie apart from all others.
   */
  cookieFor(
    { user, label, endsAt }: AuthResult,
    cookieMs = TOKEN_LIMITS.cookieMs,
    login = '',
  ): string {
    const stored = this.#tokens.find((each) => isToken(each, user.id, label))!;
    const until = Math.min(endsAt, Date.now() + cookieMs);
    const code = cookieCode(stored, until, login).toString('hex');
    return `${inCookie(user.id)}~${until}~${code}${login && `~${login}`}`;
  }

  /** Refuses a cookie from now on, also after a restart. The token's other cookies stay valid. */
  async endCookie(cookie: string): Promise<void> {
    const pass = this.withCookie(cookie);
    if (pass === undefined) return;
    const [, , endsAt, code] = COOKIE.exec(cookie)!;
    const without = (token: StoredToken): StoredToken => {
      const earlier = Object.entries(token.signedOut ?? {}).filter(([, end]) => end > Date.now());
      if (earlier.length >= MAX_SIGNED_OUT)
        return { ...token, signedOut: {}, cookieSalt: newToken() };
      const signedOut = Object.fromEntries([...earlier, [this.#cookieKey(code!), Number(endsAt)]]);
      return { ...token, signedOut };
    };
    await this.#change(({ tokens, people }) => ({
      tokens: tokens.map((each) =>
        isToken(each, pass.user.id, pass.label) ? without(each) : each,
      ),
      people,
    }));
  }

  #cookieKey(code: string): string {
    return hashed(this.#salt, code).toString('hex', 0, 16);
  }

  #find(field: 'hash' | 'path', presented: string): AuthResult | undefined {
    const hash = hashed(this.#salt, presented);
    let found: StoredToken | undefined;
    for (const stored of this.#tokens)
      if (timingSafeEqual(Buffer.from(stored[field], 'hex'), hash)) found = stored;
    return found === undefined ? undefined : this.#passOf(found);
  }

  #passOf({ user, label = '', admin, endsAt }: StoredToken): AuthResult {
    return {
      user: { id: user, admin },
      label,
      endsAt: endsAt === undefined ? Number.MAX_SAFE_INTEGER : Date.parse(endsAt),
      isGuessable: user === FIRST_ADMIN_NAME && label === '' && this.#settings.isGuessable,
    };
  }

  has(name: string): boolean {
    return this.#tokens.some(({ user }) => user === name);
  }

  list(): TokenRecord[] {
    return this.#tokens.map(recordOf);
  }

  /** Resolves an alias: returns whichever of NAME and NAME@domain was registered first. */
  nameFor(name: string): string {
    const twin = this.#settings.twinOf(name);
    return twin !== undefined && !this.known(name) && this.known(twin) ? twin : name;
  }

  /** Looks up a user by name. Also finds removed users, until their name is released. */
  known(name: string): KnownUser | undefined {
    return this.#people.find((each) => each.name === name);
  }

  /** True if the user has left: removed, and not only to replace a token. */
  hasLeft(name: string): boolean {
    return this.known(name)?.removed?.keptKernels === false;
  }

  /** Pairs of NAME@domain and NAME that are still two users, as they were before 0.3.0. */
  twins(): [long: string, short: string][] {
    return this.#people.flatMap(({ name }): [string, string][] => {
      const twin = this.#settings.twinOf(name);
      return twin !== undefined && twin.length < name.length && this.known(twin)
        ? [[name, twin]]
        : [];
    });
  }

  /** When the provider last confirmed the user's login, in ms since the epoch; 0 if never. */
  confirmedAt(name: string, by: string): number {
    const { confirmedAt } = this.#tokens.find((each) => isToken(each, name, by)) ?? {};
    return confirmedAt === undefined ? 0 : Date.parse(confirmedAt);
  }

  /**
   * Creates a token, and the user if needed. An existing user needs a new label, unless the token
   * with that label has expired. A removed user is readmitted, unless the request is the user's own
   * (`isOwn`).
   * @throws NbosError user-exists, user-unknown, users-exposed, request-invalid for a bad name
   */
  async add(
    asked: string,
    admin: boolean,
    days = TOKEN_LIMITS.tokenDays,
    label = '',
    isOwn = false,
  ): Promise<TokenRecord & { token: string }> {
    assertValidUserName(asked);
    if (VOUCHERS.includes(label))
      throw new NbosError('request-invalid', `the label ${label} is for those who sign in there`);
    const token = newToken();
    let stored!: StoredToken;
    await this.#change(({ tokens, people }) => {
      const name = this.nameFor(asked);
      refuseReservedName(name, admin);
      if (isOwn && !this.has(name)) throw new NbosError('user-unknown', `${name} was removed`);
      const known = tokens.find((each) => isToken(each, name, label));
      if (known !== undefined && this.#passOf(known).endsAt > Date.now())
        throw new NbosError(
          'user-exists',
          `${name} has a token already${label === '' ? '' : ` that is called ${label}`}`,
          'Remove it first, or give the new one a --label of its own.',
        );
      const { exposureOf, maySeveral } = this.#settings;
      const exposure = exposureOf(name) ?? (maySeveral ? undefined : usersNotIsolatedError([name]));
      if (exposure !== undefined && name !== FIRST_ADMIN_NAME) throw exposure;
      const own = storedToken(this.#salt, name, admin, token, endAfter(days));
      stored = label === '' ? own : { ...own, label };
      return {
        tokens: [...tokens.filter((each) => each !== known), stored],
        people: withUser(people, name, ({ logins }) => ({ name, logins })),
      };
    });
    return { ...recordOf(stored), token };
  }

  /**
   * Makes a token valid for `days` from now, even if it has expired. Its holder needs no new one.
   * @throws NbosError user-unknown, request-invalid for the first admin
   */
  async renew(name: string, label: string, days: number): Promise<TokenRecord> {
    if (label === '') refuseFirstUser(name);
    let renewed!: StoredToken;
    await this.#change(({ tokens, people }) => {
      const known = tokens.find((each) => isToken(each, name, label));
      if (known === undefined || VOUCHERS.includes(label)) throw noSuchTokenError(name, label);
      renewed = { ...known, endsAt: endAfter(days) };
      return { tokens: tokens.map((each) => (each === known ? renewed : each)), people };
    });
    return recordOf(renewed);
  }

  /**
   * Records a login authenticated by an external service, valid for at least half of `days`. It is
   * stored as a token that nobody holds, so that the user has quotas and cookies like any other.
   * Email addresses get reassigned, so a name stays bound to its first `subject`.
   * @throws NbosError request-invalid if the name may not log in this way
   */
  async vouched(
    told: string,
    admin: boolean,
    by: string,
    days: number,
    subject?: IdentityProviderAccount,
  ): Promise<AuthResult> {
    assertValidUserName(told);
    if (told === FIRST_ADMIN_NAME)
      throw new NbosError(
        'request-invalid',
        `${told} owns this system, and can sign in only with its own token`,
        'Use another account, or the token that nbos up printed.',
      );
    const find = (name: string) => this.#tokens.find((each) => isToken(each, name, by));
    let record = find(this.nameFor(told));
    const isDue = !record || this.#passOf(record).endsAt < Date.now() + (days * DAY_MS) / 2;
    if (isDue || record?.admin !== admin || subject !== undefined)
      await this.#change(({ tokens, people }) => {
        const name = this.nameFor(told);
        const before = find(name) ?? storedToken(this.#salt, name, admin, newToken());
        const confirmed = subject && { confirmedAt: new Date().toISOString() };
        record = { ...before, label: by, admin, endsAt: endAfter(days), ...confirmed };
        return {
          tokens: [...tokens.filter((each) => each !== before), record],
          people: withLoginRecorded(people, name, subject),
        };
      });
    return this.#passOf(record!);
  }

  /** Invalidates a login's cookies in all browsers by replacing the hash that signs them. */
  async signOut(name: string, by: string): Promise<void> {
    const { hash } = storedToken(this.#salt, name, false, newToken());
    await this.#change(({ tokens, people }) => ({
      tokens: tokens.map((each) => (isToken(each, name, by) ? { ...each, hash } : each)),
      people,
    }));
  }

  /**
   * Revokes the token with this label. Without a label, removes the user; see `close`.
   * @throws NbosError user-unknown, request-invalid for the first admin
   */
  async remove(name: string, label?: string): Promise<void> {
    if (label === '') refuseFirstUser(name);
    const isMeant = (each: StoredToken): boolean =>
      label === undefined ? each.user === name : isToken(each, name, label);
    if (!this.#tokens.some(isMeant)) throw noSuchTokenError(name, label);
    if (label === undefined) return this.close(name, false);
    await this.#change(({ tokens, people }) => ({
      tokens: tokens.filter((each) => !isMeant(each)),
      people,
    }));
  }

  /**
   * Revokes all tokens and logins of a user, and refuses further logins under the name. With
   * `keptKernels`, a user who logs in through OpenID or JupyterHub may log in again.
   * @throws NbosError request-invalid for the first admin
   */
  async close(name: string, keptKernels: boolean): Promise<void> {
    refuseFirstUser(name);
    await this.#change(({ tokens, people }) => {
      const hasLogin = VOUCHERS.some((by) => tokens.some((each) => isToken(each, name, by)));
      const isOpen = keptKernels && (hasLogin || this.hasLeft(name));
      const removed = { at: new Date().toISOString(), keptKernels };
      return {
        tokens: tokens.filter(({ user }) => user !== name),
        people: isOpen ? people : withUser(people, name, (known) => ({ ...known, removed })),
      };
    });
  }

  /** Forgets a user, so that anybody may get the name. */
  async release(name: string): Promise<void> {
    await this.#change(({ tokens, people }) => ({
      tokens: tokens.filter(({ user }) => user !== name),
      people: people.filter((each) => each.name !== name),
    }));
  }

  /** Moves the tokens of `from` to `to`. On a label conflict, appends `from` to the label. */
  async merge(from: string, to: string): Promise<void> {
    await this.#change(({ tokens, people }) => ({
      tokens: tokens.flatMap((each) => {
        const { user, label = '' } = each;
        if (user !== from) return [each];
        if (!tokens.some((other) => isToken(other, to, label))) return [{ ...each, user: to }];
        if (VOUCHERS.includes(label)) return [];
        return [{ ...each, user: to, label: `${label} ${from}`.trim() }];
      }),
      people: withMergedUsers(people, from, to),
    }));
  }

  /** Applies changes one at a time. A change takes effect only once it is written to the file. */
  #change(change: (records: Records) => Records): Promise<void> {
    return this.#queue(async () => {
      const { tokens, people } = change({ tokens: this.#tokens, people: this.#people });
      const { mostTokens, mostUsers } = this.#settings;
      if (tokens.length > Math.max(mostTokens, this.#tokens.length))
        throw new NbosError(
          'request-invalid',
          `there are ${this.#tokens.length} tokens already`,
          'Remove some, or raise mostTokens.',
        );
      if (people.length > Math.max(mostUsers, this.#people.length))
        throw new NbosError(
          'request-invalid',
          `there are ${this.#people.length} users already, including removed ones`,
          'Free some names with nbos token release, or raise mostUsers.',
        );
      await write(this.#file, fileText({ v: TOKENS_FORMAT, salt: this.#salt, tokens, people }));
      [this.#tokens, this.#people] = [tokens, people];
    });
  }
}

/** Settings and lookups that `Users` needs from the rest of the gateway. */
export interface UserTokenStoreDependencies {
  /** The other name of the same person, if there is one: NAME for NAME@domain, and the reverse. */
  twinOf: (name: string) => string | undefined;
  /** Why the connected hosts cannot keep this user apart from others, unless users are trusted. */
  exposureOf: (user: string) => NbosError | undefined;
  mostUsers: number;
}

interface UsersSettings extends UserTokenStoreDependencies {
  /** several users are allowed: hosts isolate kernels, or all users trust each other */
  maySeveral: boolean;
  /** the first admin's token was chosen by a person, and is short */
  isGuessable: boolean;
  mostTokens: number;
}

/**
 * Loads the tokens of a data directory, creating the first admin's if needed. `token` (from
 * NBOS_TOKEN) replaces the first admin's token. Returns the one in force as `adminToken`.
 * @throws NbosError file-corrupt, format-version, file-unwritable, request-invalid, users-exposed
 */
export async function openUserTokenStore(
  keys: string,
  token = '',
  maySeveral = true,
  mostTokens = TOKEN_LIMITS.mostTokens,
  site: Partial<UserTokenStoreDependencies> = {},
): Promise<{ users: UserTokenStore; adminToken: string }> {
  if (token !== '' && !/^[\x21-\x7e]{8,256}$/.test(token))
    throw new NbosError(
      'request-invalid',
      'NBOS_TOKEN is no token',
      'Set 8 to 256 printable characters without spaces, or unset it to have one made.',
    );
  await mkdir(keys, { recursive: true, mode: 0o700 });
  const file = join(keys, 'tokens.json');
  const stored = (await readTokens(file)) ?? {
    v: TOKENS_FORMAT,
    salt: randomBytes(16).toString('hex'),
    tokens: [],
    people: [{ name: FIRST_ADMIN_NAME, logins: [] }],
  };
  const tokenFile = join(keys, 'admin.token');
  const kept = await readFile(tokenFile, 'utf8').catch(() => '');
  const adminToken = token || kept.trim() || newToken();
  const first = storedToken(stored.salt, FIRST_ADMIN_NAME, true, adminToken);
  const known = stored.tokens.find((each) => isToken(each, FIRST_ADMIN_NAME, ''));
  const others = stored.tokens.filter((each) => each !== known);
  const names = new Set(others.map(({ user }) => user).filter((user) => user !== FIRST_ADMIN_NAME));
  if (names.size > 0 && !maySeveral) throw usersNotIsolatedError([...names]);
  const endless = others.filter(({ endsAt }) => endsAt === undefined);
  for (const each of endless) each.endsAt = endAfter(TOKEN_LIMITS.tokenDays);
  if (known?.hash !== first.hash || endless.length > 0) {
    stored.tokens = [known?.hash === first.hash ? known : first, ...others];
    await write(file, fileText(stored));
  }
  if (kept.trim() !== adminToken) await write(tokenFile, `${adminToken}\n`);
  const isGuessable = adminToken.length < SAFE_CHARS;
  const {
    twinOf = () => undefined,
    exposureOf = () => undefined,
    mostUsers = TOKEN_LIMITS.mostUsers,
  } = site;
  const settings = { maySeveral, isGuessable, mostTokens, twinOf, exposureOf, mostUsers };
  return { users: new UserTokenStore(file, stored, settings), adminToken };
}

/** Names of the users who have a token or a login in the text of a tokens.json. */
export function userNamesInTokenFile(file: string, text: string): string[] {
  return [...new Set(parseTokens(file, text).tokens.map(({ user }) => user))].sort();
}

export function noSuchTokenError(name: string, label?: string): NbosError {
  const which = label === undefined ? '' : ` that is called "${label}"`;
  const list = 'nbos token list shows who has one.';
  return new NbosError('user-unknown', `${name} has no token${which}`, list);
}

/**
 * A person named like the first administrator would get that account's notebooks.
 * @throws NbosError request-invalid
 */
export function refuseReservedName(name: string, isAdmin = false): void {
  if (name !== FIRST_ADMIN_NAME || isAdmin) return;
  throw new NbosError(
    'request-invalid',
    `the name ${name} is reserved for the owner of this system`,
    `Choose another name. For a further token of the owner, run nbos token add ${name} --admin --label LABEL.`,
  );
}

function refuseFirstUser(name: string): void {
  if (name !== FIRST_ADMIN_NAME) return;
  throw new NbosError(
    'request-invalid',
    `${name} owns this system`,
    'To change its token, start the gateway with another NBOS_TOKEN.',
  );
}

/** Whether the user was authenticated by JupyterHub, OpenID or Unix; see `Users.vouched`. */
export function isExternallyAuthenticated({ label }: Pick<AuthResult, 'label'>): boolean {
  return VOUCHERS.includes(label);
}

function isToken({ user, label = '' }: StoredToken, name: string, wanted: string): boolean {
  return user === name && label === wanted;
}

function endAfter(days: number): string {
  return new Date(Date.now() + days * DAY_MS).toISOString();
}

/** Encodes a user name for a cookie, because HTTP headers allow only ASCII. */
function inCookie(name: string): string {
  return encodeURIComponent(name).replaceAll('%40', '@');
}

function cookieCode(
  { user, hash, cookieSalt = '' }: StoredToken,
  endsAt: number,
  login: string,
): Buffer {
  const text = `nbos cookie ${user} ${endsAt}${login && ` ${login}`}`;
  return createHmac('sha256', hash + cookieSalt)
    .update(text)
    .digest();
}

/**
 * The lower-case SECRET of `http://HOST/t/SECRET/`, which stands in for a token in clients that
 * cannot send one. The token cannot be derived from it.
 */
export function pathSecretOfToken(token: string): string {
  return createHash('sha256').update(`nbos path ${token}`).digest('hex').slice(0, 40);
}

function newToken(): string {
  return randomBytes(TOKEN_BYTES).toString('hex');
}

function hashed(salt: string, secret: string): Buffer {
  return createHmac('sha256', salt).update(secret).digest();
}

function storedToken(
  salt: string,
  user: string,
  admin: boolean,
  token: string,
  endsAt?: string,
): StoredToken {
  return {
    user,
    admin,
    createdAt: new Date().toISOString(),
    ...(endsAt === undefined ? {} : { endsAt }),
    hash: hashed(salt, token).toString('hex'),
    path: hashed(salt, pathSecretOfToken(token)).toString('hex'),
  };
}

function recordOf({ user, label, admin, createdAt, endsAt }: StoredToken): TokenRecord {
  const which = label === undefined ? {} : { label };
  return { name: user, ...which, admin, createdAt, ...(endsAt === undefined ? {} : { endsAt }) };
}

function fileText(file: TokensFile): string {
  return `${JSON.stringify(file, null, 2)}\n`;
}

async function readTokens(file: string): Promise<TokensFile | undefined> {
  let text: string;
  try {
    text = await readFile(file, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new NbosError('file-not-found', `${file} cannot be read: ${(error as Error).message}`);
  }
  return parseTokens(file, text);
}

function parseTokens(file: string, text: string): TokensFile {
  const parsed = parseVersionedJson(file, text, TOKENS_FORMAT);
  if (!isTokensFile(parsed))
    throw new NbosError(
      'file-corrupt',
      `${file} is not a list of tokens`,
      'Delete it to start with the admin alone; others get new tokens by nbos token add.',
    );
  return parsed.people === undefined ? fromVersion1(parsed) : parsed;
}

function fromVersion1({ salt, tokens: stored }: TokensFile): TokensFile {
  const people = new Map<string, KnownUser>();
  const tokens = stored.map(
    ({ subject, ...token }: StoredToken & { subject?: IdentityProviderAccount }) => {
      const { user: name } = token;
      const logins = [...(people.get(name)?.logins ?? []), ...(subject ? [subject] : [])];
      people.set(name, { name, logins });
      return token;
    },
  );
  return { v: TOKENS_FORMAT, salt, tokens, people: [...people.values()] };
}

function isTokensFile(value: unknown): value is TokensFile {
  const file = value as TokensFile | null | undefined;
  const hex = (text: unknown): boolean => typeof text === 'string' && /^[0-9a-f]{64}$/.test(text);
  return (
    typeof file?.salt === 'string' &&
    KNOWN_USER_SCHEMA.array().optional().safeParse(file.people).success &&
    Array.isArray(file.tokens) &&
    file.tokens.every(
      (each) =>
        typeof each?.user === 'string' &&
        typeof each.admin === 'boolean' &&
        typeof (each.label ?? '') === 'string' &&
        (each.endsAt === undefined || Date.parse(each.endsAt) > 0) &&
        hex(each.hash) &&
        hex(each.path),
    )
  );
}

async function write(file: string, text: string): Promise<void> {
  await writeFileAtomically(file, text).catch((error: Error) => {
    throw new NbosError('file-unwritable', `${file}: ${error.message}`);
  });
}
