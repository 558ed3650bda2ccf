import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { UserFileAccess } from '../../../../live/gateway/contents/user-files.ts';
import { withUserKernelSpecs } from '../../../../live/gateway/control/kernels/environment-kernelspecs.ts';
import { put, scratchFolder } from '../../../traces/scratch.ts';

const folder = scratchFolder();
const files = new UserFileAccess(
  { folder, reached: folder, isShared: false, isContained: false, hidden: [] },
  () => true,
);
const own = (id: string, near?: string) =>
  files.ownSpecs({ user: { id, admin: id === 'boss' }, near });
const names = async (id: string, near?: string) => (await own(id, near)).map(({ name }) => name);

test('a .venv in or above a notebook is offered to its owner alone', async () => {
  for (const project of ['ann', 'ann/thesis', 'ann/a/b', 'shared'])
    put(join(folder, project, '.venv/pyvenv.cfg'), '');
  assert.equal(await names('ann', 'shared'), ['venv', 'venv-thesis']);
  await names('ann', 'ann/a/b/notebooks/');
  assert.equal(await names('ann'), ['venv', 'venv-thesis', 'venv-a.b']);
  put(join(folder, 'bob/notes'), '');
  symlinkSync('../ann/thesis', join(folder, 'bob/link'));
  for (const user of ['bob', 'boss']) assert.equal(await names(user, 'bob/../ann/thesis'), []);
});

test("an installed kernelspec replaces none of the site's, and says what is wrong with it", async () => {
  const install = (name: string, more = {}) =>
    put(
      join(folder, 'eve/.local/share/jupyter/kernels', name, 'kernel.json'),
      JSON.stringify({ argv: ['/mine', '{connection_file}'], display_name: name, ...more }),
    );
  install('Python3');
  install('nbos', { metadata: { nbos_relay: true } });
  install('greedy', { env: { NVIDIA_VISIBLE_DEVICES: 'all' } });
  const site = { python3: { name: 'python3', spec: {}, folder: '' } };
  const { specs } = withUserKernelSpecs({ default: 'python3', specs: site }, await own('eve'));
  assert.equal(Object.keys(specs), ['python3', 'python3-own', 'greedy']);
  assert.is(specs['python3'], site.python3);
  assert.match(specs['greedy']!.problem!, /greedy\/kernel.json: .*only the operator/);
});

test.run();
