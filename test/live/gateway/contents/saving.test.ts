import { execFileSync, spawnSync } from 'node:child_process';
import { link, open, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OpenFolder } from '../../../../util/files/open-folder.ts';
import { changeInPlace } from '../../../../util/files/write-in-place.ts';
import { testWithPart } from '../../../support/skip.ts';
import { type Served, served } from '../server/http-server.ts';

let http: Served;
test.before.each(async () => {
  http = await served();
});
test.after.each(() => http.stop());

const at = (name: string): string => join(http.folder, name);
const textAt = (name: string): Promise<string> => readFile(at(name), 'utf8');
const ask = (method: string, path: string, json?: unknown) =>
  http.ask(`/api/contents/${path}`, { method, json });
const save = (path: string, content: string, more = {}) =>
  ask('PUT', path, { type: 'file', format: 'text', content, ...more });

test('a save, an upload and a restored checkpoint keep the file, with its hard links', async () => {
  await writeFile(at('a'), 'the first text', { mode: 0o640 });
  await link(at('a'), at('b'));
  await ask('POST', 'a/checkpoints');
  await save('a', 'short');
  assert.is(await textAt('b'), 'short');
  await save('a', 'up', { chunk: 1 });
  await save('a', 'loaded', { chunk: -1 });
  assert.is(await textAt('b'), 'uploaded');
  await ask('POST', 'a/checkpoints/checkpoint');
  assert.is(await textAt('b'), 'the first text');
  assert.is((await stat(at('a'))).mode & 0o777, 0o640);
  assert.equal((await readdir(http.folder)).sort(), ['.ipynb_checkpoints', 'a', 'b']);
});

/** As `chmod 600; setfacl -m u:52003:rw`. The mode then reads 660, and the group has no rights. */
const SET_ACL = `
import os, struct, sys
entries = [(1, 6, -1), (2, 6, 52003), (4, 0, -1), (16, 6, -1), (32, 0, -1)]
acl = struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *each) for each in entries)
os.setxattr(sys.argv[1], 'system.posix_acl_access', acl)`;
const GET_ACL = "import os, sys; print(os.getxattr(sys.argv[1], 'system.posix_acl_access').hex())";
const hasXattr = spawnSync('python3', ['-c', 'import os; os.setxattr']).status === 0;
const missingAcls = hasXattr ? '' : 'ACLs need Linux and python3';

testWithPart(
  test,
  missingAcls,
  'a saved file keeps its ACL, and its checkpoint has it',
  async () => {
    const python = (code: string, name: string) =>
      execFileSync('python3', ['-c', code, at(name)], { encoding: 'utf8' });
    await writeFile(at('a'), 'one');
    python(SET_ACL, 'a');
    const acl = python(GET_ACL, 'a');
    await save('a', 'two');
    await ask('POST', 'a/checkpoints');
    assert.is(python(GET_ACL, 'a'), acl);
    assert.is(python(GET_ACL, '.ipynb_checkpoints/a-checkpoint'), acl);
    assert.is(await textAt('.ipynb_checkpoints/a-checkpoint'), 'two');
  },
);

/** As `setfacl -d -m g::rwx`. */
const SET_DEFAULT_ACL = `
import os, struct, sys
acl = struct.pack('<I' + 'HHi' * 3, 2, 1, 7, -1, 4, 7, -1, 32, 0, -1)
os.setxattr(sys.argv[1], 'system.posix_acl_default', acl)`;

testWithPart(test, missingAcls, 'a default ACL makes new files writable by the group', async () => {
  execFileSync('python3', ['-c', SET_DEFAULT_ACL, http.folder]);
  await save('saved', 'text');
  await save('uploaded', 'te', { chunk: 1 });
  await save('uploaded', 'xt', { chunk: -1 });
  for (const name of ['saved', 'uploaded']) assert.is((await stat(at(name))).mode & 0o777, 0o660);
});

test('a save that fails halfway puts the old content back', async () => {
  await writeFile(at('a'), 'old');
  async function* untilFull() {
    yield Buffer.from('longer than the old content');
    throw new Error('ENOSPC');
  }
  const folder = await OpenFolder.open(http.folder);
  const failure = await changeInPlace({ folder, name: 'a' }, { keepsLinks: true }, async () =>
    untilFull(),
  ).catch(String);
  await folder.close();
  assert.is(failure, 'Error: ENOSPC');
  assert.equal([await textAt('a'), await readdir(http.folder)], ['old', ['a']]);
});

for (const chunk of [1, 2])
  test(`an upload that fills the disk with chunk ${chunk} frees the space, and stays broken`, async () => {
    if (chunk > 1) await save('a', 'fits', { chunk: 1 });
    const handle = await open(http.folder);
    await handle.close();
    const files = Object.getPrototypeOf(handle);
    const write = files.writeFile;
    files.writeFile = async function (bytes: Uint8Array) {
      await write.call(this, bytes);
      throw Object.assign(new Error('full'), { code: 'ENOSPC' });
    };
    const full = await save('a', 'too much', { chunk }).finally(() => {
      files.writeFile = write;
    });
    assert.is(full.status, 507);
    assert.is((await save('a', 'end', { chunk: -1 })).status, 400);
    assert.equal(await Promise.all((await readdir(http.folder)).map(textAt)), ['']);
  });

test('after a crash in a save, the notebook opens from its backup until it is saved', async () => {
  const content = { nbformat: 4, metadata: { title: 'whole' }, cells: [] };
  await writeFile(at('.~n.ipynb'), JSON.stringify(content));
  await writeFile(at('n.ipynb'), '{"nbformat": 4, "met');
  assert.equal((await (await ask('GET', 'n.ipynb?merge=0')).json()).content, content);
  assert.is((await ask('PUT', 'n.ipynb', { type: 'notebook', content })).status, 200);
  assert.equal(JSON.parse(await textAt('n.ipynb')), content);
  assert.equal(await readdir(http.folder), ['n.ipynb']);
});

test('a file whose name leaves no room for the prefix of a backup is saved', async () => {
  const name = 'n'.repeat(255);
  await writeFile(at(name), 'old');
  assert.is((await save(name, 'new')).status, 200);
  assert.equal([await textAt(name), await readdir(http.folder)], ['new', [name]]);
});

test('concurrent saves and reads of a file never mix versions', async () => {
  const versions = ['a', 'b', 'c', 'd', 'e', 'f'].map((each, n) => each.repeat(400_000 >> n));
  await writeFile(at('a'), versions[0]!);
  const saveAndRead = async (version: string): Promise<string> => {
    await save('a', version);
    return (await (await ask('GET', 'a')).json()).content;
  };
  for (const read of await Promise.all(versions.map(saveAndRead)))
    assert.ok(versions.includes(read));
  assert.equal(await readdir(http.folder), ['a']);
});

test.run();
