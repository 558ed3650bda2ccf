import type { Account } from '../../grants/grant.ts';
import { holdsFolders } from '../../open-folder.ts';
import { Refusal } from '../http/responses.ts';
import { type Locate, locateIn } from '../kernels/notebook.ts';
import type { User } from '../kernels/service.ts';
import { foldersOf, makeFolders, SHARED_FOLDER, type WorkspaceSettings } from '../user-folders.ts';
import type { AccountProcesses } from './accounts/processes.ts';
import { Workspace } from './workspace.ts';

type Operations = { [Name in keyof Workspace]: Workspace[Name] };

/** The workspace as one user sees it. `home`: where new files go for which no folder is named. */
export type Files = Operations & { home: string };

const OPERATIONS = Object.getOwnPropertyNames(Workspace.prototype).filter(
  (name) => name !== 'constructor',
);

/** Where users have Unix accounts. */
export interface FileAccounts {
  /** @throws NbosError account-refused */
  accountOf(user: string): Promise<Account>;
  processes: Pick<AccountProcesses, 'call'>;
}

/** All that the gateway does in the workspace for a user: as itself, or as the user's account. */
export class UserFiles {
  readonly #settings: WorkspaceSettings;
  readonly #isUser: (name: string) => boolean;
  readonly #accounts: FileAccounts | undefined;

  constructor(
    settings: WorkspaceSettings,
    isUser: (name: string) => boolean,
    accounts?: FileAccounts,
  ) {
    this.#settings = settings;
    this.#isUser = isUser;
    this.#accounts = accounts;
  }

  /** @throws Refusal 501, NbosError account-refused, file-unwritable */
  async of(user: User): Promise<Files> {
    refuseUnheld(this.#settings);
    const { reached, isShared, hidden } = this.#settings;
    const folders = foldersOf(user, isShared);
    if (this.#accounts === undefined) {
      if (folders !== undefined) await makeFolders(this.#settings, folders);
      const isOfOthers = (top: string): boolean =>
        !isShared && top !== user.id && (top === SHARED_FOLDER || this.#isUser(top));
      const workspace = new Workspace(reached, { folders, hidden, isOfOthers });
      return Object.assign(workspace, { home: folders?.[0] ?? '' });
    }
    const { accountOf, processes } = this.#accounts;
    const account = await accountOf(user.id);
    const seesAll = folders === undefined;
    const remote = OPERATIONS.map((name) => [
      name,
      (...args: unknown[]) => processes.call(account, { name, args, seesAll }),
    ]);
    return { ...(Object.fromEntries(remote) as Operations), home: seesAll ? '' : account.folder };
  }

  readonly locate: Locate = async (request) => {
    if (this.#accounts === undefined) return locateIn(this.#settings)(request);
    const { user, env, path, type } = request;
    const account = await this.#accounts.accountOf(user.id);
    const seesAll = foldersOf(user, this.#settings.isShared) === undefined;
    const call = { name: 'locate', args: [{ user, env, path, type }], seesAll };
    return this.#accounts.processes.call(account, call) as ReturnType<Locate>;
  };

  /**
   * Makes the folders of a new user. undefined for one who has the whole workspace.
   * @throws NbosError account-refused
   */
  async welcome(user: User): Promise<{ folders: string[]; isFolderFound: boolean } | undefined> {
    const account = await this.#accounts?.accountOf(user.id);
    if (foldersOf(user, this.#settings.isShared) === undefined) return undefined;
    // If they cannot be made, the user is told with the first request.
    const files = await this.of(user).catch(() => undefined);
    const home = account?.folder ?? user.id;
    const isFolderFound = (await files?.isFilled(home).catch(() => false)) === true;
    const hasShared = !account || (await files?.entry(SHARED_FOLDER).catch(() => false));
    return { folders: hasShared ? [home, SHARED_FOLDER] : [home], isFolderFound };
  }
}

/**
 * Where folders cannot be held open, a kernel in a container could lead the gateway to files that
 * the kernel does not reach itself. One that is a plain process gains nothing.
 * @throws Refusal 501
 */
export function refuseUnheld({ isContained }: WorkspaceSettings, holds = holdsFolders): void {
  if (holds || !isContained) return;
  throw new Refusal(501, 'Files are not served: this system cannot hold folders open', {
    reason: 'Run the gateway on Linux, or use the files of a Jupyter server in gateway mode.',
  });
}
