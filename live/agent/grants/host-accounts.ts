import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import type { AccountMismatch } from '../../protocol/grants/host-accounts-and-pythons.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { localGroupNames, passwdEntry } from '../../protocol/grants/unix-user-lookup.ts';

const MAX_TROUBLES = 20;
const CREATE_MS = 30_000;
const NOBODY = { name: 'nobody', uid: 65_534, gid: 65_534, groups: [65_534] };
/** An expired account has a name and a shell, but nobody can log in to it, even with an ssh key. */
const EXPIRED = ['--expiredate', '1970-01-02'];

/** A machine's database of users and groups. */
export interface AccountDatabase {
  /** Finds an account by its name, or by its uid. */
  user(key: string | number): Promise<{ name: string; uid: number } | undefined>;
  groupNames(gids: readonly number[]): Promise<Record<number, string>>;
  /** Whether users also come from LDAP or a similar service. */
  hasDirectoryService(): Promise<boolean>;
  run(words: readonly string[]): Promise<unknown>;
}

const THIS_MACHINE: AccountDatabase = {
  user: passwdEntry,
  groupNames: localGroupNames,
  async hasDirectoryService() {
    const text = await readFile('/etc/nsswitch.conf', 'utf8').catch(() => '');
    const sources = /^passwd:([^#\n]*)/m.exec(text)?.[1] ?? '';
    // Some distributions list `sss` although SSSD is not set up.
    const usesSssd = /\bsss\b/.test(sources) && existsSync('/etc/sssd/sssd.conf');
    return usesSssd || /\b(ldap|winbind|nis)\b/.test(sources);
  },
  run: ([program, ...words]) => promisify(execFile)(program!, words, { timeout: CREATE_MS }),
};

/**
 * Compares the accounts that the gateway names with those of a joined host. Linux knows only
 * numbers, so a kernel with a uid that is somebody else's here could read that person's files.
 */
export class HostAccountChecker {
  readonly #host: string;
  readonly #createsAccounts: boolean;
  readonly #database: AccountDatabase;
  /** The accounts that did not fit at their last check, by uid. */
  readonly #troubled = new Map<number, UnixAccount>();
  /** `useradd` fails while another one holds the lock of /etc/passwd. */
  readonly #creating = pLimit(1);

  constructor(host: string, createsAccounts: boolean, database = THIS_MACHINE) {
    this.#host = host;
    this.#createsAccounts = createsAccounts;
    this.#database = database;
  }

  /**
   * The account with which a process starts on this host.
   * @throws NbosError account-refused
   */
  async admit(account: UnixAccount): Promise<UnixAccount> {
    // The gateway's own account runs the administrator's kernels and those that are prewarmed. Each
    // machine numbers its system accounts differently, and this one has no files to keep.
    if (account.folder === '')
      return (await this.#conflictOf(account)) ? { ...account, ...NOBODY } : account;
    const trouble = await this.#check(account);
    if (!trouble?.isRefused) return account;
    throw new NbosError('account-refused', trouble.what, trouble.advice);
  }

  /** Checks the accounts again that did not fit, because an operator may have corrected them. */
  async troubles(): Promise<AccountMismatch[]> {
    const found = await Promise.all([...this.#troubled.values()].map((each) => this.#check(each)));
    return found.filter((each) => each !== undefined);
  }

  async #check(account: UnixAccount): Promise<AccountMismatch | undefined> {
    const trouble = (await this.#conflictOf(account)) ?? (await this.#provide(account));
    if (trouble === undefined) this.#troubled.delete(account.uid);
    else if (this.#troubled.size < MAX_TROUBLES) this.#troubled.set(account.uid, account);
    return trouble;
  }

  async #conflictOf({
    name,
    uid,
    groupNames = {},
  }: UnixAccount): Promise<AccountMismatch | undefined> {
    const conflicts: { what: string; command: string }[] = [];
    const add = (number: string, owner: string, command: string): void => {
      conflicts.push({
        what: `${number} belongs to ${owner}`,
        command: `sudo ${command} NUMBER ${owner}`,
      });
    };
    const owner = await this.#database.user(uid);
    const isOwn = owner === undefined || withoutDomain(owner.name) === withoutDomain(name);
    if (!isOwn && (await this.#database.user(name))?.uid !== uid)
      add(`uid ${uid}`, owner.name, 'usermod --uid');
    const here = await this.#database.groupNames(Object.keys(groupNames).map(Number));
    for (const [gid, group] of Object.entries(here))
      if (groupNames[+gid] !== group) add(`gid ${gid}`, group, 'groupmod --gid');
    if (conflicts.length === 0) return undefined;
    return {
      what: `${this.#host} starts no kernel for ${name}, whose ${conflicts[0]!.what} there`,
      advice: `On ${this.#host}, assign numbers that the site does not use, also to the files: ${conflicts.map(({ command }) => command).join('; ')}`,
      isRefused: true,
    };
  }

  /** Creates the account if this host lacks it. Says why not, if it still does. */
  async #provide(account: UnixAccount): Promise<AccountMismatch | undefined> {
    const { name, uid, gid, home } = account;
    // An account that is given by its numbers has no name on the gateway's machine either.
    if (home === '' || (await this.#database.user(uid))) return undefined;
    const lacks = (why: string): AccountMismatch => ({
      what: `${this.#host} has no account with the uid ${uid} of ${name}${why}, so ssh and whoami fail in that user's cells`,
      advice: `On ${this.#host}, create ${name} with the uid ${uid} and the gid ${gid}, or connect it to your directory of users.`,
      isRefused: false,
    });
    // A directory service that is down answers "no such user", and a local account would then hide
    // the real one.
    if (!this.#createsAccounts || (await this.#database.hasDirectoryService())) return lacks('');
    return this.#creating(() => this.#create(account)).then(
      () => undefined,
      ({ stderr, message }) => lacks(` (${(stderr || message).trim()})`),
    );
  }

  async #create({ name, uid, gid, home, groupNames }: UnixAccount): Promise<void> {
    const database = this.#database;
    if (await database.user(uid)) return;
    const wanted = { [gid]: name, ...groupNames };
    const known = await database.groupNames(Object.keys(wanted).map(Number));
    for (const [id, group] of Object.entries(wanted)) {
      if (Object.hasOwn(known, id)) continue;
      const added = database.run(['groupadd', '--gid', id, '--', group]);
      // A further group works without a name.
      await (+id === gid ? added : added.catch(() => undefined));
    }
    await database.run([
      'useradd',
      ...['--uid', String(uid), '--gid', String(gid), '--no-create-home', '--home-dir', home],
      ...['--shell', '/bin/bash', '--comment', 'NotebookOS', ...EXPIRED],
      // useradd refuses a student number unless it is told otherwise.
      ...(/^\d+$/.test(name) ? ['--badname'] : []),
      ...['--', name],
    ]);
  }
}

function withoutDomain(name: string): string {
  return name.split('@')[0]!.toLowerCase();
}
