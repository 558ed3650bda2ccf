import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import * as assert from 'uvu/assert';
import { isExtensionKernelId } from '../../../live/protocol/api/extension-kernel-id.ts';
import { type ExtensionSite, runCommand } from './extension-site.ts';
import { choose, kernelIsIdle } from './lab-page.ts';
import { notebookOf, WAIT_MS } from './served-site.ts';

/ One row of the manual's table of extensions, with the test that proves it. */;
export interface ExtensionCheck {
  extension: string;
  tested: string;
  run(site: ExtensionSite): Promise<void>;
}

const fileItem = (page: Page, name: string) =>
  page.locator('.jp-DirListing-item').getByText(name, { exact: true });

async function gitRound(site: ExtensionSite): Promise<void> {
  site.shell(
    'ann',
    'git config --global user.name Ann; git config --global user.email a@example.org',
  );
  site.put('ann', 'seed/n.ipynb', notebookOf(['rate = 1']));
  site.shell(
    'ann',
    'cd seed; git init -qb main; git add .; git commit -qm first; git clone -q --bare . ../o.git',
  );
  const page = await site.signIn('ann', 'lab');
  await fileItem(page, 'seed').waitFor();
  await choose(page, 'Git', 'Clone a Repository');
  await page
    .getByRole('dialog')
    .locator('input')
    .first()
    .fill(join(site.homeOf('ann'), 'o.git'));
  // Without this, the extension deletes the clone's history.
  await page.getByRole('dialog').locator('#download').check();
  // Its notification can stay at "Cloning…" after the answer has come.
  const cloned = page.waitForResponse(/\/clone/);
  await page.getByRole('dialog').getByRole('button', { name: 'Clone' }).click();
  assert.equal((await (await cloned).json()).code, 0);
  await fileItem(page, 'o').dblclick();
  await fileItem(page, 'n.ipynb').waitFor();
  site.put('ann', 'o/n.ipynb', notebookOf(['rate = 2']));
  await page.locator('.jp-SideBar li[data-id="jp-git-sessions"]').click();
  const changed = page.locator('#jp-git-sessions').getByText('n.ipynb');
  await changed.hover();
  await page.getByTitle('Diff this file').click();
  await page.locator('.jp-git-diff-root').getByText('rate = 2').waitFor();
  await changed.hover();
  await page.getByTitle('Stage this change').click();
  await page.getByPlaceholder(/^Commit message/).fill('a higher rate');
  await page
    .locator('#jp-git-sessions')
    .getByRole('button', { name: 'Commit', exact: true })
    .click();
  await changed.waitFor({ state: 'detached' });
  await choose(page, 'Git', 'Push to Remote');
  const pushed = async () =>
    site.shell('ann', 'git -C o.git log --format=%s') === 'a higher rate\nfirst\n';
  await site.system.until('the commit is pushed', pushed);
}

function gradedCell(id: string, source: string, nbgrader: object): object {
  const flags = { grade: false, solution: false, locked: false, task: false, schema_version: 3 };
  const metadata = { nbgrader: { ...flags, grade_id: id, ...nbgrader } };
  return { cell_type: 'code', execution_count: null, outputs: [], source, metadata };
}

/ Its second test passes only in a kernel of the scheduler, without the teacher's secret. */;
const ASSIGNMENT = notebookOf([
  gradedCell(
    'answer',
    'def double(x):\n    ### BEGIN SOLUTION\n    return 2 * x\n    ### END SOLUTION',
    { solution: true },
  ),
  gradedCell('doubles', 'assert double(4) == 8', { grade: true, locked: true, points: 2 }),
  gradedCell(
    'place',
    `# nbos: gpus=1
import os, own_package
assert os.environ['CUDA_VISIBLE_DEVICES'] and 'HF_TOKEN' not in os.environ
assert os.environ['NBGRADER_EXECUTION']`,
    { grade: true, locked: true, points: 1 },
  ),
]);

async function handIn(site: ExtensionSite, user: string, answer: string, validation: string) {
  const page = await site.signIn(user, 'lab');
  await choose(page, 'Nbgrader', 'Assignment List');
  await page.getByRole('button', { name: 'Fetch', exact: true }).click();
  await page.locator('#fetched_assignments_list').getByText('week1').click();
  const fetched = site.read(user, 'week1/task.ipynb');
  site.put(user, 'week1/task.ipynb', fetched.replace('raise NotImplementedError()', answer));
  await page.getByRole('button', { name: 'Validate' }).click();
  await page.getByRole('dialog').getByText(validation).first().waitFor();
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: 'Submit' }).click();
  await page.locator('#submitted_assignments_list').getByText('week1').waitFor();
  await page.close();
}

async function nbgraderRound(site: ExtensionSite): Promise<void> {
  const exchange = site.make('exchange', 0, 0, 0o777);
  const config = `c.Exchange.root = '${exchange}'\nc.CourseDirectory.course_id = 'ml'\n`;
  for (const user of ['ann', 'bob', 'eve']) {
    const root = user === 'ann' ? `c.CourseDirectory.root = '${site.homeOf(user)}/ml'\n` : '';
    site.put(user, '.jupyter/nbgrader_config.py', config + root);
    const kernel = await site.kernel(user);
    await kernel.run(
      'import site; open(site.getsitepackages()[0] + "/own_package.py", "w").close()',
    );
    await site.ask(user, 'DELETE', `/api/kernels/${kernel.id}?final`);
  }
  site.put('ann', 'ml/source/week1/task.ipynb', ASSIGNMENT);
  await site.ask('ann', 'PUT', '/nbos/secrets/HF_TOKEN', { value: 'hf_0123456789' });
  await site.stopExtensionServer('ann');
  const page = await site.signIn('ann', 'lab');
  await choose(page, 'Nbgrader', 'Formgrader');
  const frame = page.frameLocator('iframe[src*="formgrader"]');
  const act = async (button: string): Promise<void> => {
    await frame.locator(button).first().click();
    await frame
      .locator('.modal.in')
      .getByText(/^Success/)
      .first()
      .waitFor();
    await frame.locator('.modal.in').getByRole('button', { name: 'Close' }).last().click();
    await frame.locator('.modal').waitFor({ state: 'hidden' });
  };
  await act('td.assign a');
  await act('td.release a');
  await handIn(site, 'bob', 'return x + x', 'passes all the tests');
  await handIn(site, 'eve', 'return x', 'AssertionError');
  await act('td.collect a');
  await frame.locator('td.num-submissions a').getByText('2').click();
  for (const student of ['bob', 'eve']) await act(`tr:has-text("${student}") td.autograde a`);
  await frame.locator('tr:has-text("bob") td.score').getByText('3 / 3').waitFor();
  await frame.locator('tr:has-text("eve") td.score').getByText('1 / 3').waitFor();
  assert.not.match(site.read('ann', 'ml/autograded/bob/week1/task.ipynb'), 'NotebookOS');
  await site.system.until('the grading kernels are gone', async () =>
    (await site.system.status()).kernels.every(({ id, job }) => job || !isExtensionKernelId(id)),
  );
}

/ A web server that jupyter-server-proxy launches, on a private socket or on a port. */;
export const LAUNCHED_PROGRAMS = `
import sys
serve = '''import http.server, os, socketserver, sys
class Hello(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.send_header('Content-Type', 'text/html'); self.end_headers()
        self.wfile.write(b'<p>hello from %d</p>' % os.getuid())
    def log_message(*_): pass
socketserver.UnixStreamServer(sys.argv[1], Hello).serve_forever()'''
c.ServerProxy.servers = {
    'hello': {'command': [sys.executable, '-c', serve, '{unix_socket}'], 'unix_socket': True,
              'timeout': 60, 'new_browser_tab': False},
    'exposed': {'command': [sys.executable, '-m', 'http.server', '-b', '127.0.0.1', '{port}'],
                'timeout': 60},
}`;

async function launchProgram(site: ExtensionSite): Promise<void> {
  site.put('bob', '.jupyter/jupyter_server_config.py', LAUNCHED_PROGRAMS);
  await site.stopExtensionServer('bob');
  const page = await site.signIn('bob', 'lab/workspaces/programs');
  await page.locator('.jp-LauncherCard').getByText('hello').click();
  await page.frameLocator('.jp-ServerProxy iframe').getByText('hello from 61002').waitFor();
  const origins = page.frames().map((frame) => new URL(frame.url()).origin);
  assert.is(new Set(origins).size, 2, 'the program has an origin of its own');
  await page.goto(`${site.system.url}/hub/user-redirect/exposed/`);
  await page.getByText('exposed was not started, because every user').waitFor();
}

async function openNotebook(site: ExtensionSite, name: string, cells: string[]): Promise<Page> {
  site.put('ann', `${name}.ipynb`, notebookOf(cells));
  const page = await site.signIn('ann', `lab/workspaces/${name}/tree/ann/${name}.ipynb`);
  await kernelIsIdle(page, WAIT_MS);
  return page;
}

async function complete(site: ExtensionSite): Promise<void> {
  const page = await openNotebook(site, 'typed', ['def never_run_function(): pass', '']);
  await page.locator('#jp-main-statusbar').getByText('Fully initialized').waitFor();
  await page.locator('.jp-CodeCell .cm-content').last().click();
  await page.keyboard.type('never_r');
  // The server sees the typed text only after a pause, and the kernel does not know the name.
  await site.system.until('the name is completed', async () => {
    await page.keyboard.press('Tab');
    return (await page.getByText(/never_run_function/).count()) > 1;
  });
}

async function format(site: ExtensionSite): Promise<void> {
  const page = await openNotebook(site, 'untidy', ['x=[ 1,2 ]']);
  await page.getByTitle('Format notebook').first().click();
  await page.locator('.jp-CodeCell').getByText('x = [1, 2]').waitFor();
}

async function speakGerman(site: ExtensionSite): Promise<void> {
  const page = await site.signIn('eve', 'lab');
  await choose(page, 'Settings', 'Language');
  await page.locator('.lm-Menu-itemLabel').getByText('Deutsch').click();
  await page.getByRole('dialog').getByRole('button', { name: 'Change and reload' }).click();
  await page.locator('.lm-MenuBar-itemLabel').getByText('Datei').waitFor();
}

async function useSimplePage(site: ExtensionSite): Promise<void> {
  site.put('ann', 'simple.ipynb', notebookOf(['print("result", 6 * 7)']));
  const tree = await site.signIn('ann', 'tree');
  const opening = tree.waitForEvent('popup');
  await fileItem(tree, 'simple.ipynb').dblclick();
  const page = await opening;
  await page.locator('.nbos-Indicator').getByText('on demand').waitFor();
  assert.match(page.url(), '/notebooks/ann/simple.ipynb');
  await page.locator('.jp-CodeCell .cm-content').click();
  await page.keyboard.press('Shift+Enter');
  await page.getByText('result 42').waitFor();
  site.put('ann', 'simple.ipynb', notebookOf(['print("result", 6 * 7)', 'from_an_agent']));
  await page.getByText('from_an_agent').waitFor();
  await tree.goto(`${site.system.url}/hub/user-redirect/notebooks/simple.ipynb`);
  assert.is(tree.url(), page.url());
}

async function openScript(site: ExtensionSite): Promise<void> {
  site.put('ann', 'script.py', '# %%\nbase = 6\n\n# %%\nprint("result", base * 7)\n');
  const page = await site.signIn('ann', 'lab/workspaces/script');
  await fileItem(page, 'script.py').click({ button: 'right' });
  await choose(page, 'Open With', 'Jupytext Notebook');
  await page
    .getByRole('dialog')
    .getByRole('button', { name: /^Select/ })
    .click();
  await kernelIsIdle(page, WAIT_MS);
  await page.locator('.jp-CodeCell .cm-content').first().fill('base = 7');
  await choose(page, 'Run', 'Run All Cells');
  await page.getByText('result 49').waitFor();
  await page.keyboard.press('Control+S');
  const saved = async () =>
    site.read('ann', 'script.py').endsWith('# %%\nbase = 7\n\n# %%\nprint("result", base * 7)\n');
  await site.system.until('the script is saved', saved);
  const headers = { authorization: `token ${site.tokenOf('ann')}` };
  const exported = await fetch(`${site.system.url}/nbconvert/markdown/ann/script.py`, { headers });
  const markdown = await exported.text();
  assert.match(markdown, /```\w*\nbase = 7\n```/, markdown);
  await runCommand(page, 'Pair with ipynb');
  await page.getByText('saving updates only this file').waitFor();
  assert.not.ok(existsSync(join(site.homeOf('ann'), 'script.ipynb')));
}

async function showDashboard(site: ExtensionSite): Promise<void> {
  const code = 'import ipywidgets\nprint("result", 6 * 7)\nipywidgets.IntSlider(17)';
  site.put('ann', 'board.ipynb', notebookOf([code]));
  const page = await site.signIn('ann', 'tree');
  await page.goto(`${site.system.url}/hub/user-redirect/voila/render/board.ipynb`);
  await page.getByText('result 42').waitFor();
  await page.locator('.widget-readout').getByText('17').waitFor();
}

async function downloadArchive(site: ExtensionSite): Promise<void> {
  site.put('ann', 'packed/inside.txt', 'text');
  const page = await site.signIn('ann', 'lab/workspaces/archive');
  await fileItem(page, 'packed').click({ button: 'right' });
  const download = page.waitForEvent('download');
  await choose(page, 'Download as an Archive');
  assert.match(readFileSync(await (await download).path(), 'latin1'), /^PK.*packed\/inside\.txt/s);
}

async function refuseCluster(site: ExtensionSite): Promise<void> {
  assert.equal((await site.ask('ann', 'GET', '/dask/clusters')).body, []);
  const headers = { authorization: `token ${site.tokenOf('ann')}` };
  const made = await fetch(`${site.system.url}/dask/clusters`, {
    method: 'PUT',
    headers,
    body: '',
  });
  assert.is(made.status, 500);
  assert.match(await site.extensionServerLog('ann'), 'An extension may not listen here');
}

function isLeftOut(frontEnd: string, why: string): ExtensionCheck['run'] {
  return async (site) => {
    const page = await site.signIn('ann', 'lab');
    assert.not.match((await page.locator('#jupyter-config-data').textContent())!, frontEnd);
    assert.match(await site.doctor(), new RegExp(`${frontEnd} is skipped: ${why}`));
  };
}

export const GIT_CHECK: ExtensionCheck = {
  extension: 'jupyterlab-git',
  tested: "works: clone, a notebook's diff, commit and push, also in a container",
  run: gitRound,
};

export const EXTENSION_CHECKS: ExtensionCheck[] = [
  GIT_CHECK,
  {
    extension: 'jupyterlab-lsp',
    tested: 'works: completion from `python-lsp-server`',
    run: complete,
  },
  {
    extension: 'nbgrader',
    tested: 'works: release, fetch, validate, submit, collect and autograde',
    run: nbgraderRound,
  },
  {
    extension: 'jupyter-server-proxy',
    tested:
      'works: starts a program from the launcher. On a site that uses Unix accounts without containers, the program must listen on a Unix socket',
    run: launchProgram,
  },
  { extension: 'jupyterlab-code-formatter', tested: 'works, with Black and isort', run: format },
  {
    extension: 'jupyterlab-language-pack-de-DE',
    tested: 'works: the menus are German',
    run: speakGerman,
  },
  {
    extension: 'notebook',
    tested:
      "works: Jupyter Notebook 7 at `/tree`. It shows NotebookOS's GPU indicator, and merges outside edits into an open notebook",
    run: useSimplePage,
  },
  {
    extension: 'jupytext',
    tested:
      'opens, runs, saves and exports a `.py` file as a notebook. Paired notebooks are not kept in sync, and JupyterLab warns of that',
    run: openScript,
  },
  { extension: 'voila', tested: 'works: a dashboard with a widget', run: showDashboard },
  { extension: 'jupyter-archive', tested: 'works: a folder as a ZIP file', run: downloadArchive },
  {
    extension: 'dask-labextension',
    tested:
      'responds to requests, but cannot start a Dask cluster on a site that uses Unix accounts without containers',
    run: refuseCluster,
  },
  {
    extension: 'jupyter-collaboration',
    tested: 'not loaded: it would erase the edits that NotebookOS merges into a notebook',
    run: isLeftOut('@jupyter/docprovider-extension', 'real-time'),
  },
  {
    extension: 'jupyter-resource-usage',
    tested: "not loaded: it would not show the kernels' usage",
    run: isLeftOut('@jupyter-server/resource-usage', 'it would show'),
  },
];
