import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { ownCache } from '../../../support/own-cache.ts';
import { testWithPart } from '../../../support/skip.ts';
import { cellOf, MISSING_PYTHON, PYTHON, TestKernel } from './kernel-kit.ts';

ownCache();

/** One process serves all tests. */
let kernel: TestKernel;
test.before(async () => {
  kernel = new TestKernel();
  if (MISSING_PYTHON === '') await kernel.runtime.start();
});
test.after(() => kernel.stop());

async function changedNames(): Promise<string[]> {
  return (await kernel.runtime.collect())?.units.flatMap(({ names }) => names) ?? [];
}

// From ipykernel 7 on, JupyterLab sends the messages of widgets to a subshell.
const missingSubshells =
  MISSING_PYTHON ||
  (spawnSync(PYTHON.path, ['-c', 'import ipykernel.subshell_manager']).status === 0
    ? ''
    : 'subshells need ipykernel 7 (pip install --upgrade ipykernel)');

testWithPart(test, missingSubshells, 'a slow callback in a subshell loses no change', async () => {
  await kernel.run(`import asyncio, comm, os, time
async def later():
    while not os.path.exists('go'): await asyncio.sleep(0.01)
def train(opened, message):
    global model
    opened.task = asyncio.create_task(later(), name='later')
    opened.close()
    while not os.path.exists('go'): time.sleep(0.01)
    model = 'trained'
comm.get_comm_manager().register_target('train', train)`);
  const asked = newHeader('create_subshell_request', 'client');
  kernel.runtime.send('control', buildMessage({ header: asked }));
  const { content } = await kernel.until(({ type }) => type === 'create_subshell_reply');
  const header = { ...newHeader('comm_open', 'client'), subshell_id: content['subshell_id'] };
  const opened = { comm_id: 'a', target_name: 'train', data: {} };
  kernel.runtime.send('shell', buildMessage({ header, content: opened }));
  await kernel.until(({ type }) => type === 'comm_close');
  const meanwhile = await kernel.runtime.collect();
  writeFileSync(join(kernel.folder, 'go'), '');
  await kernel.until(
    ({ parent, content }) => parent === header.msg_id && content['execution_state'] === 'idle',
  );
  assert.ok((await changedNames()).includes('model'));
  assert.equal(meanwhile?.pinned, [
    'a callback of a widget is running',
    'asyncio task later is pending',
    'a new process would not repeat comm.get_comm_manager().register_target()',
  ]);
});

testWithPart(test, MISSING_PYTHON, 'a subshell of an earlier process is still served', async () => {
  const subshell_id = 'made by a process that has ended';
  const code = `comms = get_ipython().kernel.comm_manager
comms.register_target('greet', lambda opened, _: opened.close({'said': 'hello'}))
del comms
greets = True`;
  const { request } = cellOf(0, code, kernel.options.meta);
  const ofCell = JSON.stringify({ ...JSON.parse(request.header), subshell_id });
  const { delta } = await kernel.run('', { request: { ...request, header: ofCell } });
  assert.ok(delta?.units.some(({ names }) => names.includes('greets')));
  const header = { ...newHeader('comm_open', 'client'), subshell_id };
  const opened = { comm_id: 'b', target_name: 'greet', data: {} };
  kernel.runtime.send('shell', buildMessage({ header, content: opened }));
  const { content } = await kernel.until(({ content }) => content['comm_id'] === 'b');
  assert.equal(content['data'], { said: 'hello' });
});

testWithPart(test, MISSING_PYTHON, "Tornado's timers are known as the user's", async () => {
  const { delta } = await kernel.run(`import os
from tornado.ioloop import IOLoop, PeriodicCallback
def tick():
    global ticked
    if os.path.exists('tick'): ticked = print('ticked', flush=True)
PeriodicCallback(tick, 20).start()
IOLoop.current().call_later(3600, tick);`);
  await kernel.runtime.collect();
  writeFileSync(join(kernel.folder, 'tick'), '');
  await kernel.until(({ type }) => type === 'stream');
  assert.ok((await changedNames()).includes('ticked'));
  assert.is(delta?.pinned.filter((why) => why === 'an asyncio timer is pending').length, 2);
});

testWithPart(
  test,
  MISSING_PYTHON,
  "a debugger's event gets out after an agent's request",
  async () => {
    await kernel.runtime.cards!.measure().catch(() => undefined);
    await kernel.run(`def stop(k):
    k.session.send(k.iopub_socket, 'debug_event', {'event': 'stopped'}, k.get_parent('control'))
stop(get_ipython().kernel)`);
    await kernel.until(({ type }) => type === 'debug_event');
  },
);

test.run();
