import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { statusText } from '../../../cli/live/inspect/status-text.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

/** The import takes as long as the file `hold` exists, and uses no CPU meanwhile. */
const SLOW_MODULE = `
import os, time
while os.path.exists('hold'):
    time.sleep(0.1)
class Model:
    pass
`;
/** Loading `link` hangs if the file `down` exists. */
const HANGING_VALUE = `
import os, time
class Link:
    def __setstate__(self, state):
        if os.path.exists('down'):
            time.sleep(3600)
        vars(self).update(state)
link, x = Link(), 1
link.port = 80`;
const APPLY_MS = 2_000;

ownCache();
const test = suite('the process of a kernel');
const workspace = mkdtempSync(join(tmpdir(), 'nbos-life-'));
let system: System;

test.before(async () => {
  if (missingKernel) return;
  Object.assign(process.env, { LAB_NAMED: 'a', LAB_UNNAMED: 'b', HF_HUB_OFFLINE: '1' });
  const options = [`applyMs=${APPLY_MS}`, 'prewarmPool=none'].flatMap((each) => ['--set', each]);
  const place = ['--hosts', '1', '--workspace', workspace, '--kernel-env', 'LAB_NAMED'];
  system = await System.up([...place, '--trust-users', ...options, ...LONG_HOST_TIMEOUT]);
});

test.after(async () => {
  await system?.stop();
  rmSync(workspace, { recursive: true, force: true });
});

testWithPart(test, missingKernel, 'a slow import is waited for, and shown', async () => {
  writeFileSync(join(workspace, 'slowlib.py'), SLOW_MODULE);
  const { id, client } = await system.notebook();
  await client.run('import slowlib\nmodel = slowlib.Model()\nmodel.w = 42');
  await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
  await system.until('it sleeps', async () => (await system.kernel(id)).state === 'asleep');
  writeFileSync(join(workspace, 'hold'), '');
  const cell = client.run('print(model.w)', { metadata: { cellId: 'a' } });
  const said = 'loading variables (importing slowlib)';
  await client.next(({ content }) => JSON.stringify(content).includes(said));
  assert.match(statusText(await system.status()), said);
  const { replicas, queue } = await system.kernel(id);
  const isOverdue = async (): Promise<boolean> =>
    (await system.kernel(id)).queue[0]!.sinceMs > queue[0]!.sinceMs + 2 * APPLY_MS;
  await system.until('the import has outlasted applyMs', isOverdue);
  rmSync(join(workspace, 'hold'));
  assert.match((await cell).text, /42\n$/);
  assert.is((await system.kernel(id)).replicas[0]!.pid, replicas[0]!.pid);
});

testWithPart(test, missingKernel, 'a value that hangs on load blocks no other', async () => {
  const { id, client } = await system.notebook();
  const sleep = async (): Promise<void> => {
    await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
    await system.until('it sleeps', async () => (await system.kernel(id)).state === 'asleep');
  };
  await client.run(HANGING_VALUE);
  await sleep();
  writeFileSync(join(workspace, 'down'), '');
  assert.match(
    String((await client.run('print(x)')).reply['evalue']),
    '`link` could not be loaded',
  );
  assert.is((await client.run('print(x)')).text, '1\n');
  const { reply } = await client.run('link.port');
  assert.match(String(reply['evalue']), /link .*timed out twice.*still saved/);
  rmSync(join(workspace, 'down'));
  await sleep();
  assert.is((await client.run('print(link.port)')).text, '80\n');
});

testWithPart(test, missingKernel, 'exit() ends the state, and writes open files', async () => {
  const { client } = await system.notebook();
  await client.run("x = 1\nlog = open('log', 'w')\nlog.write('written')");
  await client.run('exit(keep_kernel=True)');
  assert.is((await client.run('print(x)')).text, '1\n');
  assert.is((await client.run('exit()')).reply['status'], 'ok');
  const { reply } = await client.run('x');
  assert.equal([reply['ename'], reply['execution_count']], ['NameError', 1]);
  const isWritten = async () => readFileSync(join(workspace, 'log'), 'utf8') === 'written';
  await system.until('the open file is written', isWritten);
});

testWithPart(
  test,
  missingKernel,
  'kernels inherit unlisted environment variables only for the operator, never the token',
  async () => {
    const { client } = await system.notebook();
    const names = "'LAB_NAMED', 'LAB_UNNAMED', 'HF_HUB_OFFLINE', 'NBOS_TOKEN'";
    const code = `import os\nprint(*map(os.getenv, (${names})))`;
    assert.is((await client.run(code)).text, 'a b 1 None\n');
    const post = { method: 'POST', body: '{"name": "bob"}' };
    const { token } = await system.json<{ token: string }>('/nbos/tokens', post);
    const headers = { authorization: `token ${token}` };
    const made = await fetch(`${system.url}/api/kernels`, { ...post, body: '{}', headers });
    const { id } = (await made.json()) as { id: string };
    const other = await NotebookClient.open(system.url, token, id, {});
    const { text } = await other.run(code).finally(() => other.close(true));
    assert.is(text, 'a None 1 None\n');
  },
);

test.run();
