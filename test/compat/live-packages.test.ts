import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ensurePackageEnvironment } from '../../live/agent/kernel/environment/package-environment.ts';
import { userDirectoriesOf } from '../../live/agent/kernel/user-folders.ts';
import { testWithPart } from '../support/skip.ts';
import { missingKernel } from '../system/e2e/parts.ts';
import { scratchFolder } from '../traces/scratch.ts';

async function print(place: ReturnType<typeof userDirectoriesOf>, imports: string, value: string) {
  const { python } = (await ensurePackageEnvironment('python3', place, process.env))!;
  const code = `import ${imports}; print(${value})`;
  return execFileSync(python, ['-c', code], { encoding: 'utf8' }).trim();
}

testWithPart(
  test,
  missingKernel,
  'packages that the first release installed are found',
  async () => {
    const workspace = scratchFolder();
    mkdirSync(join(workspace, 'bob'));
    const earlier = { reached: [workspace], packages: join(workspace, '.nbos') };
    const site = await print(earlier, 'sysconfig', 'sysconfig.get_path("purelib")');
    writeFileSync(join(site, 'installed.py'), '');
    const finds = (user: Parameters<typeof userDirectoriesOf>[1]) =>
      print(
        userDirectoriesOf(workspace, user),
        'importlib.util as u',
        'bool(u.find_spec("installed"))',
      );
    assert.is(await finds({ userId: 'ann' }), 'True');
    assert.is(await finds({ userId: 'bob', folders: ['bob', 'shared'] }), 'False');
  },
);

test.run();
