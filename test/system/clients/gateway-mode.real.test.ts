import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import { buildMessage, newHeader } from '../../../live/protocol/jupyter/headers.ts';
import { encodeLegacy } from '../../../live/protocol/jupyter/websocket-legacy.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient, textOf } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';
import { DEBIAN_PYTHON, JUPYTER_PYTHON, missingDebianJupyter, missingJupyter } from './python.ts';

const test = suite<Record<string, never>>('Jupyter servers in gateway mode');
const TOKEN = 'of-the-server-between';
let system: System;
let instructions = '';

test.before(async () => {
  if (missingKernel !== '') return;
  system = await System.up(NO_POOL);
  instructions = (await system.nbos(['connect'])).stdout;
  assert.ok('JUPYTER_GATEWAY_RETRY_MAX' in printedSettings(), instructions);
});
test.after(async () => {
  if (system !== undefined) assert.equal(await system.stop(), [], 'processes left behind');
});

/** What `nbos connect` tells its users to set for such a server. */
function printedSettings(): Record<string, string> {
  const settings = instructions.matchAll(/(JUPYTER_GATEWAY_(?:ALLOWED_ENVS|RETRY_MAX))=(\S+)/g);
  return Object.fromEntries([...settings].map(([, name, value]) => [name!, value!]));
}

/** A Jupyter server whose kernels are ours, and a client of that server. */
class Between {
  readonly url: string;
  output = '';
  readonly folder = mkdtempSync(join(tmpdir(), 'nbos-between-'));
  private readonly program: readonly string[];
  private child!: ChildProcess;

  constructor(python: string, module: string, port: number) {
    this.url = `http://127.0.0.1:${port}`;
    const app = module === 'notebook' ? 'NotebookApp' : 'ServerApp';
    this.program = [python, '-m', module, '--no-browser', '--allow-root', `--${app}.port=${port}`];
    this.start();
  }

  start(): void {
    const [python, ...words] = this.program;
    this.child = spawn(python!, [...words, `--gateway-url=${system.url}`], {
      cwd: this.folder,
      env: {
        ...process.env,
        ...printedSettings(),
        JUPYTER_GATEWAY_AUTH_TOKEN: system.token,
        JUPYTER_TOKEN: TOKEN,
        JUPYTER_CONFIG_DIR: this.folder,
        JUPYTER_RUNTIME_DIR: this.folder,
      },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.child.stdout!, this.child.stderr!]) {
      stream.on('data', (text: Buffer) => {
        this.output += text.toString();
      });
    }
  }

  fetch(path: string, init: RequestInit = {}): Promise<Response> {
    const headers = { authorization: `token ${TOKEN}` };
    return fetch(`${this.url}${path}`, { ...init, headers });
  }

  async ready(): Promise<void> {
    await system.untilAvailable(
      'the server serves',
      async () => (await this.fetch('/api')).ok,
      60_000,
    );
  }

  /** Such servers offer their clients the legacy framing only. */
  async notebook(): Promise<{ id: string; client: NotebookClient }> {
    const body = '{"name":"python3","path":""}';
    const response = await this.fetch('/api/kernels', { method: 'POST', body });
    assert.is(response.status, 201, `${await response.clone().text()}\n${this.output}`);
    const { id } = (await response.json()) as { id: string };
    return { id, client: await NotebookClient.open(this.url, TOKEN, id, { framing: 'legacy' }) };
  }

  /** Ends the server, and starts it again as its user would. */
  async again(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const ended = new Promise((resolve) => this.child.once('exit', resolve));
    this.child.kill(signal);
    await ended;
    this.start();
    await this.ready();
  }

  /** A notebook as JupyterLab opens it. */
  async open(path: string): Promise<{ id: string; client: NotebookClient }> {
    const body = JSON.stringify({
      path,
      name: path,
      type: 'notebook',
      kernel: { name: 'python3' },
    });
    const response = await this.fetch('/api/sessions', { method: 'POST', body });
    assert.is(response.status, 201, `${await response.clone().text()}\n${this.output}`);
    const { id } = ((await response.json()) as { kernel: { id: string } }).kernel;
    return { id, client: await NotebookClient.open(this.url, TOKEN, id, { framing: 'legacy' }) };
  }

  stop(): void {
    this.child.kill('SIGTERM');
    setTimeout(() => this.child.kill('SIGKILL'), 3000).unref();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

async function serves(python: string, module: string): Promise<void> {
  const between = new Between(python, module, await findFreePort());
  try {
    await between.ready();
    const { id, client } = await between.notebook();
    for (let at = 1; at <= 3; at++) {
      const { text, reply } = await client.run(`print("cell", ${at})`);
      assert.is(text, `cell ${at}\n`, between.output);
      assert.is(reply['execution_count'], at);
    }
    // A frame that such servers hang on for ever: a message with binary buffers.
    await client.run(
      'from ipykernel.comm import Comm\nComm(target_name="t", buffers=[b"123"])\nNone',
    );
    assert.is((await client.run('print("still here")')).text, 'still here\n', between.output);
    const running = client.execute('import time; print("in", flush=True); time.sleep(60)');
    await client.printed('in\n');
    assert.ok((await between.fetch(`/api/kernels/${id}/interrupt`, { method: 'POST' })).ok);
    assert.is((await running.done)['ename'], 'KeyboardInterrupt');
    assert.ok((await between.fetch(`/api/kernels/${id}/restart`, { method: 'POST' })).ok);
    const after = client.execute('print("fresh")');
    assert.is((await after.done)['execution_count'], 1);
    assert.is(textOf(after.outputs), 'fresh\n');
    client.close();
    assert.ok((await between.fetch(`/api/kernels/${id}`, { method: 'DELETE' })).ok);
    await system.until('it is gone', async () => (await system.status()).kernels.length === 0);
  } finally {
    between.stop();
  }
}

const TAKES_FILES = `
got = []
def opened(comm, message):
    comm.on_msg(lambda sent: got.extend(bytes(part) for part in sent['buffers']))
get_ipython().kernel.comm_manager.register_target('files', opened)
`;

/** What a page does when its user chooses a file in a widget. */
async function upload(between: Between, kernel: string, file: Buffer): Promise<WebSocket> {
  const url = `${between.url.replace('http', 'ws')}/api/kernels/${kernel}/channels?token=${TOKEN}`;
  const page = new WebSocket(url);
  await once(page, 'open');
  const send = (type: string, more: object, buffers: Buffer[]): void => {
    const content = { comm_id: 'c', data: {}, ...more };
    const message = buildMessage({ header: newHeader(type, 'page'), content, buffers });
    const { data, binary } = encodeLegacy('shell', message);
    page.send(data, { binary });
  };
  send('comm_open', { target_name: 'files' }, []);
  send('comm_msg', {}, [file]);
  return page;
}

testWithPart(
  test,
  missingKernel || missingJupyter,
  'a notebook of jupyter_server 2 is known by its path, and takes files',
  async () => {
    const between = new Between(JUPYTER_PYTHON, 'jupyter_server', await findFreePort());
    try {
      await between.ready();
      const place = { path: 'deep.ipynb', name: 'deep.ipynb', type: 'notebook' };
      const body = JSON.stringify({ ...place, kernel: { name: 'python3' } });
      const made = await between.fetch('/api/sessions', { method: 'POST', body });
      assert.is(made.status, 201, between.output);
      const { kernel } = (await made.json()) as { kernel: { id: string } };
      const client = await system.client(kernel.id);
      assert.is((await client.run(TAKES_FILES)).reply['status'], 'ok');
      const page = await upload(between, kernel.id, Buffer.from([0, 255, 128]));
      await system.until('the file is there', async () =>
        (await client.run('print(got)')).text.includes(String.raw`[b'\x00\xff\x80']`),
      );
      page.close();
      const { status, stdout, stderr } = await system.nbos(['logs', 'deep.ipynb']);
      assert.is(status, 0, stderr);
      assert.match(stdout, /^\[b/);
      assert.ok((await between.fetch(`/api/kernels/${kernel.id}`, { method: 'DELETE' })).ok);
    } finally {
      between.stop();
    }
  },
);

testWithPart(test, missingKernel || missingJupyter, 'jupyter_server 2', () =>
  serves(JUPYTER_PYTHON, 'jupyter_server'),
);
testWithPart(
  test,
  missingKernel || missingDebianJupyter,
  'notebook 6.4 of Debian works in gateway mode',
  () => serves(DEBIAN_PYTHON, 'notebook'),
);

testWithPart(
  test,
  missingKernel || missingJupyter,
  'variables return by %undo after a Jupyter server ends, and stay if it is killed',
  async () => {
    const between = new Between(JUPYTER_PYTHON, 'jupyter_server', await findFreePort());
    try {
      writeFileSync(join(between.folder, 'a.ipynb'), '{"cells":[{"source":"x = 41"}]}');
      await between.ready();
      const first = await between.open('a.ipynb');
      await first.client.run('x = 41');
      first.client.close(true);
      await between.again('SIGTERM');
      assert.equal((await system.status()).kernels, [], 'shut down for all who look');
      const second = await between.open('a.ipynb');
      assert.is(second.id, first.id);
      assert.match((await second.client.run('x')).text, /NameError/);
      await second.client.run('%undo shutdown-1');
      const { text } = await second.client.run('x += 1; print(x)');
      assert.match(text, /42\n$/);
      second.client.close(true);
      await between.again('SIGKILL');
      const third = await between.open('a.ipynb');
      assert.match((await third.client.run('print(x)')).text, /42\n$/);
      third.client.close(true);
      assert.is((await system.status()).kernels.length, 1, 'none is left behind');
    } finally {
      between.stop();
    }
  },
);

test.run();
