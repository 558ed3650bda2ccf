import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { chooseKernelFolder } from '../../../live/gateway/control/kernels/working-directory.ts';
import { createInitialFolders } from '../../../live/gateway/users/folders.ts';
import { Client, create, startKit, stopKit } from '../../live/gateway/control/control-plane-kit.ts';

const workspace = mkdtempSync(join(tmpdir(), 'nbf-'));
mkdirSync(join(workspace, 'a', 'b'), { recursive: true });
writeFileSync(join(workspace, 'file'), '');

const ADMIN = { id: 'admin', admin: true };
const ANN = { id: 'ann', admin: false };

function folderOf(wished: string, path: string, user = ADMIN, more = {}) {
  const here = { folder: workspace, reached: workspace, isShared: false, isContained: false };
  const settings = { ...here, hidden: [], ...more };
  return chooseKernelFolder({ user, path, env: { KERNEL_WORKING_DIR: wished } }, settings);
}

async function folder(wished: string, path: string, user = ADMIN): Promise<string> {
  const { cwd, notice } = await folderOf(wished, path, user);
  assert.is(notice, undefined, `${wished} ${path}`);
  return cwd;
}

test("the notebook's folder is where its kernel starts", async () => {
  assert.is(await folder('', ''), workspace);
  assert.is(await folder('', 'n.ipynb'), workspace);
  assert.is(await folder('', 'a/b/n.ipynb'), join(workspace, 'a', 'b'));
  assert.is(await folder(join(workspace, 'a'), 'n.ipynb'), join(workspace, 'a'));
  assert.is(await folder('a/b', ''), join(workspace, 'a', 'b'));
  // Outside of the workspace, but on this machine.
  assert.is(await folder(tmpdir(), ''), tmpdir());
});

test('a path never leads out of the workspace', async () => {
  assert.is(await folder('', '../../etc/n.ipynb'), workspace);
  assert.is(await folder('', `/../${basename(workspace)}x/n.ipynb`), workspace);
});

test('the same workspace elsewhere is found by its name', async () => {
  const elsewhere = join('/home/nobody', basename(workspace));
  assert.is(await folder(join(elsewhere, 'a', 'b'), ''), join(workspace, 'a', 'b'));
  assert.is(await folder(elsewhere, ''), workspace);
});

test('a missing working directory falls back to the workspace, with a hint', async () => {
  for (const wished of ['/home/nobody/work', join(workspace, 'file'), join(workspace, 'no')]) {
    const { cwd, notice } = await folderOf(wished, '');
    assert.is(cwd, workspace);
    assert.match(notice!, new RegExp(`${wished} is not on .*${workspace}.*--workspace`));
  }
  assert.match((await folderOf('', 'c/n.ipynb')).notice!, /\/c is not on/);
});

test("an ordinary user's kernels start in folders of that user", async () => {
  const own = join(workspace, 'ann');
  assert.is(await folder('', '', ANN), own);
  assert.is(await folder('', 'n.ipynb', ANN), own);
  assert.is(await folder('', 'shared/n.ipynb', ANN), join(workspace, 'shared'));
  mkdirSync(join(own, 'x'));
  assert.is(await folder('', 'ann/x/n.ipynb', ANN), join(own, 'x'));
  // Her own computer has her folder under another path.
  assert.is(await folder('/home/ann/x', '', ANN), join(own, 'x'));
  assert.match((await folderOf('/Users/ann/x', '', ANN)).guess!, join(own, 'x'));
  assert.is((await folderOf(join(own, 'x'), '', ANN)).guess, undefined);
  assert.match((await folderOf('/Users/smith/x', 'n.ipynb', ANN)).guess!, join(own, 'x'));
  mkdirSync(join(own, 'x/data'));
  assert.is(await folder('/Users/smith/x/data', 'n.ipynb', ANN), join(own, 'x/data'));
  assert.match((await folderOf('/Users/ann/y', '', ANN)).notice!, 'nbos cp FILE server:ann');
  assert.equal((await folderOf('', '', ANN)).folders, ['ann', 'shared']);
  assert.is((await folderOf('', '', ADMIN)).folders, undefined);
  for (const wished of ['a', join(workspace, 'a'), join(own, '..', 'a'), join(workspace, 'annx')]) {
    const { cwd, notice } = await folderOf(wished, '', ANN);
    assert.is(cwd, own, wished);
    assert.match(notice!, `This kernel works in ${own}`);
  }
  const together = { isShared: true };
  assert.is((await folderOf('a', '', ANN, together)).cwd, join(workspace, 'a'));
});

test('users of a system that had one folder for all get theirs, and it is said once', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbf-'));
  const settings = { folder, reached: folder, isShared: false, isContained: true, hidden: [] };
  const users = [ADMIN, ANN, { id: 'bob', admin: false }];
  assert.is(await createInitialFolders({ ...settings, isShared: true }, users), '');
  assert.equal(readdirSync(folder), []);
  const told = await createInitialFolders(settings, users);
  assert.match(told, `folders of their own in ${folder} now: ann, bob. What else lies there`);
  assert.equal(readdirSync(folder).sort(), ['ann', 'bob', 'shared']);
  assert.is(await createInitialFolders(settings, users), '');
  rmSync(folder, { recursive: true });
  assert.is(await createInitialFolders(settings, users), '', 'a workspace on other machines');
});

test('kernels in containers start in the workspace', async () => {
  const { cwd, notice } = await folderOf(tmpdir(), '', ADMIN, { isContained: true });
  assert.is(cwd, workspace);
  assert.match(notice!, /is not on/);
});

test('the note about a missing working directory appears once, under the first visible cell', async () => {
  const kit = startKit();
  try {
    const kernel = await create(kit, { KERNEL_WORKING_DIR: '/home/nobody/work' });
    const client = new Client('s').attach(kit.controlPlane, kernel);
    const hidden = client.run('print 1', {}, { store_history: false });
    await client.reply(hidden);
    const first = client.run('print 1');
    const second = client.run('print 1');
    await client.reply(second);
    const told = [hidden, first, second].map((id) => {
      const texts = client.of(id, 'stream').map(({ text }) => String(text));
      return texts.filter((text) => text.includes('/home/nobody/work')).length;
    });
    assert.equal(told, [0, 1, 0]);
  } finally {
    stopKit(kit);
  }
});

test.after(() => rmSync(workspace, { recursive: true, force: true }));
test.run();
