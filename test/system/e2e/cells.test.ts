// needs-debugger
// time-limit: 600 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { textOf } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { System } from './system.ts';

ownCache();

const test = suite<Record<string, never>>('one system, many notebooks');
let system: System;

test.before(async () => {
  if (missingKernel === '') system = await System.up();
});
test.after(async () => {
  if (missingKernel === '') assert.equal(await system.stop(), [], 'processes left behind');
});

function live(name: string, body: () => Promise<void>): void {
  testWithPart(test, missingKernel, name, body);
}

for (const framing of ['v1', 'legacy'] as const) {
  live(`cells run in order with one count, one input, one reply (${framing})`, async () => {
    const { id } = await system.notebook();
    const client = await system.client(id, { framing });
    const runs = Array.from({ length: 5 }, (_, at) =>
      client.execute(`x = ${at}\nprint("line", x)\nx * 2`),
    );
    for (const [at, running] of runs.entries()) {
      const reply = await running.done;
      assert.is(reply['status'], 'ok');
      assert.is(reply['execution_count'], at + 1);
      const types = running.outputs.map(({ header }) => header.msg_type);
      // One print may come in several messages.
      const kinds = types.filter((type, index) => type !== 'stream' || types[index - 1] !== type);
      assert.equal(kinds, ['status', 'execute_input', 'stream', 'execute_result', 'status']);
      assert.is(textOf(running.outputs), `line ${at}\n${at * 2}`);
    }
  });
}

live('magics and hints choose GPUs, and nbos.status() tells them', async () => {
  const { client, id } = await system.notebook({ KERNEL_GPUS: '1' });
  const text = async (code: string): Promise<string> => (await client.run(code)).text;
  await client.run('import nbos, os\ndef cards(): return os.environ["CUDA_VISIBLE_DEVICES"]');
  const show = 'print(nbos.status()["gpus"], len(cards().split(",")) if cards() else 0)';
  assert.is(await text(show), '1 1\n');
  assert.is(await text(`%%gpus 2\n${show}\n7`), '2 2\n7');
  assert.is(await text(`%%gpus 0.5\n${show}`), '0.5 1\n');
  for (const head of ['# a title\n# nbos: gpus=0\n%%time', '%%time\n%%gpus 0', '%%gpus 0\n%%time'])
    assert.match(await text(`${head}\n${show}`), /^0 0\nCPU times/, head);
  assert.is(await text('%%bash\n# nbos: gpus=0\necho "[$CUDA_VISIBLE_DEVICES]"'), '[]\n');
  assert.match(await text(`# nbos: gpu=0\n${show}`), /Did you mean "# nbos: gpus=0"\?\n1 1\n$/);
  const failed = await client.execute('%%gpus 0\nx = 1\n1 / 0').done;
  assert.match(String(failed['traceback']), /line 3/);
  assert.is(await text('%gpus 0'), 'From here on, each cell takes no GPU.\n');
  assert.match(
    await text('%gpus'),
    /^Each cell takes no GPU, and can have up to 2\. You have used/,
  );
  const computed = await client.execute('get_ipython().run_line_magic("gpus", "2")').done;
  assert.is(computed['ename'], 'UsageError');
  const { replicas, executor } = await system.kernel(id);
  const { host } = replicas.find((each) => each.id === executor)!;
  const told =
    's = nbos.status(); print(s["gpus"], s["host"], s["most_gpus"], s["gpu_hours_left"])';
  assert.is(await text(told), `0 ${host} 2 None\n`);
});

live('a failed cell aborts the queued cells, and later cells run', async () => {
  const { client } = await system.notebook();
  const failing = client.execute('import time; time.sleep(0.3); 1/0');
  const behind = client.execute('print("never")');
  assert.is((await failing.done)['ename'], 'ZeroDivisionError');
  assert.is((await behind.done)['status'], 'aborted');
  assert.is((await client.run('print("again")')).text, 'again\n');
});

live(
  'interrupt ends the running cell and the queue; a second kernel is not disturbed',
  async () => {
    const { client, id } = await system.notebook();
    const { client: other } = await system.notebook();
    const running = client.execute('import time\nprint("in")\ntime.sleep(60)');
    const behind = client.execute('1');
    await client.printed('in\n');
    assert.is((await system.fetch(`/api/kernels/${id}/interrupt`, { method: 'POST' })).status, 204);
    assert.is((await running.done)['ename'], 'KeyboardInterrupt');
    assert.is((await behind.done)['status'], 'aborted');
    assert.is((await other.run('print(2)')).text, '2\n');
  },
);

live('a laptop that slept gets the lines and the reply that were sent meanwhile', async () => {
  const { client, id } = await system.notebook();
  const code = 'import time\nfor i in range(50): print(i); time.sleep(0.1)';
  const running = client.execute(code);
  await client.sleep();
  await system.until('the cell has ended', async () => {
    const cells = await system.json<{ state: string }[]>(`/nbos/kernels/${id}/cells`);
    return cells.every(({ state }) => state === 'ok');
  });
  const woken = await system.client(id, { session: client.session });
  const after = woken.follow(running.msgId);
  assert.is((await after.done)['status'], 'ok');
  const lines = new Set(`${textOf(running.outputs)}${textOf(after.outputs)}`.trim().split('\n'));
  assert.equal([...lines].map(Number), [...Array(50).keys()]);
});

live('stdin, completion, inspection, history and kernel_info reach the kernel', async () => {
  const { client } = await system.notebook();
  await client.run('someone = "Ada"');
  const asking = client.execute('print("hello", input("who? "))', { allowStdin: true });
  const question = await client.next(({ header }) => header.msg_type === 'input_request');
  assert.is(question.content['prompt'], 'who? ');
  client.send('stdin', 'input_reply', { value: 'Eve', status: 'ok' }, {}, question.header);
  assert.is((await asking.done)['status'], 'ok');
  // Jedi fills its empty cache first, which takes over a minute on a busy machine.
  const wanted = { code: 'some', cursor_pos: 4 };
  const complete = await client.ask('shell', 'complete_request', wanted, 300_000);
  const { matches } = complete.content as { matches: string[] };
  assert.ok(matches.includes('someone'), JSON.stringify(complete.content).slice(0, 500));
  const inspect = await client.ask('shell', 'inspect_request', {
    code: 'someone',
    cursor_pos: 7,
    detail_level: 0,
  });
  assert.is(inspect.content['found'], true);
  const info = await client.ask('shell', 'kernel_info_request');
  assert.is((info.content['language_info'] as { name: string }).name, 'python');
  const history = await client.ask('shell', 'history_request', {
    hist_access_type: 'tail',
    n: 10,
    output: false,
    raw: true,
  });
  const inputs = (history.content['history'] as [number, number, string][]).map(
    ([, , code]) => code,
  );
  assert.ok(inputs.includes('someone = "Ada"'), inputs.join('|'));
});

live('variables follow the kernel when every cell runs on another replica', async () => {
  const { client, id } = await system.notebook();
  await system.until('all replicas are ready', async () => {
    const { replicas } = await system.kernel(id);
    return replicas.length === 3 && replicas.every(({ process }) => process === 'ready');
  });
  await system.fault({ fault: 'move-every-cell', on: true });
  try {
    const executors = new Set<string>();
    await client.run('data = {"n": [0]}\nalias = data["n"]\nclass A:\n    x = 1\na = A()');
    for (let cell = 1; cell <= 6; cell++) {
      const { reply } = await client.run(`alias.append(${cell}); A.x += 1\nimport os\nos.getpid()`);
      assert.is(reply['status'], 'ok');
      assert.is(reply['execution_count'], cell + 1);
      executors.add((await system.kernel(id)).executor);
    }
    assert.ok(executors.size >= 2, [...executors].join(' '));
    assert.is((await client.run('print(data, a.x)')).text, "{'n': [0, 1, 2, 3, 4, 5, 6]} 7\n");
  } finally {
    await system.fault({ fault: 'move-every-cell', on: false });
  }
});

live('restart empties the kernel, keeps the connection, and counts from one', async () => {
  const { client, id } = await system.notebook();
  await client.run('x = 1');
  const response = await system.fetch(`/api/kernels/${id}/restart`, { method: 'POST' });
  assert.is(response.status, 200);
  const { reply } = await client.run('x');
  assert.is(reply['ename'], 'NameError');
  assert.is(reply['execution_count'], 1);
});

live('nbos status --json has the documented fields', async () => {
  const { client, id } = await system.notebook();
  await client.run('f = open("/dev/null")\ny = 2');
  const listed = await system.nbos(['status', '--json']);
  assert.is(listed.status, 0, listed.stderr);
  const status = JSON.parse(listed.stdout);
  assert.type(status.gateway.pid, 'number');
  assert.is(status.hosts.length, 4);
  for (const host of status.hosts) {
    assert.equal(
      [typeof host.id, typeof host.pid, host.up, host.gpus],
      ['string', 'number', true, 2],
    );
    assert.type(host.gpusCommitted, 'number');
  }
  const kernel = status.kernels.find((each: { id: string }) => each.id === id);
  assert.is(kernel.replicas.length, 3);
  assert.ok(kernel.replicas.some((replica: { id: string }) => replica.id === kernel.executor));
  for (const replica of kernel.replicas) {
    assert.type(replica.applied, 'number');
    assert.ok(['leader', 'follower'].includes(replica.role), replica.role);
    assert.ok(status.hosts.some((host: { id: string }) => host.id === replica.host));
  }
  assert.equal(
    kernel.unreplicated.map(({ name }: { name: string }) => name),
    ['f'],
  );
});

live('nbos.output() shows the output of an earlier cell again, folded', async () => {
  const { client } = await system.notebook();
  await client.run('import time\nfor i in range(3):\n    print(i, end="\\r", flush=True)\n42');
  for (const code of ['import nbos\nnbos.output(1)', 'nbos.output(-2)', 'nbos.output()']) {
    const { outputs } = await client.run(code);
    const shown = outputs.filter(({ header }) => /stream|display_data/.test(header.msg_type));
    assert.is(textOf(shown), '242', code);
  }
});

live('a deleted kernel is gone with its processes', async () => {
  const { id } = await system.notebook();
  const { replicas } = await system.kernel(id);
  const { isAlive } = await import('./system.ts');
  assert.is((await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' })).status, 204);
  assert.is((await system.fetch(`/api/kernels/${id}`)).status, 404);
  await system.until('its processes are gone', async () =>
    replicas.every(({ pid }) => pid === 0 || !isAlive(pid)),
  );
});

test.run();
