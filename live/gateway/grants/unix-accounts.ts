import { basename, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import {
  ACCOUNT_NAME_PATTERN,
  type AccountSettings,
} from '../../protocol/grants/account-and-dataset-settings.ts';
import {
  MAX_DOCKER_UID_OR_GID,
  type UnixAccount,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { SystemUser, UnixUserLookup } from '../../protocol/grants/unix-user-lookup.ts';
import type { StateFile } from '../state-file.ts';
import { isInsideFolder, SHARED_FOLDER } from '../users/folders.ts';
import { lowerCaseUserName } from '../users/names.ts';
import { FIRST_ADMIN_NAME } from '../users/user-tokens.ts';

/** The uid of `nobody`, and -1 as a 16-bit uid. */
const NOBODY: readonly number[] = [65_534, 65_535];
const NO_SHELL = /\/(nologin|false)$/;
/** Requests to running kernels wait at most this long for the system's user directory. */
const ADMISSION_MS = 1_000;

const IDS = z.object({ uid: z.int(), gid: z.int(), groups: z.array(z.int()) });
export const CLAIMED_ACCOUNTS_SCHEMA = z.object({ users: z.array(z.tuple([z.string(), IDS])) });
/** A uid or gid in a login's claims. Identity providers send it as a number or as a string. */
const CLAIMED_ID = z
  .union([z.number(), z.string().regex(/^\d+$/).transform(Number)])
  .pipe(z.int().min(0).max(MAX_DOCKER_UID_OR_GID));

/** The settings and data sources from which `UnixAccounts` finds a user's Unix account. */
export interface UnixAccountsDependencies {
  settings: () => AccountSettings;
  directory: UnixUserLookup;
  workspace: string;
  /**
   * Whether the account owns a directory of its name at the top of the workspace, which is then
   * used instead of its nested home directory.
   */
  hasSecondHome?: (user: SystemUser) => Promise<boolean>;
  /** the account that the gateway runs as; see gatewayAccount */
  own: UnixAccount;
  /**
   * Stores the uid and gids that the identity provider sent at each user's last login. They are
   * needed later, when the user comes with a token or a hibernated kernel wakes.
   */
  file: StateFile<z.output<typeof CLAIMED_ACCOUNTS_SCHEMA>>;
}

/** The system's directory has answered that there is no such account. */
class UnknownAccount extends NbosError {}

/** Maps users to Unix accounts. */
export class UnixAccounts {
  readonly #parts: UnixAccountsDependencies;
  readonly #claimed: Map<string, z.output<typeof IDS>>;

  constructor(parts: UnixAccountsDependencies) {
    this.#parts = parts;
    this.#claimed = new Map(parts.file.read()?.users);
  }

  /** @throws NbosError account-refused */
  async of(user: string): Promise<UnixAccount> {
    const { own } = this.#parts;
    const { users, minUid, minGid, systemGroups } = this.#parts.settings();
    // Many systems have an unrelated "admin" account with sudo rights. Never map to it.
    if (user === FIRST_ADMIN_NAME && !Object.hasOwn(users, user)) return own;
    const found = await this.#find(user);
    const { name, uid, gid, groups, home } = found;
    if (!(uid >= minUid && uid <= MAX_DOCKER_UID_OR_GID) || NOBODY.includes(uid) || uid === own.uid)
      throw refused(
        `the account ${name} of ${user} has the uid ${uid}, which is a system account's`,
        `Kernels run as uids from accounts.minUid (${minUid}), and never as the gateway's user.`,
      );
    const isAllowed = (id: number): boolean =>
      id >= minGid ? id <= MAX_DOCKER_UID_OR_GID && id !== own.gid : systemGroups.includes(id);
    if (!isAllowed(gid))
      throw refused(
        `the account ${name} of ${user} has the gid ${gid}, which is a system group's`,
        'Add a harmless group to accounts.systemGroups, or give the account another one.',
      );
    this.#refuseDisabled(user, found);
    const folder = await this.#folderOf(found);
    if (!isFolderName(basename(folder)))
      throw refused(`"${folder}" cannot be the folder of ${user}`, IN_TABLE);
    const kept = [...new Set([gid, ...groups.filter(isAllowed)])].sort((a, b) => a - b);
    const named = Object.entries(found.groupNames ?? {}).filter(([id]) => kept.includes(+id));
    const names = named.length > 0 && { groupNames: Object.fromEntries(named) };
    return { name, uid, gid, groups: kept, ...names, folder, home };
  }

  /**
   * The user of the Unix account `name`, for somebody who has proved to have `uid`.
   * @throws NbosError account-refused
   */
  async localUser(name: string, uid: number): Promise<string> {
    const { users, localLogin } = this.#parts.settings();
    const hint = 'Ask an administrator for a token, and run nbos login URL.';
    if (!localLogin) throw refused('this site has not set accounts.localLogin', hint);
    // The name is only a claim, so it is checked before it chooses among users.
    const found = ACCOUNT_NAME_PATTERN.test(name)
      ? await this.#parts.directory.user(name)
      : undefined;
    if (found?.uid !== uid) throw refused(`the uid ${uid} is not that of ${name}`, hint);
    const listed = Object.entries(users).flatMap(([user, account]) =>
      (typeof account === 'string' ? account === found.name : account.uid === uid) ? [user] : [],
    );
    const [user = lowerCaseUserName(found.name), ...others] = listed;
    if (others.length > 0 || (await this.of(user)).uid !== uid)
      throw refused(`the account ${name} does not belong to exactly one user`, hint);
    return user;
  }

  async #folderOf(user: SystemUser): Promise<string> {
    const { workspace, hasSecondHome } = this.#parts;
    const { name, home } = user;
    if (!ACCOUNT_NAME_PATTERN.test(name)) return '';
    const path = home !== '' && isInsideFolder(home, workspace) ? relative(workspace, home) : '';
    if (path === basename(path)) return path || name;
    const isUsable = path.split('/').every(isFolderName);
    return isUsable && !(await hasSecondHome?.(user)) ? path : name;
  }

  /**
   * Refuses a user whose account is deleted, has expired or has no login shell. A directory that
   * fails or is slow refuses nobody here, so that its outage does not cut users off from running
   * kernels. Some directories answer "no such user" while they are down, which does refuse.
   * @throws NbosError account-refused
   */
  async refuseDisabled(user: string): Promise<void> {
    if (user === FIRST_ADMIN_NAME) return;
    const asked = this.#find(user).catch((error) =>
      error instanceof UnknownAccount ? error : undefined,
    );
    const found = await withTimeout(asked, ADMISSION_MS, () => undefined);
    if (found instanceof UnknownAccount) throw found;
    if (found !== undefined) this.#refuseDisabled(user, found);
  }

  #refuseDisabled(user: string, { name, shell = '', expiresAt }: SystemUser): void {
    if (expiresAt !== undefined && expiresAt <= Date.now())
      throw refused(
        `the account ${name} of ${user} expired on ${new Date(expiresAt).toISOString().slice(0, 10)}`,
        `An operator can extend it: chage --expiredate DATE ${name}.`,
      );
    if (NO_SHELL.test(shell) && !this.#parts.settings().allowNologin)
      throw refused(
        `the account ${name} of ${user} may not log in: its shell is ${shell}`,
        'An operator can give it a shell, or set accounts.allowNologin.',
      );
  }

  async #find(user: string): Promise<SystemUser> {
    const { users, from, domain } = this.#parts.settings();
    const name = withoutDomain(user, domain);
    const listed = Object.hasOwn(users, user) ? users[user] : undefined;
    if (typeof listed === 'object') return { ...listed, name: listed.name ?? name, home: '' };
    if (listed !== undefined || from === 'system') {
      const wanted = listed ?? name;
      const found = ACCOUNT_NAME_PATTERN.test(wanted) && (await this.#parts.directory.user(wanted));
      if (found) return found;
      throw new UnknownAccount(
        'account-refused',
        `${user} has no Unix account: the system knows no user "${wanted}"`,
        IN_TABLE,
      );
    }
    const claimed = from === 'claims' ? this.#claimed.get(user) : undefined;
    if (claimed !== undefined) return { ...claimed, name, home: '' };
    const signIn = from === 'claims' ? 'Sign in through the browser once. ' : '';
    throw refused(`${user} has no Unix account`, `${signIn}${IN_TABLE}`);
  }

  /**
   * Stores the account ids from a login's claims, if `accounts.from` is `claims`.
   * @throws NbosError account-refused if the user has no usable account
   */
  async signedIn(user: string, claims: Readonly<Record<string, unknown>>): Promise<void> {
    const { from, users, claims: names } = this.#parts.settings();
    if (from === 'claims' && !Object.hasOwn(users, user)) {
      const idIn = (name: string) => CLAIMED_ID.safeParse([claims[name]].flat()[0]).data;
      const [uid, gid] = [idIn(names.uid), idIn(names.gid)];
      if (uid === undefined || gid === undefined) {
        this.forget(user);
        throw refused(
          `the provider sent no number in the claim ${uid === undefined ? names.uid : names.gid}`,
          'Have it send that claim, or name another in accounts.claims.',
        );
      }
      const listed = names.groups === undefined ? [] : [claims[names.groups] ?? []].flat();
      const gids = await Promise.all(listed.map((group) => this.gidOf(group)));
      this.#claimed.set(user, { uid, gid, groups: gids.filter((each) => each !== undefined) });
      this.#write();
    }
    await this.of(user);
  }

  /** The gid of a group given by number or name; undefined for an unknown name. */
  async gidOf(group: unknown): Promise<number | undefined> {
    const number = CLAIMED_ID.safeParse(group).data;
    if (number !== undefined || typeof group !== 'string') return number;
    // Keycloak sends a group as a path, such as "/staff", so strip the leading slash.
    return this.#parts.directory.gidOf(group.replace(/^\//, ''));
  }

  /** Moves the stored uid and gids of user `from` to user `to`, unless `to` already has some. */
  merge(from: string, to: string): void {
    const claimed = this.#claimed.get(from);
    if (claimed !== undefined && !this.#claimed.has(to)) this.#claimed.set(to, claimed);
    this.forget(from);
  }

  forget(user: string): void {
    if (this.#claimed.delete(user)) this.#write();
  }

  #write(): void {
    this.#parts.file.write({ users: [...this.#claimed] });
  }
}

function isFolderName(name: string): boolean {
  return ACCOUNT_NAME_PATTERN.test(name) && name !== SHARED_FOLDER;
}

function withoutDomain(user: string, domain: string | undefined): string {
  const suffix = `@${domain?.toLowerCase()}`;
  return domain && user.endsWith(suffix) ? user.slice(0, -suffix.length) : user;
}

/**
 * NAME for NAME@domain, and the reverse: the other name of the same person. undefined without
 * `accounts.domain`, for the first administrator, and if `accounts.users` gives the two names
 * different accounts.
 */
export function domainAliasOf(
  user: string,
  settings: AccountSettings | undefined,
): string | undefined {
  if (settings?.domain === undefined) return undefined;
  const { domain, users, from } = settings;
  const short = withoutDomain(user, domain);
  if (short === FIRST_ADMIN_NAME || short.includes('@')) return undefined;
  const twin = short === user ? `${user}@${domain.toLowerCase()}` : short;
  const unlisted = from === 'system' ? short : undefined;
  const accountOf = (name: string) => (Object.hasOwn(users, name) ? users[name] : unlisted);
  return isDeepStrictEqual(accountOf(user), accountOf(twin)) ? twin : undefined;
}

const IN_TABLE = 'An operator can name an account for this user in accounts.users.';

function refused(message: string, hint: string): NbosError {
  return new NbosError('account-refused', message, hint);
}

/**
 * The account that the gateway runs as if users have accounts. It must not be a person's, who could
 * then read the gateway's keys.
 * @throws NbosError account-refused
 */
export async function gatewayAccount(
  { gatewayUser }: AccountSettings,
  directory: UnixUserLookup,
): Promise<UnixAccount> {
  const found = gatewayUser
    ? await directory.user(gatewayUser)
    : ((await directory.user('nbos')) ?? (await directory.user('nobody')));
  if (found === undefined || found.uid === 0 || found.gid === 0)
    throw refused(
      `accounts.gatewayUser: ${gatewayUser ?? 'nbos'} is unknown here, or is root`,
      'Make an account for the gateway: useradd --system nbos.',
    );
  const { name, uid, gid } = found;
  return { name, uid, gid, groups: [gid], folder: '', home: '' };
}
