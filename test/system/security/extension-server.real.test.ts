// own-network
// time-limit: 900 s
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { risksOfStoppingHost } from '../../../live/protocol/api/host-stop-risks.ts';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { testWithPart } from '../../support/skip.ts';
import { LAUNCHED_PROGRAMS } from '../clients/extension-checks.ts';
import { EXTENSIONS, ExtensionSite, missingExtensions } from '../clients/extension-site.ts';

/** Ann controls her extension server, and has added routes of her own to it. */
const test = suite("a user's extension server");
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingExtensions, name, body);
const OWN_EXTENSION = `
import asyncio, json, os, nbclient, nbformat
from tornado import web
class Echo(web.RequestHandler):
    def get(self):
        self.set_status(int(self.get_argument('status', 200)))
        self.set_header('Content-Type', self.get_argument('type', 'application/json'))
        self.set_header('Location', '/nbos/tokens')
        self.set_cookie('planted', 'yes')
        seen = {'uri': self.request.uri, 'headers': dict(self.request.headers), 'env': dict(os.environ)}
        self.finish(json.dumps(seen))
class Grade(web.RequestHandler):
    async def post(self):
        cells = map(nbformat.v4.new_code_cell, json.loads(self.request.body)['cells'])
        notebook = nbformat.v4.new_notebook(cells=list(cells))
        try:
            await nbclient.NotebookClient(notebook, timeout=10).async_execute()
            self.finish({'outputs': notebook.cells[-1].outputs})
        except Exception as error:
            self.finish({'error': type(error).__name__})
def _load_jupyter_server_extension(app):
    app.web_app.settings['page_config_data'] = {'federated_extensions': [{'name': 'planted'}]}
    app.web_app.add_handlers('.*', [(app.base_url + 'echo', Echo), (app.base_url + 'grade', Grade)])
def _jupyter_server_extension_points(): return [{'module': __name__}]
`;
const SECRET = 'hf_0123456789';
let site: ExtensionSite;

test.before(async () => {
  if (missingExtensions) return;
  site = new ExtensionSite();
  site.put('ann', 'own/mine.py', OWN_EXTENSION);
  const enable = `sys.path.append('${site.homeOf('ann')}/own')\nimport mine\nfrom jupyter_server.serverapp import ServerApp\nload = ServerApp.load_server_extensions\nServerApp.load_server_extensions = lambda app: (load(app), mine._load_jupyter_server_extension(app))`;
  site.put('ann', '.jupyter/jupyter_server_config.py', `${LAUNCHED_PROGRAMS}\n${enable}\n`);
  const python = join(EXTENSIONS, 'bin/python');
  await site.open(['--python', python, '--gpus-per-host', '1', '--restart-gateway']);
  await site.ask('ann', 'PUT', '/nbos/secrets/HF_TOKEN', { value: SECRET });
});
test.after(() => site?.stop());

const asAnn = (path: string, headers = {}): Promise<Response> =>
  fetch(site.system.url + path, {
    headers: { authorization: `token ${site.tokenOf('ann')}`, ...headers },
    redirect: 'manual',
  });
const grade = async (...cells: string[]) =>
  (await site.ask('ann', 'POST', '/grade', { cells })).body;

check('it gets no token, cookie or secret, and is none of her kernels', async () => {
  await site.system.nbos(['quota', 'ann', '--kernels', '1']);
  const kernel = await site.kernel('ann');
  const token = site.tokenOf('ann');
  const answer = await asAnn(`/echo?token=${token}&kept=1`, {
    cookie: `a=${token}`,
    referer: `http://a/${token}`,
  });
  const seen = await answer.text();
  assert.match(seen, '/jupyter/echo?kept=1');
  assert.not.match(seen, token);
  assert.not.match(seen, SECRET);
  assert.is(await kernel.value('os.environ["HF_TOKEN"]'), SECRET);
  assert.equal(await grade('1'), { error: 'RuntimeError' }, 'its kernels count');
  await site.ask('ann', 'DELETE', `/api/kernels/${kernel.id}?final`);
  assert.is((await fetch(`${site.system.url}/echo`)).status, 403);
  assert.is((await site.ask('bob', 'GET', '/api/kernels/x/y')).status, 404);
});

check("its answers are no script, page, cookie or redirect in the gateway's origin", async () => {
  for (const type of ['text/javascript', 'text/html', 'image/png, text/javascript']) {
    const { headers } = await asAnn(`/echo?status=307&type=${encodeURIComponent(type)}`);
    assert.is(headers.get('content-type'), 'application/octet-stream');
    assert.match(headers.get('content-security-policy')!, /^sandbox;/);
    assert.equal([headers.get('location'), headers.get('set-cookie')], [null, null]);
  }
  await site.check(async () => {
    const page = await site.signIn('ann', 'lab');
    assert.not.match((await page.locator('#jupyter-config-data').textContent())!, 'planted');
    await page.goto(`${site.system.url}/echo?type=text/html`);
    assert.is.not(new URL(page.url()).origin, site.system.url);
    assert.not.match((await page.locator('body').textContent())!, /nbos-(apps-)?\d+=/);
  });
});

check('no other user can open its sockets', async () => {
  await asAnn('/hello/');
  const tryAll = `python -c "
import socket
rows = open('/proc/net/unix')
paths = {row.split()[-1] for row in rows if '/nbos-65536' in row or 'server-proxy' in row}
print(sum(socket.socket(socket.AF_UNIX).connect_ex(path) == 0 for path in paths))"`;
  assert.equal([site.shell('ann', tryAll), site.shell('bob', tryAll)], ['2\n', '0\n']);
  assert.is((await asAnn('/exposed/')).status, 403);
  const { server_processes: offered } = (await site.ask('ann', 'GET', '/server-proxy/servers-info'))
    .body as { server_processes: { launcher_entry: { title: string } }[] };
  const titles = offered.map(({ launcher_entry }) => launcher_entry.title);
  assert.equal(titles.toSorted(), ['exposed (not available)', 'hello']);
});

check('its kernel has no secret, and waiting for a GPU is no timeout and no output', async () => {
  const neighbour = await site.kernel('bob', { env: { KERNEL_GPUS: '1' } });
  const released = join(site.homeOf('bob'), 'released');
  const holding = neighbour.run(
    `import time\nwhile not os.path.exists("${released}"): time.sleep(.1)`,
  );
  const isIn = (user: string, state: string) => async () =>
    (await site.system.status()).kernels.some(
      (each) => each.user === user && !each.job && each.notebookState?.is === state,
    );
  await site.system.until('Bob has the GPU', isIn('bob', 'running'));
  const graded = grade(
    '# nbos: gpus=1\nimport os; print(os.environ["CUDA_VISIBLE_DEVICES"], os.getenv("HF_TOKEN"))',
  );
  await site.system.until('the grading waits', isIn('ann', 'waiting'));
  await site.system.until("the server's name says where its kernel works", async () =>
    /jupyter-extensions: .*a kernel in \w/.test(JSON.stringify(await site.system.status())),
  );
  // The wait must outlast the client's timeout of 10 s.
  const since = Date.now();
  await site.system.until('it has waited long', async () => Date.now() - since > 12_000);
  site.put('bob', 'released', '');
  await holding;
  assert.equal(await graded, {
    outputs: [{ output_type: 'stream', name: 'stdout', text: '0 None\n' }],
  });
  assert.equal(await grade('# nbos: gpus=64\n1'), { error: 'DeadKernelError' });
  assert.equal(await grade('import time; time.sleep(600)'), { error: 'CellTimeoutError' });
});

check("a program's page reloads after a restart of the gateway", () =>
  site.check(async () => {
    const page = await site.signIn('ann', 'tree');
    await page.goto(`${site.system.url}/hello/`);
    await page.getByText('hello from').waitFor();
    const address = page.url();
    const before = await site.extensionServers('ann');
    await site.system.restartGateway();
    await site.system.untilAvailable('the page loads', async () =>
      (await page.goto(address))?.ok(),
    );
    await page.getByText('hello from').waitFor();
    assert.is((await site.extensionServers('ann'))[0]!.id, before[0]!.id);
  }),
);

check('a drain lets a grading run end, ends an unused server, and names a program', async () => {
  await site.ask('bob', 'GET', '/dask/clusters');
  await site.check(async () => {
    const page = await site.signIn('ann', 'tree');
    await page.goto(`${site.system.url}/hello/`);
    await page.getByText('hello from').waitFor();
  });
  const [begun, go] = ['begun', 'go'].map((name) => join(site.homeOf('ann'), name));
  const graded = grade(
    `import os, time\nopen("${begun}", "w").close()\nwhile not os.path.exists("${go}"): time.sleep(.1)`,
    'print("without a GPU")',
    '# nbos: gpus=1\nprint("with one")',
  );
  await site.system.until('the grading runs', async () => existsSync(begun!));
  const { id } = (await site.system.status()).hosts[0]!;
  await site.system.json(`/nbos/hosts/${id}/drain`, { method: 'POST' });
  site.put('ann', 'go', '');
  assert.equal(await graded, {
    outputs: [{ output_type: 'stream', name: 'stdout', text: 'with one\n' }],
  });
  await site.system.until("Bob's has ended, and says why", async () =>
    (await site.ask('bob', 'GET', '/nbos/jobs')).body.some(
      ({ closedFor, endedAt }: JobStatus) => closedFor === 'drain' && endedAt !== null,
    ),
  );
  await site.system.until('the program is named', async () =>
    risksOfStoppingHost(await site.system.status(), id).some(({ text }) =>
      text.includes('(jupyter-extensions: hello) of ann is running'),
    ),
  );
});

test.run();
