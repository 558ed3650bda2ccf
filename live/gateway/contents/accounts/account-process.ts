import { lstat, mkdir, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { basename, join, resolve } from 'node:path';
import { succeeds } from '../../../../util/async/succeeds.ts';
import { OpenFolder } from '../../../../util/files/open-folder.ts';
import { switchToAccount } from '../../../protocol/grants/child-as-account.ts';
import type { UnixAccount } from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import { createNotebookLocator } from '../../control/kernels/notebook-locator.ts';
import type { CreateKernelRequest } from '../../control/kernels/service-interface.ts';
import { HttpError } from '../../http/responses.ts';
import { SHARED_FOLDER, type WorkspaceSettings } from '../../users/folders.ts';
import { accountTrashFolder, ensureTrashFolder } from '../trash-folders.ts';
import { findUserKernelSpecs } from '../user-kernelspecs.ts';
import { WorkspaceFileOperations } from '../workspace.ts';
import { copyEtcSkelToHome, ensureHomeFolder } from './new-home.ts';
import {
  type AccountProcessCall,
  type AccountProcessReply,
  type BrokerSettings,
  hasOwnFolder,
  hasUnconfinedKernels,
  receiveFramedMessages,
  sendFramedMessage,
} from './protocol.ts';

/** The child process that performs file operations as one account, until its socket closes. */

/**
 * Makes the account's home if it is missing. Returns whether it is a plain directory at the top of
 * the workspace. @throws HttpError 403
 */
async function checkHome(
  { reached, folder }: WorkspaceSettings,
  account: UnixAccount,
): Promise<boolean> {
  const [path, shown] = [join(reached, account.folder), join(folder, account.folder)];
  const found = await lstat(path).catch(() => undefined);
  if (found?.isSymbolicLink()) {
    // Whoever may write in the workspace could have made the link, to get this user's files.
    const target = await stat(path).catch(() => undefined);
    const isOwn = target?.isDirectory() && target.uid === account.uid;
    if (isOwn && [0, account.uid].includes(found.uid)) return false;
    const expected = `a link of root's to a directory that ${account.name} owns and can reach`;
    throw new HttpError(403, `${shown} is a link, and must be ${expected}`);
  }
  if (!found?.isDirectory()) {
    await mkdir(path, 0o700).catch(({ code }) => {
      throw new HttpError(
        403,
        `${shown} is not a directory and cannot be created for ${account.name}: ${code}`,
      );
    });
    await copyEtcSkelToHome(folder, account);
  }
  return !account.folder.includes('/');
}

async function perform(
  call: AccountProcessCall,
  settings: WorkspaceSettings,
  account: UnixAccount,
) {
  const { reached, hidden, isShared } = settings;
  const isHere = await succeeds(lstat(reached));
  const isAtTop = call.seesAll || !isHere || (await checkHome(settings, account));
  const found = await lstat(join(reached, SHARED_FOLDER)).catch(() => undefined);
  const shared = found?.isDirectory() ? [SHARED_FOLDER] : [];
  const own = basename(account.folder);
  const inWorkspace = (path: string): string =>
    path.startsWith(`${own}/`) ? account.folder + path.slice(own.length) : path;
  if (call.name === 'ownSpecs') {
    const home = join(settings.folder, account.folder);
    return findUserKernelSpecs({
      workspace: settings,
      top: isShared ? settings.folder : home,
      homes: [home, account.home || home],
      near: call.args.map((path) => resolve(settings.folder, inWorkspace(String(path)))),
      followsLinks: true,
    });
  }
  if (call.name === 'locate') {
    const request = call.args[0] as CreateKernelRequest;
    if (call.seesAll) return createNotebookLocator(settings)(request);
    const path = inWorkspace(request.path);
    return createNotebookLocator(settings, [account.folder, ...shared])({ ...request, path });
  }
  const workspace = new WorkspaceFileOperations(reached, {
    folders: call.seesAll ? undefined : [own, ...shared],
    home: isAtTop ? undefined : account.folder,
    hidden,
    isOfOthers: (top) => !isShared && top !== own,
    hasAccount: true,
    showsHidden: call.isWhole === true || hasOwnFolder(settings, account),
    trashPlaces: [accountTrashFolder(reached, account)],
    isUnconfined: hasUnconfinedKernels(settings, account),
  });
  return Reflect.apply(workspace[call.name as keyof WorkspaceFileOperations], workspace, call.args);
}

async function serve(given: BrokerSettings, account: UnixAccount): Promise<void> {
  // Open the workspace as root: the user's account may be unable to traverse its parent folders.
  const top = await OpenFolder.open(given.workspace).catch(() => undefined);
  held.push(top);
  const canChown = top !== undefined && account.folder !== '';
  // This fails under NFS root squashing, and `checkHome` then tries with the account's own rights.
  const isNew =
    canChown && (await ensureHomeFolder(top, given.workspace, account).catch(() => false));
  // In a workspace that all share, the place would lie among the users' files.
  if (top !== undefined && !given.isShared) await succeeds(ensureTrashFolder(top, account));
  switchToAccount(account);
  if (isNew) await copyEtcSkelToHome(given.workspace, account);
  const settings = { ...given, folder: given.workspace, reached: top?.here ?? given.workspace };
  const socket = new Socket({ fd: 3 });
  socket.on('error', () => {}).on('close', () => process.exit(0));
  receiveFramedMessages<AccountProcessCall & { id: number }>(socket, ({ id, ...call }) => {
    perform(call, settings, account).then(
      (value) => sendFramedMessage(socket, { id, value } satisfies AccountProcessReply),
      (error: Error) => {
        const status = error instanceof HttpError ? error.status : 500;
        sendFramedMessage(socket, {
          id,
          refusal: { status, message: error.message },
        } satisfies AccountProcessReply);
      },
    );
  });
}

/** Keeps handles referenced, because Node closes them on garbage collection. */
const held: unknown[] = [];
process.once(
  'message',
  ({ settings, account }: { settings: BrokerSettings; account: UnixAccount }) => {
    serve(settings, account).catch(() => process.exit(1));
  },
);
