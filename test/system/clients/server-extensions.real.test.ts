// own-network
// time-limit: 1800 s
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { EXTENSION_CHECKS } from './extension-checks.ts';
import { EXTENSIONS, ExtensionSite, missingExtensions } from './extension-site.ts';

/** Public Jupyter Server extensions in a browser, on a site with Unix accounts. */
const test = suite('server extensions');
let site: ExtensionSite;

test.before(async () => {
  if (missingExtensions) return;
  site = new ExtensionSite();
  await site.open(['--python', join(EXTENSIONS, 'bin/python')]);
});
test.after(() => site?.stop());

for (const { extension, tested, run } of EXTENSION_CHECKS)
  testWithPart(test, missingExtensions, `${extension} ${tested}`, () =>
    site.check(() => run(site)),
  );

testWithPart(
  test,
  missingExtensions,
  'a server that fails leaves JupyterLab working, and says why',
  () =>
    site.check(async () => {
      site.put('bob', '.jupyter/jupyter_server_config.py', 'raise SystemExit("a broken setting")');
      await site.stopExtensionServer('bob');
      const page = await site.signIn('bob', 'lab/workspaces/broken');
      await page
        .getByText(/their server is not running.*a broken setting/)
        .first()
        .waitFor();
      await page.locator('.jp-Launcher').waitFor();
      assert.is((await site.ask('bob', 'GET', '/git/settings')).status, 503);
    }),
);

test.run();
