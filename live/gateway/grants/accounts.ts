import { basename, dirname } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { type Account, HIGHEST_ID } from '../../grants/grant.ts';
import { ACCOUNT_NAME, type AccountSettings } from '../../grants/settings.ts';
import type { StateFile } from '../state-file.ts';
import { SHARED_FOLDER } from '../user-folders.ts';
import { FIRST_USER } from '../users.ts';
import type { Directory, SystemUser } from './directory.ts';

/** `nobody`, and what is -1 in 16 bits. */
const NOBODY: readonly number[] = [65_534, 65_535];

const IDS = z.object({ uid: z.int(), gid: z.int(), groups: z.array(z.int()) });
export const CLAIMED = z.object({ users: z.array(z.tuple([z.string(), IDS])) });
/** Providers send numbers of LDAP as numbers or as text. */
const CLAIMED_ID = z
  .union([z.number(), z.string().regex(/^\d+$/).transform(Number)])
  .pipe(z.int().min(0).max(HIGHEST_ID));

export interface AccountsParts {
  settings: () => AccountSettings;
  directory: Directory;
  workspace: string;
  /** whom the gateway runs as; see gatewayAccount */
  own: Account;
  /** what the last sign-in of each user said, for their tokens and their sleeping kernels */
  file: StateFile<z.output<typeof CLAIMED>>;
}

/** Which Unix account each user has. */
export class Accounts {
  readonly #parts: AccountsParts;
  readonly #claimed: Map<string, z.output<typeof IDS>>;

  constructor(parts: AccountsParts) {
    this.#parts = parts;
    this.#claimed = new Map(parts.file.read()?.users);
  }

  /** @throws NbosError account-refused */
  async of(user: string): Promise<Account> {
    const { own, workspace } = this.#parts;
    const { users, minUid, minGid, systemGroups } = this.#parts.settings();
    // Many systems have an account "admin" that may use sudo, and it is not this user's.
    if (user === FIRST_USER && !Object.hasOwn(users, user)) return own;
    const { name, uid, gid, groups, home } = await this.#find(user);
    if (!(uid >= minUid && uid <= HIGHEST_ID) || NOBODY.includes(uid) || uid === own.uid)
      throw refused(
        `the account ${name} of ${user} has the uid ${uid}, which is a system account's`,
        `Kernels run as uids from accounts.minUid (${minUid}), and never as the gateway's user.`,
      );
    const isAllowed = (id: number): boolean =>
      id >= minGid ? id <= HIGHEST_ID && id !== own.gid : systemGroups.includes(id);
    if (!isAllowed(gid))
      throw refused(
        `the account ${name} of ${user} has the gid ${gid}, which is a system group's`,
        'Add a harmless group to accounts.systemGroups, or give the account another one.',
      );
    const folder = dirname(home) === workspace ? basename(home) : name;
    if (!ACCOUNT_NAME.test(folder) || folder === SHARED_FOLDER)
      throw refused(`"${folder}" cannot be the folder of ${user}`, IN_TABLE);
    const kept = [...new Set([gid, ...groups.filter(isAllowed)])].sort((a, b) => a - b);
    return { name, uid, gid, groups: kept, folder, home };
  }

  async #find(user: string): Promise<SystemUser> {
    const { users, from, domain } = this.#parts.settings();
    const suffix = `@${domain?.toLowerCase()}`;
    const name = domain && user.endsWith(suffix) ? user.slice(0, -suffix.length) : user;
    const listed = Object.hasOwn(users, user) ? users[user] : undefined;
    if (typeof listed === 'object') return { ...listed, name: listed.name ?? name, home: '' };
    if (listed !== undefined || from === 'system') {
      const wanted = listed ?? name;
      const found = ACCOUNT_NAME.test(wanted) && (await this.#parts.directory.user(wanted));
      if (found) return found;
      throw refused(`${user} has no Unix account: the system knows no user "${wanted}"`, IN_TABLE);
    }
    const claimed = from === 'claims' ? this.#claimed.get(user) : undefined;
    if (claimed !== undefined) return { ...claimed, name, home: '' };
    const signIn = from === 'claims' ? 'Sign in through the browser once. ' : '';
    throw refused(`${user} has no Unix account`, `${signIn}${IN_TABLE}`);
  }

  /**
   * Takes the account from the claims of a sign-in, where the site says so.
   * @throws NbosError account-refused for a user who then has none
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

  /** Of a group given by number or name; undefined for one that the system does not know. */
  async gidOf(group: unknown): Promise<number | undefined> {
    const number = CLAIMED_ID.safeParse(group).data;
    if (number !== undefined || typeof group !== 'string') return number;
    // Keycloak sends the path of a group.
    return this.#parts.directory.gidOf(group.replace(/^\//, ''));
  }

  forget(user: string): void {
    if (this.#claimed.delete(user)) this.#write();
  }

  #write(): void {
    this.#parts.file.write({ users: [...this.#claimed] });
  }
}

const IN_TABLE = 'An operator can name an account for this user in accounts.users.';

function refused(message: string, hint: string): NbosError {
  return new NbosError('account-refused', message, hint);
}

/**
 * Whom the gateway runs as where users have accounts: no person, who could read its keys.
 * @throws NbosError account-refused
 */
export async function gatewayAccount(
  { gatewayUser }: AccountSettings,
  directory: Directory,
): Promise<Account> {
  const found = gatewayUser
    ? await directory.user(gatewayUser)
    : ((await directory.user('nbos')) ?? (await directory.user('nobody')));
  if (found === undefined || found.uid === 0 || found.gid === 0)
    throw refused(
      `accounts.gatewayUser: ${gatewayUser ?? 'nbos'} is unknown here, or is root`,
      'Make an account for the gateway: useradd --system nbos.',
    );
  return { ...found, groups: [found.gid], folder: '', home: '' };
}
