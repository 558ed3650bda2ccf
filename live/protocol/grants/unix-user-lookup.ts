import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { NbosError } from '../../../core/errors.ts';

const ANSWER_MS = 10_000;
const UNKNOWN_CACHE_MS = 1_000;
const DAY_MS = 86_400_000;
/** The exit status of getent for a name that it does not know. */
const UNKNOWN = 2;
/** The exit status of `id` for a name that it does not know. */
const UNKNOWN_TO_ID = 1;
/** Names that getent takes for a uid or gid. */
const NUMBER = /^\s*[+-]?\d+$/;

/** A Unix account, as found in the operating system's user database. */
export interface SystemUser {
  name: string;
  uid: number;
  gid: number;
  groups: number[];
  groupNames?: Record<number, string>;
  home: string;
  shell?: string;
  /** when the account expires, in ms since the epoch; omitted if never or unknown */
  expiresAt?: number | undefined;
}

/** Looks up Unix users and groups through NSS, which covers /etc/passwd, LDAP and SSSD. */
export interface UnixUserLookup {
  /**
   * Looks up a Unix account by name. Resolves with undefined if there is no such account.
   * @throws NbosError account-refused if the lookup fails
   */
  user(name: string): Promise<SystemUser | undefined>;
  gidOf(group: string): Promise<number | undefined>;
}

export const NSS_USER_LOOKUP: UnixUserLookup = {
  async user(wanted) {
    const [name, , uid, gid, , home = '', shell = ''] = await passwdOf(wanted);
    if (name === undefined) return undefined;
    const groups = (await outputOf('id', ['-G', '--', name])).split(' ').map(Number);
    const groupNames = await localGroupNames(groups);
    return { name, uid: Number(uid), gid: Number(gid), groups, groupNames, home, shell };
  },
  async gidOf(group) {
    if (NUMBER.test(group)) return undefined;
    const [, , gid] = await entryOf('group', group);
    return gid === undefined ? undefined : Number(gid);
  },
};

/**
 * When a Unix account expires, in ms since the epoch. Reads the shadow database, which needs root.
 */
export async function readAccountExpiry(name: string): Promise<number | undefined> {
  const days = Number((await entryOf('shadow', name))[7] || Number.NaN);
  return days >= 0 ? days * DAY_MS : undefined;
}

/** Wraps a user directory so that each user it returns has `expiresAt`, looked up with `expiry`. */
export function withAccountExpiryLookup(
  directory: UnixUserLookup,
  expiry: typeof readAccountExpiry,
): UnixUserLookup {
  const user: UnixUserLookup['user'] = async (name) => {
    const found = await directory.user(name);
    return found && { ...found, expiresAt: await expiry(found.name) };
  };
  return { ...directory, user };
}

/** The names that /etc/group has for these gids. Only such groups can differ between machines. */
export async function localGroupNames(gids: readonly number[]): Promise<Record<number, string>> {
  const lines = (await readFile('/etc/group', 'utf8').catch(() => '')).split('\n');
  // Of several names for one gid, the first counts.
  const entries = lines.reverse().map((line) => line.split(':'));
  const named = entries.map(([name, , gid]) => [Number(gid), name!] as const);
  return Object.fromEntries(named.filter(([gid]) => gids.includes(gid)));
}

/** Finds an account's name and uid by either of them. */
export async function passwdEntry(key: string | number) {
  const found = typeof key === 'number' ? entryOf('passwd', String(key)) : passwdOf(key);
  const [name, , uid] = await found;
  return name === undefined ? undefined : { name, uid: Number(uid) };
}

/** Finds an account by its name, which may be a student number. */
async function passwdOf(name: string): Promise<string[]> {
  if (!NUMBER.test(name)) return entryOf('passwd', name);
  // Unlike getent, id tries a number as a name first.
  const uid = await outputOf('id', ['-u', '--', name], UNKNOWN_TO_ID);
  const entry = uid === '' ? [] : await entryOf('passwd', uid);
  // The user "1000" must not get the account with that uid.
  return entry[0] === name ? entry : [];
}

async function entryOf(database: string, name: string): Promise<string[]> {
  const line = await outputOf('getent', ['--', database, name]);
  return line === '' ? [] : line.split(':');
}

function outputOf(program: string, words: string[], unknown = UNKNOWN): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, words, { timeout: ANSWER_MS, cwd: '/' }, (error, output) => {
      if (error === null || error.code === unknown) return resolve(output.trim());
      const why = error.killed ? `no answer in ${ANSWER_MS} ms` : error.message.trim();
      reject(
        new NbosError(
          'account-refused',
          `the system's directory of users failed: ${why}`,
          `Try "${program} ${words.join(' ')}" on ${hostname()}.`,
        ),
      );
    });
  });
}

/** Wraps a user directory so that user and group lookups are cached for `ms`, unless they fail. */
export function withLookupCache(directory: UnixUserLookup, ms: number): UnixUserLookup {
  const keep = <T>(ask: (name: string) => Promise<T>) => {
    const answers = new Map<string, Promise<T>>();
    return (name: string): Promise<T> => {
      const known = answers.get(name);
      if (known !== undefined) return known;
      const answer = ask(name);
      answers.set(name, answer);
      const forget = (): void => void answers.delete(name);
      // Cache a missing account only briefly: the operator may create it and retry at once.
      const keptMs = (found: T): number =>
        found === undefined ? Math.min(ms, UNKNOWN_CACHE_MS) : ms;
      answer.then((found) => setTimeout(forget, keptMs(found)).unref(), forget);
      return answer;
    };
  };
  return { user: keep(directory.user), gidOf: keep(directory.gidOf) };
}
