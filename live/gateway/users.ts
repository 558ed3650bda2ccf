import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { NbosError } from '../../core/errors.ts';
import type { TokenRecord } from '../admin-types.ts';
import { parseStored } from '../format-version.ts';
import { writeWhole } from '../write-whole.ts';
import { exposed } from './exposed.ts';
import { HTTP_LIMITS } from './http/limits.ts';
import type { User } from './kernels/service.ts';
import { checkName } from './user-names.ts';

const TOKENS_FORMAT = 1;
const TOKEN_BYTES = 24;
/** user of the first token */
export const FIRST_USER = 'admin';
/** Tokens of this length cannot be found out by trying, however fast. */
const SAFE_CHARS = 24;
const DAY_MS = 86_400_000;
/** Labels of the records of users for whom another service vouches, see `vouched`. */
const VOUCHERS: readonly string[] = ['jupyterhub', 'openid'];
const COOKIE = /^([^~]+)~(\d{1,16})~([0-9a-f]{64})$/;

interface StoredToken {
  user: string;
  /** tells the tokens of one user apart; left out: the first one */
  label?: string;
  admin: boolean;
  createdAt: string;
  /** left out: it has no end */
  endsAt?: string;
  /** hex HMAC-SHA256 of the token under the file's salt */
  hash: string;
  /** the same of the secret path that stands for the token */
  path: string;
  /** of a user for whom a provider vouches: the account that has this name */
  subject?: Subject;
}

/** A provider's lasting id of a person. Some give each client other ids for the same people. */
export interface Subject {
  issuer: string;
  client: string;
  id: string;
}

/** What a token, a secret path or a cookie opens. */
export interface Pass {
  user: User;
  /** which of the user's tokens it is, see `StoredToken` */
  label: string;
  /** ms since the epoch */
  endsAt: number;
  /** somebody could find it out by trying */
  isGuessable: boolean;
}

interface TokensFile {
  v: number;
  salt: string;
  tokens: StoredToken[];
}

/**
 * Who may use the gateway: tokens.json in the folder of keys, readable by its owner only, holds
 * hashes. Next to it, `admin.token` keeps the first admin's token itself, so that a system that is
 * started again shows the same one. The gateway is the only writer.
 */
export class Users {
  readonly #file: string;
  readonly #salt: string;
  readonly #settings: UsersSettings;
  #tokens: StoredToken[];
  /** the last change is in the file, or has failed */
  readonly #inTurn = pLimit(1);

  constructor(file: string, stored: TokensFile, settings: UsersSettings) {
    this.#file = file;
    this.#salt = stored.salt;
    this.#tokens = stored.tokens;
    this.#settings = settings;
  }

  /** Whose token this is; compares with every token, in constant time each. */
  withToken(token: string): Pass | undefined {
    return this.#find('hash', token);
  }

  /** Whose secret path this is, see `pathSecret`. */
  withPath(secret: string): Pass | undefined {
    return this.#find('path', secret);
  }

  /** Whose cookie this is, see `cookieFor`. */
  withCookie(cookie: string): Pass | undefined {
    const [, user = '', endsAt = '', code = ''] = COOKIE.exec(cookie) ?? [];
    if (code === '') return undefined;
    const shown = Buffer.from(code, 'hex');
    const isRight = (each: StoredToken): boolean =>
      inCookie(each.user) === user && timingSafeEqual(cookieCode(each, Number(endsAt)), shown);
    const stored = this.#tokens.find(isRight);
    if (stored === undefined) return undefined;
    const pass = this.#passOf(stored);
    return { ...pass, endsAt: Math.min(pass.endsAt, Number(endsAt)), isGuessable: false };
  }

  /** What a browser keeps in place of a token. It ends with that token, or after `cookieMs`. */
  cookieFor({ user, label, endsAt }: Pass, cookieMs = HTTP_LIMITS.cookieMs): string {
    const stored = this.#tokens.find((each) => isToken(each, user.id, label))!;
    const until = Math.min(endsAt, Date.now() + cookieMs);
    return `${inCookie(user.id)}~${until}~${cookieCode(stored, until).toString('hex')}`;
  }

  #find(field: 'hash' | 'path', presented: string): Pass | undefined {
    const hash = hashed(this.#salt, presented);
    let found: StoredToken | undefined;
    for (const stored of this.#tokens)
      if (timingSafeEqual(Buffer.from(stored[field], 'hex'), hash)) found = stored;
    return found === undefined ? undefined : this.#passOf(found);
  }

  #passOf({ user, label = '', admin, endsAt }: StoredToken): Pass {
    return {
      user: { id: user, admin },
      label,
      endsAt: endsAt === undefined ? Number.MAX_SAFE_INTEGER : Date.parse(endsAt),
      isGuessable: user === FIRST_USER && label === '' && this.#settings.isGuessable,
    };
  }

  has(name: string): boolean {
    return this.#tokens.some(({ user }) => user === name);
  }

  list(): TokenRecord[] {
    return this.#tokens.map(recordOf);
  }

  /**
   * A new user, or a new token for one: a further one under another label, or in place of one that
   * has ended.
   * @throws NbosError user-exists, users-exposed, request-invalid for a name that is none
   */
  async add(
    name: string,
    admin: boolean,
    days = HTTP_LIMITS.tokenDays,
    label = '',
  ): Promise<TokenRecord & { token: string }> {
    checkName(name);
    if (VOUCHERS.includes(label))
      throw new NbosError('request-invalid', `the label ${label} is for those who sign in there`);
    const token = newToken();
    const own = storedToken(this.#salt, name, admin, token, endAfter(days));
    const stored = label === '' ? own : { ...own, label };
    await this.#change((tokens) => {
      const known = tokens.find((each) => isToken(each, name, label));
      if (known !== undefined && this.#passOf(known).endsAt > Date.now())
        throw new NbosError(
          'user-exists',
          `${name} has a token already${label === '' ? '' : ` that is called ${label}`}`,
          'Remove it first, or give the new one a --label of its own.',
        );
      if (!this.#settings.maySeveral && name !== FIRST_USER) throw exposed([name]);
      return [...tokens.filter((each) => each !== known), stored];
    });
    return { ...recordOf(stored), token };
  }

  /**
   * A user for whom another service vouches, for at least half of `days` from now on. The record is
   * that of a token that nobody has: so the name is known, has limits and may have cookies.
   * Addresses are given to other people in time, so a name stays with its first `subject`.
   * @throws NbosError request-invalid for a name that may not come this way
   */
  async vouched(
    name: string,
    admin: boolean,
    by: string,
    days: number,
    subject?: Subject,
  ): Promise<Pass> {
    checkName(name);
    if (name === FIRST_USER)
      throw new NbosError(
        'request-invalid',
        `${name} is whom this system belongs to, and comes in with its own token only`,
        'Use another account, or the token that nbos up printed.',
      );
    const find = () => this.#tokens.find((each) => isToken(each, name, by));
    const known = find();
    const isDue = !known || this.#passOf(known).endsAt < Date.now() + (days * DAY_MS) / 2;
    if (isDue || known.admin !== admin || subject !== undefined)
      await this.#change((tokens) => {
        const before = find() ?? storedToken(this.#salt, name, admin, newToken());
        if (areTwoPeople(before.subject, subject))
          throw new NbosError(
            'request-invalid',
            `the name ${name} belongs to another account of this provider`,
            `If both are yours, an administrator runs: nbos token remove ${name} --label ${by}`,
          );
        const record = {
          ...before,
          label: by,
          admin,
          endsAt: endAfter(days),
          ...(subject && { subject }),
        };
        return [...tokens.filter((each) => each !== before), record];
      });
    return this.#passOf(find()!);
  }

  /**
   * Takes back the token with this label; without a label all of the user's.
   * @throws NbosError user-unknown, request-invalid for the first admin
   */
  async remove(name: string, label?: string): Promise<void> {
    if (name === FIRST_USER && !label)
      throw new NbosError(
        'request-invalid',
        `${name} is whom this system belongs to`,
        'To change its token, start the gateway with another NBOS_TOKEN.',
      );
    await this.#change((tokens) => {
      const left = tokens.filter((each) =>
        label === undefined ? each.user !== name : !isToken(each, name, label),
      );
      if (left.length < tokens.length) return left;
      const which = label === undefined ? '' : ` that is called "${label}"`;
      const list = 'nbos token list shows who has one.';
      throw new NbosError('user-unknown', `${name} has no token${which}`, list);
    });
  }

  /** One change after the other, each of what the one before has left in the file. */
  #change(change: (tokens: readonly StoredToken[]) => StoredToken[]): Promise<void> {
    return this.#inTurn(async () => {
      const tokens = change(this.#tokens);
      if (tokens.length > Math.max(this.#settings.mostTokens, this.#tokens.length))
        throw new NbosError(
          'request-invalid',
          `there are ${this.#tokens.length} tokens already`,
          'Remove some, or raise mostTokens.',
        );
      await write(this.#file, fileText({ v: TOKENS_FORMAT, salt: this.#salt, tokens }));
      this.#tokens = tokens;
    });
  }
}

interface UsersSettings {
  /** hosts keep their kernels apart, or all users trust each other */
  maySeveral: boolean;
  /** the first admin's token was chosen by a person, and is short */
  isGuessable: boolean;
  mostTokens: number;
}

/**
 * Opens the tokens of a data directory, or makes the first one. `token` (of NBOS_TOKEN) becomes the
 * first admin's. `adminToken` is what that admin's clients use.
 * @throws NbosError file-corrupt, format-version, file-unwritable, request-invalid, users-exposed
 */
export async function openUsers(
  keys: string,
  token = '',
  maySeveral = true,
  mostTokens = HTTP_LIMITS.mostTokens,
): Promise<{ users: Users; adminToken: string }> {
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
  };
  const tokenFile = join(keys, 'admin.token');
  const kept = await readFile(tokenFile, 'utf8').catch(() => '');
  const adminToken = token || kept.trim() || newToken();
  const first = storedToken(stored.salt, FIRST_USER, true, adminToken);
  const known = stored.tokens.find((each) => isToken(each, FIRST_USER, ''));
  const others = stored.tokens.filter((each) => each !== known);
  const names = new Set(others.map(({ user }) => user).filter((user) => user !== FIRST_USER));
  if (names.size > 0 && !maySeveral) throw exposed([...names]);
  const endless = others.filter(({ endsAt }) => endsAt === undefined);
  for (const each of endless) each.endsAt = endAfter(HTTP_LIMITS.tokenDays);
  if (known?.hash !== first.hash || endless.length > 0) {
    stored.tokens = [known?.hash === first.hash ? known : first, ...others];
    await write(file, fileText(stored));
  }
  if (kept.trim() !== adminToken) await write(tokenFile, `${adminToken}\n`);
  const isGuessable = adminToken.length < SAFE_CHARS;
  return { users: new Users(file, stored, { maySeveral, isGuessable, mostTokens }), adminToken };
}

/** The pass is that of a sign-in elsewhere, see `Users.vouched`. */
export function isVouched({ label }: Pass): boolean {
  return VOUCHERS.includes(label);
}

function areTwoPeople(a: Subject | undefined, b: Subject | undefined): boolean {
  if (a === undefined || b === undefined) return false;
  return a.issuer === b.issuer && a.client === b.client && a.id !== b.id;
}

function isToken({ user, label = '' }: StoredToken, name: string, wanted: string): boolean {
  return user === name && label === wanted;
}

function endAfter(days: number): string {
  return new Date(Date.now() + days * DAY_MS).toISOString();
}

/** Headers take ASCII only. */
function inCookie(name: string): string {
  return encodeURIComponent(name).replaceAll('%40', '@');
}

function cookieCode({ user, hash }: StoredToken, endsAt: number): Buffer {
  return createHmac('sha256', hash).update(`nbos cookie ${user} ${endsAt}`).digest();
}

/**
 * The lower-case path that stands for a token in `http://HOST/t/SECRET/`, for clients that cannot
 * send it otherwise. The token cannot be told from it.
 */
export function pathSecret(token: string): string {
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
    path: hashed(salt, pathSecret(token)).toString('hex'),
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
  const parsed = parseStored(file, text, TOKENS_FORMAT);
  if (!isTokensFile(parsed))
    throw new NbosError(
      'file-corrupt',
      `${file} is no list of tokens`,
      'Delete it to start with the admin alone; others get new tokens by nbos token add.',
    );
  return parsed;
}

function isTokensFile(value: unknown): value is TokensFile {
  const file = value as TokensFile | null | undefined;
  const hex = (text: unknown): boolean => typeof text === 'string' && /^[0-9a-f]{64}$/.test(text);
  return (
    typeof file?.salt === 'string' &&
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
  await writeWhole(file, text).catch((error: Error) => {
    throw new NbosError('file-unwritable', `${file}: ${error.message}`);
  });
}
