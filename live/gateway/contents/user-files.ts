import { basename, join, resolve } from 'node:path';
import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import { supportsFolderHandles } from '../../../util/files/open-folder.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import {
  createNotebookLocator,
  type NotebookLocator,
} from '../control/kernels/notebook-locator.ts';
import type { KernelSpec, KernelSpecRequester } from '../control/kernels/service-interface.ts';
import { HttpError } from '../http/responses.ts';
import {
  accessibleFoldersOf,
  makeFolders,
  SHARED_FOLDER,
  type WorkspaceSettings,
} from '../users/folders.ts';
import type { User } from '../users/known-users.ts';
import type { AccountFileProcessPool } from './accounts/process-pool.ts';
import { hasOwnFolder } from './accounts/protocol.ts';
import { checkedPathSegments } from './path-resolver.ts';
import { trashFoldersOf } from './trash-folders.ts';
import { findUserKernelSpecs } from './user-kernelspecs.ts';
import { type WorkspaceEntry, WorkspaceFileOperations } from './workspace.ts';

type Operations = { [Name in keyof WorkspaceFileOperations]: WorkspaceFileOperations[Name] };

/** The workspace as one user sees it. `home` is the default folder for new files. */
export type UserWorkspace = Operations & { home: string; showsHidden: boolean };

const OPERATIONS = Object.getOwnPropertyNames(WorkspaceFileOperations.prototype).filter(
  (name) => name !== 'constructor',
);

/**
 * Operations on the content of the file that their first argument names. They are serialized per
 * path, because a save changes the file in place.
 */
const ON_CONTENT: ReadonlySet<string> = new Set<keyof WorkspaceFileOperations>([
  'read',
  'readPiece',
  'hash',
  'write',
  'upload',
  'copy',
  'makeCheckpoint',
  'restoreCheckpoint',
]);

/**
 * Most calls made to empty one user's trash. A large trash takes several calls, because each call
 * to an account's process has a timeout.
 */
export const MAX_EMPTY_TRASH_CALLS = 1_000;

/** How many of a user's latest notebook directories are searched for a `.venv`. */
const RECENT_FOLDERS = 20;

export function findWorkspaceEntry(
  files: UserWorkspace,
  path: string,
): Promise<WorkspaceEntry | undefined> {
  return files.entry(path).catch((error: unknown) => {
    if (error instanceof HttpError && error.status === 404) return undefined;
    throw error;
  });
}

/** What file access needs if users have Unix accounts. */
export interface UnixAccountFileAccess {
  /** @throws NbosError account-refused */
  accountOf(user: string): Promise<UnixAccount>;
  processes: Pick<AccountFileProcessPool, 'call'>;
}

/** The gateway's only access to users' files. Acts as the user's Unix account if there is one. */
export class UserFileAccess {
  readonly #settings: WorkspaceSettings;
  readonly #isUser: (name: string) => boolean;
  readonly #accounts: UnixAccountFileAccess | undefined;
  readonly #queue = new KeyedQueue<string>();
  /** By user. Clients list kernelspecs without saying for which notebook. */
  readonly #recentFolders = new Map<string, string[]>();

  constructor(
    settings: WorkspaceSettings,
    isUser: (name: string) => boolean,
    accounts?: UnixAccountFileAccess,
  ) {
    this.#settings = settings;
    this.#isUser = isUser;
    this.#accounts = accounts;
  }

  /**
   * Returns the file operations that serve `user`, limited to the folders that the user may access.
   * With `isWhole`, they serve hidden files too, as the user's kernels could.
   * @throws HttpError 501, NbosError account-refused, file-unwritable
   */
  async of(user: User, isWhole = false): Promise<UserWorkspace> {
    assertSafePathSupport(this.#settings);
    const { reached, isShared, hidden } = this.#settings;
    const folders = accessibleFoldersOf(user, isShared);
    if (this.#accounts === undefined) {
      if (folders !== undefined) await makeFolders(this.#settings, folders);
      const isOfOthers = this.#othersOf(user);
      const home = folders?.[0] ?? '';
      const trashPlaces = trashFoldersOf(this.#settings, home);
      const view = { folders, hidden, isOfOthers, trashPlaces, showsHidden: isWhole };
      const workspace = new WorkspaceFileOperations(reached, view);
      return this.#filesOver(home, isWhole, (name, args) =>
        Reflect.apply(workspace[name as keyof WorkspaceFileOperations], workspace, args),
      );
    }
    const { accountOf, processes } = this.#accounts;
    const account = await accountOf(user.id);
    const seesAll = folders === undefined;
    return this.#filesOver(
      seesAll ? '' : basename(account.folder),
      isWhole || hasOwnFolder(this.#settings, account),
      (name, args) => processes.call(account, { name, args, seesAll, isWhole }),
    );
  }

  /** Tells whether other users can write in a top-level folder. */
  #othersOf({ id }: User): (top: string) => boolean {
    return (top) =>
      !this.#settings.isShared && top !== id && (top === SHARED_FOLDER || this.#isUser(top));
  }

  #filesOver(
    home: string,
    showsHidden: boolean,
    call: (name: string, args: unknown[]) => Promise<unknown>,
  ): UserWorkspace {
    const operations = OPERATIONS.map((name) => [
      name,
      async (...args: unknown[]) =>
        ON_CONTENT.has(name)
          ? this.#queue.run(checkedPathSegments(String(args[0])).join('/'), () => call(name, args))
          : call(name, args),
    ]);
    return { ...(Object.fromEntries(operations) as Operations), home, showsHidden };
  }

  /**
   * Deletes expired entries from users' trash. Handles one user at a time, because each may need an
   * account process. Skips users whose files cannot be accessed.
   */
  async expireTrash(users: readonly User[], max: number): Promise<void> {
    for (const user of users)
      for (let round = 0; round < MAX_EMPTY_TRASH_CALLS; round++) {
        const hasMore = this.of(user).then((files) => files.expireTrash(max));
        if (!(await hasMore.catch(() => false))) break;
      }
  }

  readonly locate: NotebookLocator = async (request) => {
    if (this.#accounts === undefined) return createNotebookLocator(this.#settings)(request);
    const { user, env, path, type } = request;
    const account = await this.#accounts.accountOf(user.id);
    const seesAll = accessibleFoldersOf(user, this.#settings.isShared) === undefined;
    const call = { name: 'locate', args: [{ user, env, path, type }], seesAll };
    return this.#accounts.processes.call(account, call) as ReturnType<NotebookLocator>;
  };

  /** The user's own virtual environments and kernelspecs. */
  readonly ownSpecs = async ({
    user,
    near: latest,
  }: KernelSpecRequester): Promise<KernelSpec[]> => {
    const workspace = this.#settings;
    const recent = new Set([latest ?? [], this.#recentFolders.get(user.id) ?? []].flat());
    const paths = [...recent].slice(0, RECENT_FOLDERS);
    this.#recentFolders.set(user.id, paths);
    const own = accessibleFoldersOf(user, workspace.isShared)?.[0];
    if (this.#accounts !== undefined) {
      const account = await this.#accounts.accountOf(user.id);
      if (account.folder === '') return [];
      const call = { name: 'ownSpecs', args: paths, seesAll: own === undefined };
      return this.#accounts.processes.call(account, call) as Promise<KernelSpec[]>;
    }
    if (!supportsFolderHandles && workspace.isContained) return [];
    const top = join(workspace.folder, own ?? '');
    const near = paths.map((path) => resolve(workspace.folder, path));
    const others = own === undefined && { isOfOthers: this.#othersOf(user) };
    return findUserKernelSpecs({ workspace, top, homes: [top], near, ...others });
  };

  /**
   * Whether a user's own directory has files, which the next owner of the name would get.
   * undefined if the gateway cannot look into it.
   */
  async hasOwnFiles(id: string): Promise<boolean | undefined> {
    if (this.#settings.isShared) return false;
    const filled = this.of({ id, admin: false }).then((files) => files.isFilled(files.home));
    return filled.catch(() => undefined);
  }

  /**
   * Creates a new user's folders. Returns undefined for a user who sees the whole workspace.
   * @throws NbosError account-refused
   */
  async welcome(user: User): Promise<{ folders: string[]; isFolderFound: boolean } | undefined> {
    const account = await this.#accounts?.accountOf(user.id);
    if (accessibleFoldersOf(user, this.#settings.isShared) === undefined) return undefined;
    // Ignore a failure to open the user's files here: the user's first request reports it.
    const files = await this.of(user).catch(() => undefined);
    const home = basename(account?.folder ?? user.id);
    const isFolderFound = (await files?.isFilled(home).catch(() => false)) === true;
    const hasShared = !account || (await files?.entry(SHARED_FOLDER).catch(() => false));
    return { folders: hasShared ? [home, SHARED_FOLDER] : [home], isFolderFound };
  }
}

/**
 * Refuses to serve files on a system that cannot resolve paths relative to open directories, if
 * kernels are isolated from this machine. Such a kernel could use symbolic links to lead the
 * gateway outside the workspace. Other kernels have that access anyway.
 * @throws HttpError 501
 */
export function assertSafePathSupport(
  { isContained }: WorkspaceSettings,
  holds = supportsFolderHandles,
): void {
  if (holds || !isContained) return;
  throw new HttpError(501, 'Files are not served: this system cannot hold folders open', {
    reason: 'Run the gateway on Linux, or use the files of a Jupyter server in gateway mode.',
  });
}
