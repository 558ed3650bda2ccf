import { chmod, chown, lstat, mkdir, readdir } from 'node:fs/promises';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { become } from '../../../grants/as-account.ts';
import type { Account } from '../../../grants/grant.ts';
import { OpenFolder } from '../../../open-folder.ts';
import { succeeds } from '../../../succeeds.ts';
import { Refusal } from '../../http/responses.ts';
import { locateIn } from '../../kernels/notebook.ts';
import type { CreateKernel } from '../../kernels/service.ts';
import { SHARED_FOLDER, type WorkspaceSettings } from '../../user-folders.ts';
import { inFolder } from '../held-files.ts';
import { Workspace } from '../workspace.ts';
import { type BrokerSettings, type Call, type Outcome, receive, send } from './channel.ts';

/** The program that works in the workspace as one account, until its socket closes. */

/** Where root is squashed this fails, and the account itself may be allowed to. */
async function makeHome(folder: OpenFolder, { folder: name, uid, gid }: Account): Promise<void> {
  await mkdir(folder.at(name), 0o700);
  await inFolder({ folder, name }, async (made) => {
    // Whoever may write in the workspace could have put another folder there since.
    if ((await made.stat()).uid !== 0 || (await readdir(made.here)).length > 0) return;
    await chmod(made.here, 0o700);
    await chown(made.here, uid, gid);
  });
}

async function perform(call: Call, settings: WorkspaceSettings, account: Account) {
  const { reached, folder, hidden, isShared } = settings;
  const isFolder = async (name: string): Promise<boolean> =>
    (await lstat(join(reached, name)).catch(() => undefined))?.isDirectory() === true;
  const isHere = await succeeds(lstat(reached));
  if (!call.seesAll && isHere && !(await isFolder(account.folder)))
    await mkdir(join(reached, account.folder), 0o700).catch(({ code }) => {
      const home = join(folder, account.folder);
      throw new Refusal(
        403,
        `${home} is no directory and cannot be made for ${account.name}: ${code}`,
      );
    });
  const shared = (await isFolder(SHARED_FOLDER)) ? [SHARED_FOLDER] : [];
  const folders = call.seesAll ? undefined : [account.folder, ...shared];
  if (call.name === 'locate') return locateIn(settings, folders)(call.args[0] as CreateKernel);
  const isOfOthers = (top: string): boolean => !isShared && top !== account.folder;
  const workspace = new Workspace(reached, { folders, hidden, isOfOthers });
  return Reflect.apply(workspace[call.name as keyof Workspace], workspace, call.args);
}

async function serve(given: BrokerSettings, account: Account): Promise<void> {
  // Folders above the workspace may be closed to the account, as they are to a container.
  const top = await OpenFolder.open(given.workspace).catch(() => undefined);
  held.push(top);
  const canChown = top !== undefined && account.folder !== '';
  if (canChown) await succeeds(makeHome(top, account));
  become(account);
  const settings = { ...given, folder: given.workspace, reached: top?.here ?? given.workspace };
  const socket = new Socket({ fd: 3 });
  socket.on('error', () => {}).on('close', () => process.exit(0));
  receive<Call & { id: number }>(socket, ({ id, ...call }) => {
    perform(call, settings, account).then(
      (value) => send(socket, { id, value } satisfies Outcome),
      (error: Error) => {
        const status = error instanceof Refusal ? error.status : 500;
        send(socket, { id, refusal: { status, message: error.message } } satisfies Outcome);
      },
    );
  });
}

/** Node closes a handle that nothing refers to. */
const held: unknown[] = [];
process.once('message', ({ settings, account }: { settings: BrokerSettings; account: Account }) => {
  serve(settings, account).catch(() => process.exit(1));
});
