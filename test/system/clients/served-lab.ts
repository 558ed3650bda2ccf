import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page, Route, WebSocket } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import { missingNginx } from '../sites/nginx.ts';
import { choose, kernelIsIdle, logIn, typeInTerminal } from './lab-page.ts';
import { DEBIAN_PYTHON, missingDebianJupyter } from './python.ts';
import { notebookOf, ServedSite, WAIT_MS } from './served-site.ts';

/** Each test goes on from the one before. NBOS_PICTURES names a folder for screenshots. */
const CHECKS: [name: string, body: () => Promise<void>, onlyIn?: string][] = [];
const check = (...added: (typeof CHECKS)[number]) => CHECKS.push(added);
const SVG = '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="40"><circle r="30"/>';
const MARK = "localStorage.setItem('ran', 'yes')";

let site: ServedSite;
let ann: Page;
const put = (path: string, text: string) => writeFileSync(join(site.work, path), text);
const appears = (path: string) =>
  site.system.until(path, async () => existsSync(join(site.work, path)));
const statusOf = (page: Page, path: string) =>
  page.evaluate(`fetch('${site.url}/${path}').then((r) => r.status)`);
const fileItem = (name: string) =>
  ann.locator('.jp-DirListing-item').getByText(name, { exact: true });

check('a link leads through the login to a notebook with images and widgets', async () => {
  put('ann/dot.svg', `${SVG}</svg>`);
  put('ann/wait.py', 'import time\nprint("epoch <b>1</b>")\ntime.sleep(3600)');
  const cells = [{ cell_type: 'markdown', source: '![dot](dot.svg)', metadata: {} }];
  const code = 'import ipywidgets, os; print(os.getcwd()); ipywidgets.IntSlider(42)';
  put('ann/my ü.ipynb', notebookOf([...cells, code], 'conda-env-ml'));
  ann = await site.signIn('ann', 'lab/tree/ann/my%20%C3%BC.ipynb');
  await ann.getByText('This server has no kernel "conda-env-ml"').waitFor();
  assert.equal((await site.system.status()).kernels, []);
  await ann
    .getByRole('dialog')
    .getByRole('combobox')
    .selectOption({ label: 'Python 3 (ipykernel)' });
  await ann
    .getByRole('dialog')
    .getByRole('button', { name: /^Select/ })
    .click();
  await kernelIsIdle(ann, WAIT_MS);
  await choose(ann, 'Run', 'Run All Cells');
  await ann.locator('.widget-readout').getByText('42').waitFor();
  await ann.getByText(join(site.work, 'ann')).waitFor();
  await ann.waitForFunction('document.querySelector("img[alt=dot]").naturalWidth === 40');
  await ann.locator('.nbos-Indicator').getByText('on demand').waitFor();
});

check(
  'a figure of %matplotlib widget is drawn',
  async () => {
    const code =
      '%matplotlib widget\nfrom matplotlib import pyplot\npyplot.figure(facecolor="red");';
    await ann.locator('.jp-CodeCell .cm-content').fill(code);
    await choose(ann, 'Run', 'Run All Cells');
    await ann.waitForFunction(`[...document.querySelectorAll('.jupyter-matplotlib canvas')]
    .some((canvas) => canvas.getContext('2d').getImageData(5, 5, 1, 1).data.join() === '255,0,0,255')`);
  },
  'jupyter',
);

check('the debugger stops at a breakpoint, and shows variables', async () => {
  await ann
    .locator('.jp-CodeCell .cm-content')
    .fill('answer_so_far = 41\nprint("result", answer_so_far + 1)');
  await ann.getByTitle('Enable Debugger').first().click();
  const line = (await ann.locator('.jp-CodeCell .cm-line').last().boundingBox())!;
  const gutter = ann.locator('.jp-CodeCell .cm-gutter.cm-breakpoint-gutter');
  await gutter.click({ position: { x: 5, y: 1.8 * line.height } });
  await ann.locator('.jp-DebuggerBreakpoint').waitFor();
  await choose(ann, 'Run', 'Run All Cells');
  await ann.locator('.jp-DebuggerVariables').getByText('answer_so_far').first().waitFor();
  await ann
    .getByTitle(/^Continue/)
    .first()
    .click();
  await ann.getByText('result 42').waitFor();
  await ann.getByTitle('Disable Debugger').first().click();
  // Otherwise each later load would offer to restore this cell, unless autosave came first.
  const saved = ann.waitForResponse(
    (each) => each.request().method() === 'PUT' && /contents\/.*\.ipynb/.test(each.url()),
  );
  await ann.getByTitle(/^Save and create checkpoint/).click();
  assert.is((await saved).status(), 200);
});

check('a large file is uploaded in chunks, and downloaded', async () => {
  const buffer = Buffer.alloc(2_500_000, 'nbos');
  const choosing = ann.waitForEvent('filechooser');
  await ann.getByTitle('Upload Files').first().click();
  await (await choosing).setFiles({
    name: 'data.bin',
    mimeType: 'application/octet-stream',
    buffer,
  });
  await appears('ann/data.bin');
  await fileItem('data.bin').click({ button: 'right' });
  const download = ann.waitForEvent('download');
  await choose(ann, 'Download');
  assert.ok(
    buffer.equals(Buffer.concat(await (await (await download).createReadStream()).toArray())),
  );
});

check('a page that is loaded after a restart of the gateway follows the running cell', async () => {
  const code = [
    'import os, time',
    'for step in "ab":',
    '    print("awaiting", step)',
    '    while not os.path.exists("." + step): time.sleep(0.1)',
  ];
  put('ann/long.ipynb', notebookOf([code.join('\n')], 'python3'));
  const url = `${site.url}/lab/workspaces/long/tree/ann/long.ipynb`;
  await ann.goto(url);
  await kernelIsIdle(ann, WAIT_MS);
  await choose(ann, 'Run', 'Run All Cells');
  await ann.getByText('awaiting a').waitFor();
  await site.restartGateway();
  await ann.goto(url);
  put('ann/.a', '');
  await ann.getByText('awaiting b').waitFor();
  put('ann/.b', '');
  await kernelIsIdle(ann, WAIT_MS);
  await ann.goto(`${site.url}/lab`);
  await kernelIsIdle(ann, WAIT_MS);
});

check(
  'an open page keeps its kernel while the gateway behind nginx restarts',
  async () => {
    put('bob/open.ipynb', notebookOf(['print("still", "here")']));
    const bob = await site.signIn('bob', 'lab/workspaces/open/tree/bob/open.ipynb');
    await kernelIsIdle(bob, WAIT_MS);
    // Stops JupyterLab's delayed attempts to reconnect, whose timers pass an argument.
    await bob.evaluate(`{
      const later = setTimeout;
      window.setTimeout = (act, ms, ...more) => later(act, more.length && ms ? 1e9 : ms, ...more);
    }`);
    const banner = bob.getByText('The server is not responding');
    await site.restartGateway(() => banner.waitFor());
    await banner.waitFor({ state: 'detached' });
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText('still here').waitFor();
    assert.is(await bob.getByRole('dialog').count(), 0);
    await bob.close();
  },
  'jupyter',
);

check('a terminal holds no GPU, and outlives a reload and the gateway', async () => {
  const saved = ann.waitForResponse((each) =>
    /"terminal:1"\]/.test(each.request().postData() ?? ''),
  );
  const use = async (): Promise<void> => {
    await choose(ann, 'File', 'New', 'Terminal');
    await typeInTerminal(ann, 'KEPT=kept; touch first$CUDA_VISIBLE_DEVICES');
    await appears('ann/first');
  };
  await Promise.all([use(), saved]);
  await site.restartGateway();
  await ann.goto(`${site.url}/lab`);
  await ann.getByRole('tab', { name: /Terminal 1|@/ }).click();
  await typeInTerminal(ann, 'touch $KEPT');
  await appears('ann/kept');
});

check('a script runs as a job, shows its log, and is cancelled', async () => {
  // The terminal's file shifts the rows when the listing shows it.
  await fileItem('kept').waitFor();
  await fileItem('wait.py').click({ button: 'right' });
  await choose(ann, 'Run as a job…');
  await ann.getByRole('dialog').getByText('Run wait.py as a job').waitFor();
  const submitted = ann.waitForRequest(
    (each) => each.method() === 'POST' && each.url().endsWith('/nbos/jobs'),
  );
  await ann.getByRole('dialog').getByRole('button', { name: 'Run' }).click();
  const panel = ann.locator('#nbos-jobs');
  await panel.getByText('epoch <b>1</b>').waitFor();
  const listed = await ann.evaluate(`fetch('${site.url}/api/kernels').then((r) => r.text())`);
  const jobs = await site.system.json<{ kernel: string }[]>('/nbos/jobs');
  assert.ok(jobs.length > 0 && jobs.every(({ kernel }) => !String(listed).includes(kernel)));
  assert.is((await submitted).postDataJSON().gpus, undefined, 'a number asks for whole GPUs');
  await panel.getByRole('button', { name: 'Cancel' }).click();
  await panel.getByText(/^cancelled/).waitFor();
});

check('the trash is shown, restores a file, and is emptied', async () => {
  mkdirSync(join(site.work, 'ann/old/inner'), { recursive: true });
  for (const name of ['old', 'data.bin'])
    await ann.evaluate(`fetch('${site.url}/api/contents/ann/${name}', { method: 'DELETE' })`);
  await fileItem('data.bin').waitFor({ state: 'detached' });
  await fileItem('wait.py').click({ button: 'right' });
  await choose(ann, 'Show the trash…');
  await ann.getByText(/old, deleted/).waitFor();
  await ann.keyboard.press('Enter');
  await fileItem('wait.py').click({ button: 'right' });
  await choose(ann, 'Show the trash…');
  await ann.locator('.nbos-Row', { hasText: 'ann/data.bin' }).getByText('Restore').click();
  await appears('ann/data.bin');
  await ann.getByText('Restored as ann/data.bin').waitFor();
  const emptied = ann.waitForResponse(`${site.url}/nbos/trash`);
  await ann.getByRole('button', { name: 'Empty the trash' }).click();
  await ann.getByRole('button', { name: 'Delete permanently' }).click();
  assert.is((await emptied).status(), 204);
  assert.equal(await ann.evaluate(`fetch('${site.url}/nbos/trash').then((r) => r.json())`), []);
});

check("the home page has the user's own work, and the dashboard behind a switch", async () => {
  const saved = ann.waitForResponse((each) => /Dark/.test(each.request().postData() ?? ''));
  await choose(ann, 'Settings', 'Theme', 'JupyterLab Dark');
  await saved;
  await ann.goto(`${site.url}/`);
  await ann.getByRole('link', { name: 'ann/my ü.ipynb' }).waitFor();
  for (const text of ['python ./wait.py', '2 of 2 free', 'GPU time in the last 7 days'])
    await ann.getByText(text).waitFor();
  await ann.getByRole('button', { name: 'Show the dashboard' }).click();
  await ann.getByRole('slider').first().waitFor();
  await ann.getByRole('button', { name: 'Show my work' }).click();
  await ann.getByRole('slider').first().waitFor({ state: 'detached' });
});

check('an idle tab and a home page poll nothing of ours, and still show a change', async () => {
  put('bob/idle.ipynb', notebookOf(['before']));
  const bob = await site.signIn('bob', 'lab/workspaces/idle/tree/bob/idle.ipynb');
  await kernelIsIdle(bob, WAIT_MS);
  const home = await bob.context().newPage();
  await home.goto(site.url);
  await home.getByRole('link', { name: 'idle.ipynb' }).waitFor();
  // JupyterLab itself asks for the terminals every ten seconds.
  const nextPoll = () => bob.waitForResponse(/api\/terminals/);
  await nextPoll();
  const asked: string[] = [];
  bob.context().on('request', (request) => asked.push(request.url()));
  await nextPoll();
  assert.equal(
    asked.filter((url) => /\/nbos\/|idle\.ipynb|api\/me$/.test(url)),
    [],
  );
  put('bob/idle.ipynb', notebookOf(['before', 'from_an_agent']));
  await bob.getByText('from_an_agent').waitFor();
  await bob.context().close();
});

check('settings, layout and terminals belong to one user, and so does trust', async () => {
  await ann.getByRole('link', { name: 'Open JupyterLab' }).click();
  await ann.locator('body[data-jp-theme-light=false]').waitFor({ state: 'attached' });
  const data = {
    'text/html': `<b>result</b><img src=x onerror="${MARK}"><script>${MARK}</script>`,
  };
  const outputs = [{ output_type: 'display_data', data, metadata: {} }];
  const cell = {
    cell_type: 'code',
    source: '',
    execution_count: 1,
    metadata: { trusted: true },
    outputs,
  };
  put('shared/gift.ipynb', notebookOf([cell]));
  put('shared/gift.svg', `${SVG}<script>${MARK}</script></svg>`);
  put('shared/gift.js', MARK);
  await ann.evaluate(
    `fetch('${site.url}/api/contents/shared/gift.ipynb/trust', { method: 'POST' })`,
  );
  await ann.goto(`${site.url}/lab/tree/shared/gift.ipynb`);
  await ann.waitForFunction('localStorage.ran');
  await ann.close();

  const bob = await site.signIn('bob', 'lab');
  await bob.locator('.jp-Launcher').getByText('bob', { exact: true }).waitFor();
  assert.is(await bob.locator('body').getAttribute('data-jp-theme-light'), 'true');
  assert.is(await statusOf(bob, 'api/terminals/1'), 404);
  await bob.goto(`${site.url}/lab/tree/shared/gift.ipynb`);
  await bob.getByText('result', { exact: true }).waitFor();
  await bob.goto(`${site.url}/files/shared/gift.svg`);
  assert.is(await bob.evaluate('origin'), 'null');
  await bob.goto(`${site.url}/lab/api/workspaces`);
  const outside = encodeURIComponent(`${'../'.repeat(20)}${site.work}/shared/gift.js`);
  for (const path of ['files/shared/gift.js', `lab/extensions/${outside}`])
    await bob.addScriptTag({ url: `${site.url}/${path}` }).catch(() => undefined);
  assert.is(await bob.evaluate('localStorage.ran'), undefined);
  await bob.goto(`${site.url}/lab?token=${site.tokens['ann']}`);
  await bob.getByText('This link signs you in as ann').waitFor();
});

check('a duplicate has its variables, and a reopened notebook offers them', async () => {
  const code = 'runs = globals().get("runs", 0) + 1; print("run", runs, "of", __session__)';
  put('bob/one.ipynb', notebookOf([code]));
  const bob = await site.signIn('bob', 'lab/workspaces/fork/tree/bob/one.ipynb');
  const runIn = async (name: string, count: number) => {
    const panel = bob.getByRole('tabpanel', { name });
    await panel.locator('.nbos-Indicator').getByText('on demand').waitFor();
    await kernelIsIdle(bob, WAIT_MS);
    await choose(bob, 'Run', 'Run All Cells');
    await panel.getByText(`run ${count} of ${join(site.work, 'bob', name)}`).waitFor();
  };
  await runIn('one.ipynb', 1);
  await bob.locator('.nbos-Indicator').click();
  await choose(bob, 'Duplicate with variables');
  await runIn('one-Copy1.ipynb', 2);
  const copies = async () =>
    (await site.system.status()).kernels.filter(({ path }) => path.endsWith('one-Copy1.ipynb'));
  assert.is((await copies()).length, 1);
  await choose(bob, 'Kernel', 'Shut Down Kernel');
  await site.system.until('the kernel is shut down', async () => (await copies()).length === 0);
  await bob.goto(`${site.url}/lab/workspaces/again/tree/bob/one-Copy1.ipynb`);
  await runIn('one-Copy1.ipynb', 1);
  await bob.getByText('%undo shutdown-1').waitFor();
  await bob.locator('.nbos-Indicator').click();
  await choose(bob, 'Restore variables from before the shutdown');
  await bob.locator('.jp-Dialog').getByText('Variables restored').waitFor();
  await bob.locator('.jp-Dialog .jp-mod-accept').click();
  await runIn('one-Copy1.ipynb', 3);
  await bob.close();
});

check('cells that are run before their kernel wait for it, or say that it failed', async () => {
  const bob = await site.signIn('bob', 'lab/workspaces/early');
  const runEarly = async (name: string) => {
    put(`bob/${name}`, notebookOf(['early = 6', 'print("early", early * 7)']));
    const held: Route[] = [];
    await bob.route(/api\/sessions/, (route) =>
      route.request().method() === 'POST' ? void held.push(route) : route.continue(),
    );
    await bob.getByTitle('Refresh the file browser').first().click();
    await bob.locator('.jp-DirListing-item').getByText(name).dblclick();
    await site.system.until('the kernel is asked for', async () => held.length > 0);
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByRole('tabpanel', { name }).getByText('[*]:').nth(1).waitFor();
    return held[0]!;
  };
  await (await runEarly('early.ipynb')).continue();
  await bob.getByText('early 42').waitFor();
  const stopped = await runEarly('stopped.ipynb');
  await choose(bob, 'Kernel', 'Interrupt Kernel');
  await bob.getByText('[*]:').first().waitFor({ state: 'detached' });
  await stopped.continue();
  await kernelIsIdle(bob, WAIT_MS);
  assert.is(await bob.getByRole('tabpanel', { name: 'stopped' }).getByText('early 42').count(), 0);
  await (await runEarly('refused.ipynb')).fulfill({ status: 403, json: { message: 'no' } });
  await bob.getByText('No cell of refused.ipynb was run').waitFor();
  assert.is(await bob.getByText('[*]:').count(), 0);
  put('bob/unknown.ipynb', notebookOf(['1'], 'conda-env-ml'));
  await bob.goto(`${site.url}/lab/workspaces/unknown/tree/bob/unknown.ipynb`);
  await bob.getByRole('dialog').getByRole('combobox').selectOption({ label: 'No Kernel' });
  await bob
    .getByRole('dialog')
    .getByRole('button', { name: /^Select/ })
    .click();
  await choose(bob, 'Run', 'Run All Cells');
  await bob.getByText('No cell of unknown.ipynb was run').waitFor();
  await bob.close();
});

check('a kernel follows its folder and its file, also while no tab is open', async () => {
  const code = `import os; runs = globals().get("runs", 0) + 1
if runs == 1: os.chdir("../data")
print(runs, "in", os.getcwd())`;
  const at = (path: string) => join(site.work, 'bob', path);
  mkdirSync(at('first/data'), { recursive: true });
  mkdirSync(at('first/code'));
  put('bob/first/code/n.ipynb', notebookOf([code]));
  const bob = await site.signIn('bob', '');
  const runIn = async (path: string, shown: string) => {
    await bob.goto(`${site.url}/lab/workspaces/${path.replace(/\W/g, '')}/tree/bob/${path}`);
    await kernelIsIdle(bob, WAIT_MS);
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText(shown).waitFor();
    await kernelIsIdle(bob, WAIT_MS);
    await sleep();
  };
  const kernel = async () =>
    (await site.system.status()).kernels.find(({ path }) => path.endsWith('/n.ipynb'))!;
  const sleep = async () =>
    site.system.json(`/nbos/kernels/${(await kernel()).id}/sleep`, { method: 'POST', body: '{}' });
  await runIn('first/code/n.ipynb', `1 in ${at('first/data')}`);
  await bob.goto(`${site.url}/`);
  const patch = JSON.stringify({ method: 'PATCH', body: '{"path":"bob/second"}' });
  await bob.evaluate(`fetch('${site.url}/api/contents/bob/first', ${patch}).then(String)`);
  assert.is((await kernel()).path, 'bob/second/code/n.ipynb');
  mkdirSync(at('first/data'), { recursive: true });
  await runIn('second/code/n.ipynb', `2 in ${at('second/data')}`);
  await bob.goto(`${site.url}/`);
  renameSync(at('second'), at('third'));
  await runIn('third/code/n.ipynb', `3 in ${at('third/data')}`);
  renameSync(at('third'), at('fourth'));
  await choose(bob, 'Run', 'Run All Cells');
  await bob.getByText('could not start in its directory').waitFor();
  await bob.close();
});

check("a new notebook in the place of a moved one does not get that one's kernel", async () => {
  const code = 'runs = globals().get("runs", 0) + 1; print("run", runs)';
  const at = (path: string) => join(site.work, 'bob', path);
  const bob = await site.signIn('bob', '');
  const open = async (name: string) => {
    await bob.goto(`${site.url}/lab/workspaces/${crypto.randomUUID()}/tree/bob/${name}`);
    await kernelIsIdle(bob, WAIT_MS);
  };
  const run = async (shown: string) => {
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText(shown).waitFor();
    await kernelIsIdle(bob, WAIT_MS);
    await bob.goto(`${site.url}/`);
  };
  const kernels = async () =>
    (await site.system.status()).kernels.filter(({ path }) => path === 'bob/old.ipynb');
  put('bob/old.ipynb', notebookOf([code]));
  await open('old.ipynb');
  await run('run 1');
  // As `git checkout` does.
  put('bob/part', notebookOf([code]));
  renameSync(at('part'), at('old.ipynb'));
  await open('old.ipynb');
  await run('or an earlier notebook of its name');
  renameSync(at('old.ipynb'), at('moved.ipynb'));
  put('bob/old.ipynb', notebookOf(['']));
  await open('old.ipynb');
  assert.is((await kernels()).length, 2);
  await open('moved.ipynb');
  await run('run 3');
  renameSync(at('moved.ipynb'), at('again.ipynb'));
  put('bob/moved.ipynb', notebookOf([code]));
  await open('moved.ipynb');
  await run('run 1');
  await open('again.ipynb');
  await run('run 4');
  await bob.close();
});

check('the last folder is restored, also if the file browser refreshes meanwhile', async () => {
  const page = await site.signIn('bob', 'lab/workspaces/course');
  const isIn = (path: string) =>
    page.locator('.jp-Launcher').getByText(path, { exact: true }).waitFor();
  mkdirSync(join(site.work, 'bob/course'), { recursive: true });
  await isIn('bob');
  const saved = page.waitForResponse((each) =>
    /:cwd":\{"path":"bob\/course"/.test(each.request().postData() ?? ''),
  );
  await page.locator('.jp-DirListing-item').getByText('course').dblclick();
  await saved;
  // Each listing is answered in its turn, after a refresh such as JupyterLab's timer causes.
  const refresh = `new Promise((done) => {
    document.querySelector('[data-command="filebrowser:refresh"]')?.click();
    requestAnimationFrame(() => requestAnimationFrame(done));
  })`;
  let turn: Promise<unknown> = Promise.resolve();
  await page.route(/api\/contents/, (route) => {
    turn = turn
      .then(() => page.evaluate(refresh))
      .then(() => route.continue())
      .catch(String);
  });
  await page.goto(`${site.url}/lab/workspaces/course`);
  await Promise.any([isIn('bob/course'), page.getByRole('dialog').waitFor()]);
  assert.equal(await page.getByRole('dialog').allInnerTexts(), []);
  await page.close();
});

check('a page of another origin gets neither requests nor WebSockets', async () => {
  const page = await site.signIn('ann', '');
  const socket = `new Promise((end) => {
    const ws = new WebSocket('${site.url.replace('http', 'ws')}/terminals/websocket/1');
    ws.onopen = ws.onerror = ({ type }) => end(type);
  })`;
  await page.goto(`${site.url}/lab/api/workspaces`);
  assert.is(await page.evaluate(socket), 'open');
  await page.goto(await site.neighbourUrl());
  assert.is(await page.evaluate(socket), 'error');
  const post = "{ method: 'POST', mode: 'no-cors', credentials: 'include' }";
  await page.evaluate(`fetch('${site.url}/api/terminals', ${post}).catch(String)`);
  assert.is((await page.goto(`${site.url}/api/terminals/2`))!.status(), 404);
});

check("a notebook's script does not get its reader's rights as administrator", async () => {
  const dashboard = await site.signIn('boss', '');
  await dashboard.getByText('boss (sees all notebooks)').waitFor();
  assert.is(await dashboard.evaluate("fetch('nbos/tokens').then((r) => r.status)"), 200);
  const lab = await dashboard.context().newPage();
  await lab.goto(`${site.url}/lab`);
  assert.is(await statusOf(lab, 'nbos/tokens'), 403);
  assert.is(await statusOf(lab, 't/page-guess/nbos/tokens'), 403);
  assert.is(await statusOf(lab, 'api/contents/ann'), 404);
  const cached = `fetch('${site.url}/', { cache: 'force-cache' }).then((r) => r.text())`;
  assert.not.match(await lab.evaluate<string>(cached), 't/page-');
  const framed = `new Promise((end) => {
    const frame = Object.assign(document.createElement('iframe'), { src: '${site.url}/' });
    document.body.appendChild(frame).onload = () => end(frame.contentDocument?.baseURI);
  })`;
  assert.is(await lab.evaluate(framed), undefined);
  const opening = lab.context().waitForEvent('page');
  await lab.evaluate(`void (window.popup = open('${site.url}/'))`);
  await (await opening).getByText('boss (sees all notebooks)').waitFor();
  const read = await lab.evaluate<string>('popup.document.baseURI').catch(String);
  assert.not.match(read, 't/page-');
});

check('a terminal with a GPU is listed among the jobs, and can be ended there', async () => {
  const bob = await site.signIn('bob', 'lab/workspaces/shell');
  await bob.getByText('Terminal with a GPU').click();
  await bob.locator('.jp-Terminal').waitFor();
  await bob.goto(`${site.url}/`);
  const row = bob.getByRole('article').filter({ hasText: /^Terminal/ });
  await bob.getByText('1 of 2 free').waitFor();
  await row.getByRole('button', { name: 'Cancel' }).click();
  await row.waitFor({ state: 'detached' });
  await bob.getByText('2 of 2 free').waitFor();
  await bob.close();
});

check("a running cell's saved output stays when the server is restarted", async () => {
  put(
    'bob/log.ipynb',
    notebookOf(['import time; print("loss", 1 + 2); time.sleep(3600)', '6 * 7']),
  );
  const url = `${site.url}/lab/workspaces/log/tree/bob/log.ipynb`;
  const bob = await site.signIn('bob', url.slice(site.url.length + 1));
  const isSaved = (text: string) => async () =>
    readFileSync(join(site.work, 'bob/log.ipynb'), 'utf8').includes(text);
  await kernelIsIdle(bob, WAIT_MS);
  await bob.locator('.cm-content').first().press('Shift+Enter');
  await bob.getByText('loss 3').waitFor();
  await choose(bob, 'File', 'Save Notebook');
  await site.system.until('the output is saved', isSaved('loss 3'));
  await bob.goto('about:blank');
  await site.reboot();
  await bob.goto(url);
  await kernelIsIdle(bob, WAIT_MS);
  // The error is under the lost cell or the next, depending on what the agent has reported first.
  await bob.locator('.cm-content').last().press('Control+Enter');
  await bob.getByText('42', { exact: true }).waitFor();
  await bob.getByText('host was restarted').waitFor();
  await choose(bob, 'File', 'Save Notebook');
  await site.system.until('the error is saved', isSaved('host was restarted'));
  assert.ok(await isSaved('loss 3')());
  await bob.close();
});

check(
  'an awake kernel comes back in its renamed folder after a restart of the server',
  async () => {
    mkdirSync(join(site.work, 'bob/draft'));
    put('bob/draft/n.ipynb', notebookOf(['import os; print("now in", os.getcwd())']));
    const bob = await site.signIn('bob', 'lab/workspaces/draft/tree/bob/draft/n.ipynb');
    await kernelIsIdle(bob, WAIT_MS);
    await bob.goto(`${site.url}/`);
    const patch = JSON.stringify({ method: 'PATCH', body: '{"path":"bob/final"}' });
    await bob.evaluate(`fetch('${site.url}/api/contents/bob/draft', ${patch}).then(String)`);
    mkdirSync(join(site.work, 'bob/draft'));
    await site.reboot();
    await bob.goto(`${site.url}/lab/workspaces/final/tree/bob/final/n.ipynb`);
    await kernelIsIdle(bob, WAIT_MS);
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText(`now in ${join(site.work, 'bob/final')}`).waitFor();
    // The gateway learns of a rename in a shell only when the notebook is opened.
    await bob.goto(`${site.url}/`);
    renameSync(join(site.work, 'bob/final'), join(site.work, 'bob/paper'));
    mkdirSync(join(site.work, 'bob/final'));
    await site.reboot();
    await bob.goto(`${site.url}/lab/workspaces/paper/tree/bob/paper/n.ipynb`);
    await kernelIsIdle(bob, WAIT_MS);
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText(`now in ${join(site.work, 'bob/paper')}`).waitFor();
    await bob.getByText('has the kernel back').waitFor();
    await bob.close();
  },
);

check('a page says that its user is signed out, and when it can save again', async () => {
  put('bob/out.ipynb', notebookOf(['']));
  const bob = await site.signIn('bob', '');
  await bob.addInitScript(`window.sockets = []; WebSocket = class extends WebSocket {
    constructor(...given) { super(...given); sockets.push(this); }
  }`);
  await bob.goto(`${site.url}/lab/workspaces/out/tree/bob/out.ipynb`);
  await kernelIsIdle(bob, WAIT_MS);
  await bob.context().clearCookies();
  const givenUp = bob.waitForEvent('console', (line) => line.text().startsWith('Kernel: dead'));
  // The gateway does this when a token expires.
  await bob.evaluate('sockets.forEach((each) => each.close())');
  await givenUp;
  await bob.getByText('You are signed out').waitFor();
  await bob.getByText('Kernel died unexpectedly').waitFor({ state: 'detached' });
  await choose(bob, 'File', 'Save Notebook');
  await bob.getByRole('dialog').getByText('Sign in again in a new tab').waitFor();
  await bob.keyboard.press('Escape');
  const opening = bob.context().waitForEvent('page');
  await bob.getByRole('link', { name: 'sign in again' }).click();
  const tab = await opening;
  await tab.getByLabel('sign-in link').fill(site.tokens['bob']!);
  await tab.getByRole('button', { name: 'Sign in' }).click();
  await bob.getByText('You are signed in again').waitFor();
  await tab.close();
});

check(
  'a notebook deep in a project starts in the .venv above it',
  async () => {
    const venv = join(site.work, 'bob/code/thesis/.venv');
    execFileSync(DEBIAN_PYTHON, ['-m', 'venv', '--system-site-packages', '--without-pip', venv]);
    mkdirSync(join(venv, '../runs'));
    put('bob/code/thesis/runs/a.ipynb', notebookOf(['import sys; sys.prefix'], 'venv-code.thesis'));
    put('bob/code/thesis/runs/b.py', 'import sys; print(sys.prefix)');
    const bob = await site.signIn('bob', 'lab/workspaces/new/tree/bob/code/thesis/runs/a.ipynb');
    await kernelIsIdle(bob, WAIT_MS);
    await choose(bob, 'Run', 'Run All Cells');
    await bob.getByText(venv).waitFor();
    await bob.locator('.jp-DirListing-item').getByText('b.py').click({ button: 'right' });
    await choose(bob, 'Run as a job…');
    for (const name of ['Next', 'Run'])
      await bob.getByRole('dialog').getByRole('button', { name }).click();
    await bob.locator('#nbos-jobs').getByText(venv).waitFor();
    await choose(bob, 'File', 'Save Notebook');
    await choose(bob, 'File', 'Sign Out…');
    await bob.getByRole('button', { name: 'Sign out' }).waitFor();
  },
  'jupyter',
);

check('signing out disconnects the terminals and kernels of that browser alone', async () => {
  const bob = await site.signIn('bob', 'lab/workspaces/leaving');
  const sockets: WebSocket[] = [];
  bob.on('websocket', (socket) => /terminals|channels/.test(socket.url()) && sockets.push(socket));
  put('bob/leaving.ipynb', notebookOf(['pass']));
  await bob.goto(`${site.url}/lab/workspaces/leaving/tree/bob/leaving.ipynb`);
  await kernelIsIdle(bob, WAIT_MS);
  await choose(bob, 'File', 'New', 'Terminal');
  await typeInTerminal(bob, `touch ${site.work}/bob/before`);
  await appears('bob/before');
  const { kernels } = await site.system.status();
  const { id } = kernels.find(({ path }) => path.endsWith('leaving.ipynb'))!;
  const program = await NotebookClient.open(site.system.url, site.tokens['bob']!, id);
  const boss = await site.signIn('boss', '');
  await boss
    .getByRole('row', { name: /leaving\.ipynb/ })
    .getByRole('button')
    .click();
  await boss.waitForURL(/notebook=/);
  const home = await bob.context().newPage();
  // An administrator's link leads the notebook's owner past the home page.
  await home.goto(boss.url());
  await home.getByRole('region', { name: /leaving\.ipynb/ }).waitFor();
  await home.getByRole('button', { name: 'Show my work' }).click();
  await home.getByText('My notebooks').waitFor();
  await boss.context().close();
  await home.getByRole('button', { name: 'Sign out' }).click();
  await bob.bringToFront();
  await bob.getByText('You are signed out').waitFor();
  await site.system.until('no socket is open', async () =>
    sockets.every((each) => each.isClosed()),
  );
  await typeInTerminal(bob, `touch ${site.work}/bob/after`);
  await program.run('pass');
  program.close();
  await logIn(home, site.url, site.tokens['bob']!);
  await bob.bringToFront();
  await site.system.until('the terminal works again', async () => {
    await typeInTerminal(bob, `touch ${site.work}/bob/again`);
    return existsSync(join(site.work, 'bob/again'));
  });
  assert.not.ok(existsSync(join(site.work, 'bob/after')));
  await bob.context().close();
});

/** The checks, with the JupyterLab of this part of `.ci/install`. The latest is behind nginx. */
export function servedLabSuite(part: string) {
  const test = suite(`the JupyterLab of ${part} at the gateway`);
  const folder = join(PROJECT_ROOT, '.cache', part);
  const hasNginx = part === 'jupyter';
  const missing = existsSync(folder)
    ? missingChromium || (hasNginx ? missingNginx || missingDebianJupyter : '')
    : `run .ci/install ${part}`;
  test.before(async () => {
    if (missing === '') site = await ServedSite.start(folder, hasNginx);
  });
  test.after(() => site?.stop());
  for (const [name, body, onlyIn = part] of CHECKS)
    if (onlyIn === part) testWithPart(test, missing, name, () => site.withPicture(name, body));
  return test;
}
