// time-limit: 600 s

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { ownCache } from '../../../support/own-cache.ts';
import { testWithPart } from '../../../support/skip.ts';
import { checkAgentLoss, importOf } from './agent-loss.ts';
import { isStopped } from './is-stopped.ts';
import { contentOf, isAlive, MISSING_PYTHON, TestKernel } from './kernel-kit.ts';

ownCache();

const after = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

function kernelTest(name: string, body: (kernel: TestKernel) => Promise<void>): void {
  testWithPart(test, MISSING_PYTHON, name, async () => {
    const kernel = new TestKernel();
    try {
      await kernel.runtime.start();
      await body(kernel);
    } finally {
      await kernel.stop();
    }
  });
}

kernelTest('a cell yields ordered outputs, a reply and its changed variables', async (kernel) => {
  const result = await kernel.run("x = 41\nprint('one')\nx + 1", { count: 17 });
  assert.equal(contentOf(result.reply)['execution_count'], 17);
  assert.equal(contentOf(result.reply)['status'], 'ok');
  const types = kernel.messages.map(({ type }) => type);
  assert.equal(types, ['status', 'execute_input', 'stream', 'execute_result']);
  assert.equal(kernel.messages[0]!.content, { execution_state: 'busy' });
  assert.equal(kernel.messages[1]!.content['execution_count'], 17);
  assert.equal(result.helperError, '');
  const names = result.delta!.units.flatMap((unit) => unit.names);
  assert.ok(names.includes('x'), names.join());
  const spooled = readdirSync(spoolOf(kernel));
  assert.equal(
    spooled.filter((name) => name !== '.mark'),
    [],
  );
  assert.is(kernel.runtime.state, 'ready');
});

kernelTest('a shutdown leaves outputs open for the last status message', async (kernel) => {
  // Delays the control thread after its reply, as a busy server does. IPython clears the globals.
  await kernel.run(`def delay(kernel):
    import pathlib, threading
    shut_down, outputs = kernel.control_handlers['shutdown_request'], kernel.iopub_thread.thread
    async def handle(*request):
        await shut_down(*request)
        threading.main_thread().join()
        outputs.join(0.2)
        pathlib.Path('is-open').write_text(f'{outputs.is_alive()}')
    kernel.control_handlers['shutdown_request'] = handle
delay(get_ipython().kernel)`);
  await kernel.runtime.stop(false);
  assert.is(readFileSync(join(kernel.folder, 'is-open'), 'utf8'), 'True');
});

kernelTest('a cell is announced once, and after the request that was ahead', async (kernel) => {
  const said = () =>
    kernel.messages
      .splice(0)
      .filter(({ type }) => type !== 'is_complete_reply')
      .map(({ content }) => content['execution_state'] ?? content['code']);
  const header = newHeader('is_complete_request', 'client');
  kernel.runtime.send('shell', buildMessage({ header, content: { code: '1' } }));
  await kernel.run('x = 1');
  assert.equal(said(), ['busy', 'idle', 'busy', 'x = 1']);
  const running = kernel.run('x = 2');
  assert.equal(said(), ['busy', 'x = 2'], 'the agent does not wait for the kernel');
  await running;
  assert.equal(said(), []);
});

kernelTest(
  'a kernel that does not read gets a bounded queue, and all of it later',
  async (kernel) => {
    const content = { code: 'x = 1', filler: 'x'.repeat(2 ** 20) };
    const replies = () => kernel.messages.filter(({ type }) => type === 'is_complete_reply');
    kernel.runtime.pause();
    for (let sent = 0; sent < 100; sent++) {
      const header = newHeader('is_complete_request', 'client');
      kernel.runtime.send('shell', buildMessage({ header, content }));
      await new Promise(setImmediate);
    }
    const refused = replies().filter((reply) => reply.content['ename'] === 'KernelBusy').length;
    assert.ok(refused > 0 && refused <= 100 - 64, `${refused} were refused`);
    kernel.runtime.resume();
    await kernel.until(() => replies().length === 100);
    assert.is(contentOf((await kernel.run('1')).reply)['status'], 'ok');
  },
);

function spoolOf({ folder }: TestKernel): string {
  const [home] = readdirSync(join(folder, 'spool'));
  return join(folder, 'spool', home!, 'spool');
}

kernelTest(
  'changes are recorded after a cleaner of /tmp has removed the sockets',
  async (kernel) => {
    rmSync(kernel.options.directory, { recursive: true });
    const { delta, helperError } = await kernel.run("large = b'x' * 1_000_000");
    assert.is(helperError, '');
    assert.ok(delta!.units.some(({ names }) => names.includes('large')));
  },
);

kernelTest(
  'a change between cells that cannot be written is an error, and comes later',
  async (kernel) => {
    await kernel.run('x = 1');
    await kernel.ask('execute_request', { code: 'x = bytes(100_000)', silent: true });
    const spool = spoolOf(kernel);
    rmSync(spool, { recursive: true });
    assert.match(String(await kernel.runtime.collect().catch(String)), /changes not read/);
    mkdirSync(spool);
    assert.ok((await kernel.runtime.collect())!.units.some(({ names }) => names.includes('x')));
    assert.is(await kernel.runtime.collect(), null);
  },
);

kernelTest('a variable stays deleted when records that say so are lost', async (kernel) => {
  const { delta } = await kernel.run('x = [1]');
  const { id } = delta!.units.find(({ names }) => names.includes('x'))!;
  // Without its folder of blobs the agent can take no record that has a large value.
  rmSync(kernel.options.blobs, { recursive: true });
  writeFileSync(kernel.options.blobs, '');
  assert.is((await kernel.run('del x; y = bytearray(2 ** 20)')).delta, null);
  assert.is((await kernel.run('pass')).delta, null);
  rmSync(kernel.options.blobs);
  mkdirSync(kernel.options.blobs);
  const { units, dropped } = (await kernel.runtime.collect())!;
  assert.ok(units.some(({ names }) => names.includes('y')));
  assert.ok(dropped.includes(id));
});

kernelTest('an error is a reply as any other, and the next cell runs at once', async (kernel) => {
  const failed = await kernel.run('1 / 0');
  assert.equal(contentOf(failed.reply)['ename'], 'ZeroDivisionError');
  const next = await kernel.run('2');
  assert.equal(contentOf(next.reply)['status'], 'ok');
});

kernelTest('of very many small variables most become files', async (kernel) => {
  const { delta, helperError } = await kernel.run(
    "import os\nfor i in range(400): globals()[f'v{i}'] = bytearray(os.urandom(60_000))",
  );
  assert.is(helperError, '');
  assert.is(delta!.units.filter(({ names }) => /^v\d+$/.test(names[0] ?? '')).length, 400);
});

kernelTest('large buffers land in the blob directory', async (kernel) => {
  const result = await kernel.run("blob = b'x' * 300_000");
  const blobs = result.delta!.units.flatMap(({ skeleton, buffers }) => [skeleton, ...buffers]);
  const outside = blobs.filter(({ inline }) => inline === undefined);
  assert.ok(outside.length > 0);
  for (const { hash, bytes } of outside)
    assert.is(statSync(join(kernel.options.blobs, hash)).size, bytes);
});

kernelTest('an interrupt ends the cell with KeyboardInterrupt', async (kernel) => {
  const cell = kernel.run("import time\nprint('on')\ntime.sleep(60)");
  await kernel.until(({ type }) => type === 'stream');
  await kernel.runtime.interrupt();
  assert.equal(contentOf((await cell).reply)['ename'], 'KeyboardInterrupt');
});

kernelTest('input is asked for and answered', async (kernel) => {
  const cell = kernel.run("print('hello ' + input('name? '))");
  const question = await kernel.until(({ type }) => type === 'input_request');
  assert.equal(question.content['prompt'], 'name? ');
  const header = newHeader('input_reply', 'client');
  kernel.runtime.send('stdin', buildMessage({ header, content: { status: 'ok', value: 'you' } }));
  await cell;
  assert.is(kernel.printed(), 'hello you\n');
});

kernelTest('completion, inspection and comms pass through', async (kernel) => {
  await kernel.run('import math\nget_ipython().kernel.comm_manager.register_target');
  const completed = await kernel.ask('complete_request', { code: 'math.fl', cursor_pos: 7 });
  assert.ok((completed['matches'] as string[]).some((match) => match.includes('floor')));
  const code = 'math.floor';
  const inspected = await kernel.ask('inspect_request', { code, cursor_pos: 5, detail_level: 0 });
  assert.equal(inspected['found'], true);
  await kernel.run(
    'def opened(comm, message):\n' +
      "    comm.on_msg(lambda m: comm.send({'echo': m['content']['data']}))\n" +
      "get_ipython().kernel.comm_manager.register_target('t', opened)",
  );
  const comm = { comm_id: 'c1', target_name: 't', data: {} };
  kernel.runtime.send(
    'shell',
    buildMessage({ header: newHeader('comm_open', 'client'), content: comm }),
  );
  const said = { comm_id: 'c1', data: { n: 5 } };
  kernel.runtime.send(
    'shell',
    buildMessage({ header: newHeader('comm_msg', 'client'), content: said }),
  );
  const echo = await kernel.until(({ type }) => type === 'comm_msg');
  assert.equal(echo.content['data'], { echo: { n: 5 } });
});

kernelTest('30,000 printed lines, none lost, in order', async (kernel) => {
  await kernel.run('for i in range(30_000): print(i, flush=i % 10 == 0)');
  const lines = kernel.printed().trimEnd().split('\n');
  assert.is(lines.length, 30_000);
  assert.ok(lines.every((line, index) => line === String(index)));
});

kernelTest('what is printed while the agent gets no core is not lost', async (kernel) => {
  await kernel.run(
    `import os, signal
os.kill(${process.pid}, signal.SIGSTOP)
try:
    for i in range(5_000): print(i, flush=True)
finally:
    os.kill(${process.pid}, signal.SIGCONT)`,
  );
  assert.is(kernel.printed().trimEnd().split('\n').length, 5_000);
});

kernelTest(
  'killing the kernel process fails its cell with kernel-died and names the signal',
  async (kernel) => {
    const cell = kernel.run("import time\nprint('last words')\ntime.sleep(60)");
    const outcome = cell.then(
      () => 'ended',
      (error: { code: string }) => error.code,
    );
    await kernel.until(({ type }) => type === 'stream');
    process.kill(kernel.runtime.pid, 'SIGKILL');
    assert.is(await outcome, 'kernel-died');
    assert.match(kernel.exit, /SIGKILL: killed/);
    assert.is(kernel.runtime.state, 'dead');
  },
);

kernelTest('a crash in native code says what it was', async (kernel) => {
  const cell = kernel.run('import os, signal\nos.kill(os.getpid(), signal.SIGSEGV)');
  await cell.catch(() => undefined);
  assert.match(kernel.exit, /SIGSEGV: crashed with a bad memory access/);
});

kernelTest('children go with the kernel; nothing of it is left', async (kernel) => {
  await kernel.run("import subprocess\np = subprocess.Popen(['sleep', '100'])\nprint(p.pid)");
  const child = Number.parseInt(kernel.printed(), 10);
  assert.ok(isAlive(child));
  const pid = kernel.runtime.pid;
  await kernel.runtime.stop();
  assert.not(isAlive(pid));
  assert.not(existsSync(kernel.options.directory));
  // Its new parent, init, may take an instant to bury it.
  for (let i = 0; i < 1000 && isAlive(child); i++) await new Promise((r) => setTimeout(r, 10));
  assert.not(isAlive(child));
  assert.is(kernel.exit, '');
});

kernelTest('apply loads the variables of one kernel process into another', async (kernel) => {
  const { delta } = await kernel.run("words = ['a', 'b']\nn = 3");
  const other = new TestKernel({}, { blobs: kernel.options.blobs });
  try {
    await other.runtime.start();
    const state = { reset: true, units: delta!.units, dropped: [], count: 1 };
    assert.equal(await other.runtime.apply(state), { failed: [] });
    await other.run('print(words, n)');
    assert.is(other.printed(), "['a', 'b'] 3\n");
  } finally {
    await other.stop();
  }
});

kernelTest('what a thread prints between cells belongs to its cell', async (kernel) => {
  await kernel.run(
    'import threading, time\n' +
      "def later():\n    time.sleep(0.3); print('from a thread', flush=True)\n" +
      'threading.Thread(target=later).start()',
  );
  const cell = kernel.messages.at(-1)!.parent;
  await kernel.runtime.collect();
  const line = await kernel.until(({ type }) => type === 'stream');
  assert.is(line.content['text'], 'from a thread\n');
  assert.is(line.parent, cell);
});

kernelTest('a save inside a cell is handed over while it runs', async (kernel) => {
  const { saved } = kernel;
  const cell = kernel.run('import nbos, time\nkept = [1]\nnbos.save()\ntime.sleep(0.5)\nx = 2');
  const ended = cell.then(() => 'ended');
  while (saved.length === 0 && (await Promise.race([ended, after(20)])) !== 'ended');
  assert.ok(saved.includes('kept'), saved.join());
  const { delta } = await cell;
  assert.not(kernel.messages.some(({ type }) => type === 'nbos_saved'));
  assert.ok(delta!.units.some(({ names }) => names.includes('x')));
});

kernelTest('stopping a kernel during its start leaves no process or directory', async () => {
  const kernel = new TestKernel();
  const started = kernel.runtime.start().then(
    () => 'started',
    () => 'refused',
  );
  await after(30);
  await kernel.runtime.stop(true);
  assert.is(await started, 'refused');
  assert.not(existsSync(kernel.options.directory));
  assert.not(kernel.runtime.pid > 0 && isAlive(kernel.runtime.pid));
  await kernel.stop();
});

for (const hasPeers of [false, true])
  testWithPart(
    test,
    MISSING_PYTHON,
    `a cell ${hasPeers ? 'pauses' : 'runs'} while its agent stalls, and ends with it`,
    () =>
      checkAgentLoss(`new ${importOf('kernel-kit')}.TestKernel({}, options)`, hasPeers, isStopped),
  );

testWithPart(test, MISSING_PYTHON, 'the OOM killer takes a verifying process first', async () => {
  const kernel = new TestKernel({}, { isTemporary: true });
  try {
    await kernel.runtime.start();
    await kernel.run("print(int(open('/proc/self/oom_score_adj').read()))");
    assert.is(kernel.printed(), '1000\n');
  } finally {
    await kernel.stop();
  }
});

kernelTest(
  'pause stops the output of a running cell, and resume lets it finish',
  async (kernel) => {
    const cell = kernel.run('for i in range(100):\n    import time; time.sleep(0.02); print(i)');
    await kernel.until(({ type }) => type === 'stream');
    kernel.runtime.pause();
    // What it had said before may still be on its way.
    for (let before = -1; before < kernel.messages.length;) {
      before = kernel.messages.length;
      await after(400);
    }
    assert.not.match(kernel.printed(), /^99$/m);
    kernel.runtime.resume();
    await cell;
    assert.match(kernel.printed(), /99\n$/);
  },
);

kernelTest('private: a 0700 directory, a 0600 file, no port, no secrets', async (kernel) => {
  const { directory } = kernel.options;
  assert.is(statSync(directory).mode & 0o777, 0o700);
  assert.is(statSync(join(directory, 'k', 'connection.json')).mode & 0o777, 0o600);
  await kernel.run("import os\nprint([k for k in os.environ if k.startswith(('NBOS', 'AWS'))])");
  assert.is(kernel.printed(), '[]\n');
});

test.run();
