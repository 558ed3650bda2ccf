// time-limit: 600 s
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { JUPYTER_BIN, JUPYTER_PYTHON, missingJupyter } from '../clients/python.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';
import { blocksOfManual } from './kit.ts';

const SNIPPET = blocksOfManual('Login with JupyterHub', 'login.md')[0]!;
const TOKEN = randomBytes(16).toString('hex');
const START_MS = 180_000;

/** A hub with one user. The test talks to her server's port, so the proxy only keeps its table. */
function configuration(folder: string, hubPort: number, serverPort: number): string {
  return `
from jupyterhub.proxy import Proxy

class TableOnly(Proxy):
    routes = {}
    async def add_route(self, routespec, target, data):
        self.routes[routespec] = dict(routespec=routespec, target=target, data=data)
    async def delete_route(self, routespec):
        self.routes.pop(routespec, None)
    async def get_all_routes(self):
        return dict(self.routes)

c.JupyterHub.proxy_class = TableOnly
c.Proxy.should_start = False
c.JupyterHub.bind_url = c.JupyterHub.hub_bind_url = 'http://127.0.0.1:${hubPort}'
c.JupyterHub.authenticator_class = 'null'
c.Authenticator.allowed_users = {'ann'}
c.JupyterHub.api_tokens = {'${TOKEN}': 'ann'}
c.JupyterHub.spawner_class = 'simple'
c.SimpleLocalProcessSpawner.home_dir_template = '${folder}'
c.Spawner.cmd = ['${JUPYTER_BIN}/jupyterhub-singleuser', '--allow-root']
c.Spawner.http_timeout = ${START_MS / 1000}
c.Spawner.interrupt_timeout = 60
import jupyterhub.spawner
jupyterhub.spawner.random_port = lambda: ${serverPort}
`;
}

testWithPart(
  test,
  missingJupyter,
  "with the manual's configuration, a notebook has its variables after its hub server was stopped",
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-hub-'));
    const [hubPort, serverPort] = [await findFreePort(), await findFreePort()];
    const hubUrl = `http://127.0.0.1:${hubPort}`;
    const server = `http://127.0.0.1:${serverPort}/user/ann`;
    const system = await System.up([
      ...NO_POOL,
      ...['--hosts', '1', '--replicas', '1', '--trust-users', ...LONG_HOST_TIMEOUT],
      ...['--jupyterhub', hubUrl],
    ]);
    const snippet = SNIPPET.replace('https://GATEWAY:8888', system.url);
    const text = configuration(folder, hubPort, serverPort) + snippet;
    writeFileSync(join(folder, 'jupyterhub_config.py'), text);
    writeFileSync(join(folder, 'a.ipynb'), '{"cells":[{"source":"x = 41"}]}');
    const hub = spawn(JUPYTER_PYTHON, ['-m', 'jupyterhub'], { cwd: folder });
    const hubEnded = once(hub, 'exit');
    for (const stream of [hub.stdout, hub.stderr])
      stream.on('data', (said: Buffer) => {
        system.output = (system.output + said.toString()).slice(-20_000);
      });

    const ask = (method: string, url: string, body?: object): Promise<Response> =>
      fetch(url, {
        method,
        headers: { authorization: `token ${TOKEN}` },
        body: JSON.stringify(body),
      });
    const user = `${hubUrl}/hub/api/users/ann`;
    const untilServer = (state: string | null) =>
      system.untilAvailable(
        `the server is ${state}`,
        async () => {
          const model = (await (await ask('GET', user)).json()) as Record<string, unknown>;
          return model['server'] === state && model['pending'] === null;
        },
        START_MS,
      );
    /** Starts the server, runs a cell in the notebook, and stops the server. */
    const visit = async (code: string): Promise<string> => {
      assert.ok((await ask('POST', `${user}/server`)).ok, system.output);
      await untilServer('/user/ann/');
      const notebook = { path: 'a.ipynb', name: 'a.ipynb', type: 'notebook' };
      const kernel = { name: 'python3' };
      const opened = await ask('POST', `${server}/api/sessions`, { ...notebook, kernel });
      assert.is(opened.status, 201, system.output);
      const { id } = ((await opened.json()) as { kernel: { id: string } }).kernel;
      assert.is((await system.kernel(id)).user, 'ann');
      const client = await NotebookClient.open(server, TOKEN, id, { framing: 'legacy' });
      const { text: printed } = await client.run(code);
      client.close(true);
      assert.ok((await ask('DELETE', `${user}/server`)).ok, system.output);
      await untilServer(null);
      return printed;
    };
    try {
      await untilServer(null);
      await visit('x = 41');
      assert.match(await visit('print(x + 1)'), /42\n$/);
    } finally {
      hub.kill('SIGTERM');
      await hubEnded;
      assert.equal(await system.stop(), []);
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

test.run();
