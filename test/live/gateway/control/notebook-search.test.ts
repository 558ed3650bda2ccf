import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { createNotebookLocator } from '../../../../live/gateway/control/kernels/notebook-locator.ts';
import { inFolder } from '../../../cli/nbos.ts';

test("VS Code's kernel starts beside the user's only notebook of that name", () =>
  inFolder(async (top) => {
    for (const path of [
      'ann/ml/1/one',
      'ann/.trash/one',
      'bob/one',
      'ann/a/two',
      'ann/b/two',
      'bob/his',
    ]) {
      mkdirSync(dirname(join(top, path)), { recursive: true });
      writeFileSync(join(top, `${path}.ipynb`), '{}');
    }
    symlinkSync(join(top, 'bob'), join(top, 'ann/link'));
    const locate = createNotebookLocator({
      folder: top,
      reached: top,
      isShared: false,
      isContained: true,
      hidden: [],
    });
    const request = { spec: '', user: { id: 'ann', admin: false }, env: {}, name: '', id: '' };
    for (const [name, cwd, note] of [
      ['one', 'ann/ml/1', 'which has a one.ipynb'],
      ['two', 'ann', 'several folders'],
      ['his', 'ann', 'no his.ipynb was found'],
    ] as const) {
      const path = `${name}-jvsc-${crypto.randomUUID().repeat(2)}.ipynb`;
      const { folder, notebook } = await locate({ ...request, path, type: 'notebook' });
      assert.equal([folder.cwd, notebook], [join(top, cwd), undefined]);
      assert.match(folder.guess ?? '', note);
    }
  }));

test.run();
