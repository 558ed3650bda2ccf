import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { workspaceMountOf } from '../../../../live/agent/container/workspace-mount.ts';
import { WorkspaceFileOperations } from '../../../../live/gateway/contents/workspace.ts';
import { errorOf } from '../../protocol/wire/eventually.ts';

const top = realpathSync(mkdtempSync(join(tmpdir(), 'nbos-homes-')));
const root = join(top, 'home');
for (const each of ['home/physics/eve', 'home/physics/max', 'home/shared', 'disk2/f1', 'disk2/max'])
  mkdirSync(join(top, each), { recursive: true });
symlinkSync(join(top, 'disk2/f1'), join(root, 'finn'));
test.after(() => rmSync(top, { recursive: true }));

for (const home of ['physics/eve', 'finn'])
  test(`the home ${home} appears at the top, and its neighbours do not`, async () => {
    const [name, real] = [basename(home), realpathSync(join(root, home))];
    const isOfOthers = (each: string): boolean => each !== name;
    const files = new WorkspaceFileOperations(root, {
      folders: [name, 'shared'],
      home,
      hidden: [],
      isOfOthers,
    });
    const namesIn = async (path: string) => (await files.list(path, 10)).map((each) => each.path);
    assert.equal(await namesIn(''), [name, 'shared']);
    await files.write(`${name}/thesis.txt`, Buffer.from('mine'));
    assert.is(readFileSync(join(real, 'thesis.txt'), 'utf8'), 'mine');

    writeFileSync(join(real, '../max/private.txt'), 'his');
    symlinkSync('thesis.txt', join(real, 'near'));
    symlinkSync(join(root, home, 'thesis.txt'), join(real, 'far'));
    symlinkSync(join(root, 'shared'), join(real, 'lab'));
    symlinkSync('../max/private.txt', join(real, 'out'));
    assert.equal(
      await namesIn(name),
      ['far', 'lab', 'near', 'thesis.txt'].map((each) => `${name}/${each}`),
    );
    assert.is(String(await files.read(`${name}/far`, 10)), 'mine');
    for (const path of [`${name}/out`, 'physics/max/private.txt', 'max/private.txt'])
      assert.match((await errorOf(files.read(path, 10))).message, /No such file/);
    assert.match((await errorOf(files.remove(name, 10))).message, /Permission denied/);
  });

test('a container gets no home that users could redirect', async () => {
  for (const each of [root, join(root, 'physics')]) chmodSync(each, 0o777);
  const host = { workspace: root, workspaceMount: '', system: 's' };
  for (const home of ['physics/eve', 'finn'])
    assert.match(
      (await errorOf(workspaceMountOf(host, [join(root, home)], 30_000, true))).message,
      /users could replace/,
    );
});

test.run();
