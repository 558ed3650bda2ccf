// own-network
// time-limit: 900 s
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { webApp } from '../e2e/web-app.ts';
import { missingNginx } from '../sites/nginx.ts';
import { choose, kernelIsIdle, logIn } from './lab-page.ts';
import { notebookOf, ServedSite, WAIT_MS } from './served-site.ts';

const JUPYTER = join(PROJECT_ROOT, '.cache/jupyter');
const MISSING =
  missingChromium || missingNginx || (existsSync(JUPYTER) ? '' : 'run .ci/install jupyter');

const socketTo = (url: string): string => `new Promise((end) => {
  const socket = new WebSocket('${url}');
  socket.onopen = () => end('open');
  socket.onerror = () => end('refused');
})`;

function suiteOf(hasNginx: boolean) {
  const test = suite(hasNginx ? 'behind nginx, with a host name for apps' : 'on a second port');
  let site: ServedSite;
  let ann: Page;
  let port: number;
  const check = (name: string, body: () => Promise<void>) =>
    testWithPart(test, MISSING, name, () => site.withPicture(name, body));
  const frameOf = (part: string) => ann.frames().find((frame) => frame.url().includes(part))!;
  test.before(async () => {
    if (MISSING === '') site = await ServedSite.start(JUPYTER, hasNginx);
  });
  test.after(() => site?.stop());

  check(
    'the frames of an app and a file appear, and a chart names its missing extension',
    async () => {
      port = await findFreePort();
      const shown = `from IPython.display import IFrame
display(IFrame("http://localhost:${port}/", 600, 60), IFrame("map.html", 600, 40))
for kind in "plotly.v1", "unknown": display({f"application/vnd.{kind}+json": {}}, raw=True)`;
      writeFileSync(
        join(site.work, 'ann/map.html'),
        '<script>document.write("drawn in " + origin)</script>',
      );
      writeFileSync(
        join(site.work, 'ann/a.ipynb'),
        notebookOf([`${webApp(port, 'board')}\n${shown}`]),
      );
      ann = await site.signIn('ann', 'lab/tree/ann/a.ipynb');
      await kernelIsIdle(ann, WAIT_MS);
      await choose(ann, 'Run', 'Run All Cells');
      await ann.frameLocator('iframe[src*=proxy]').getByText('board at /').waitFor();
      await ann.frameLocator('iframe[src*=map]').getByText('drawn in null').waitFor();
      for (const name of ['of the package plotly', 'for application/vnd.unknown+json'])
        await ann.getByText(`lacks the extension ${name}`).waitFor();
      assert.is(await frameOf('/proxy/').evaluate(socketTo('socket')), 'open');
    },
  );

  check('neither an app frame nor a file frame can act as the signed-in user', async () => {
    const events = socketTo(`${site.url}/api/events/subscribe`);
    assert.is(await ann.evaluate(events), 'open');
    for (const frame of [frameOf('/proxy/'), frameOf('/files/')]) {
      assert.not.match(await frame.innerText('body'), 'nbos-');
      assert.match(
        await frame.evaluate<string>('parent.document.title').catch(String),
        'SecurityError',
      );
      assert.is(await frame.evaluate(events), 'refused');
      const post = "{ method: 'POST', mode: 'no-cors', credentials: 'include' }";
      await frame.evaluate(`fetch('${site.url}/api/terminals', ${post}).then(String, String)`);
    }
    assert.equal(await site.system.json('/nbos/jobs'), []);
  });

  check("the kernels' nbconvert exports a notebook, sanitized on request", async () => {
    const cell = { cell_type: 'markdown', source: '<script>mark()</script>', metadata: {} };
    writeFileSync(join(site.work, 'ann/b.ipynb'), notebookOf([cell]));
    const exported = (path: string) =>
      ann.evaluate<string>(`fetch('${site.url}/nbconvert/html/${path}').then((r) => r.text())`);
    assert.match(await exported('ann/b.ipynb'), '<script>mark()');
    assert.match(await exported('ann/b.ipynb?sanitize_html=true'), '&lt;script&gt;mark()');
    const as = (format: string) =>
      ann.evaluate<string>(
        `fetch('${site.url}/nbconvert/${format}/ann/b.ipynb').then((r) => r.text())`,
      );
    assert.is((await as('markdown')).trim(), cell.source);
    assert.match(await as('slides'), 'Reveal.initialize');
  });

  // With a self-signed certificate, the browser itself refuses service workers.
  if (!hasNginx)
    check('an app installs no service worker', async () => {
      const install =
        "navigator.serviceWorker.register('w.js?content-type=text/javascript').then(String, String)";
      assert.match(await frameOf('/proxy/').evaluate<string>(install), '403');
    });

  check("another user gets nothing, and cannot plant a login beside the visitor's", async () => {
    const bob = await site.signIn('bob', `proxy/${port}/`);
    await bob.getByText('None of your notebooks').waitFor();
    assert.is((await bob.goto(frameOf('/proxy/').url()))!.status(), 404);
    const { name, value } = (await bob.context().cookies()).find((each) =>
      /^nbos-\d/.test(each.name),
    )!;
    const { pathname, hostname } = new URL(`${site.url}/api/me`);
    await frameOf('/proxy/').evaluate(
      `document.cookie = '${name}=${value}; Path=${pathname}; Domain=${hostname}'`,
    );
    assert.is(await ann.evaluate(`fetch('${pathname}').then((answer) => answer.status)`), 403);
  });

  check("the browser's next user does not get the app", async () => {
    const app = frameOf('/proxy/').url();
    await ann.goto(`${site.url}/logout`);
    await ann.getByRole('button', { name: 'Sign out' }).click();
    await ann.getByLabel('sign-in link').waitFor();
    await logIn(ann, app, site.tokens['bob']!);
    await ann.getByText('None of your notebooks').waitFor();
  });

  return test;
}

for (const test of [suiteOf(false), suiteOf(true)]) test.run();
