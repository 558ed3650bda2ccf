// needs-debugger
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { missingEngines, startEngines } from '../../live/agent/container/engines.ts';
import { testWithPart } from '../../support/skip.ts';
import { JUPYTER_PYTHON, missingJupyter } from '../clients/python.ts';
import type { Message, NotebookClient } from './notebook-client.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const CELL = 'x += 1\ny = x * 2';
let sequence = 0;

/** Sends a request of the Debug Adapter Protocol, and returns the body of its response. */
async function debug<Body>(client: NotebookClient, command: string, given = {}): Promise<Body> {
  const request = { type: 'request', seq: ++sequence, command, arguments: given };
  const { content } = await client.ask('control', 'debug_request', request);
  assert.is(content['success'], true, `${command}: ${JSON.stringify(content)}`);
  return content['body'] as Body;
}

/** Stops before the second line of `CELL`, reads and changes `x`, and continues. */
async function debugCell(client: NotebookClient): Promise<void> {
  await debug(client, 'initialize', { adapterID: 'python3', pathFormat: 'path' });
  await debug(client, 'attach');
  const { sourcePath } = await debug<{ sourcePath: string }>(client, 'dumpCell', { code: CELL });
  await debug(client, 'setBreakpoints', {
    source: { path: sourcePath },
    breakpoints: [{ line: 2 }],
  });
  await debug(client, 'configurationDone');
  // Attaching runs code in the kernel, so the first cell after it looks at all variables.
  await client.run('pass');
  const cell = client.execute(CELL);
  const stopped = await client.next(({ content }) => content['event'] === 'stopped');
  const { threadId } = stopped.content['body'] as { threadId: number };
  type Trace = { stackFrames: { id: number; line: number }[] };
  const [frame] = (await debug<Trace>(client, 'stackTrace', { threadId })).stackFrames;
  assert.is(frame!.line, 2);
  const evaluate = (expression: string): Promise<{ result: string }> =>
    debug(client, 'evaluate', { expression, frameId: frame!.id, context: 'repl' });
  assert.is((await evaluate('x')).result, '2');
  await evaluate('x = 21');
  await evaluate('unnamed.append(2)');
  await debug(client, 'continue', { threadId });
  assert.is((await cell.done)['status'], 'ok');
}

async function debugCellWithPdb(client: NotebookClient): Promise<void> {
  const cell = client.execute('import pdb\npdb.set_trace()\ny = 42', { allowStdin: true });
  const answered = new Set<Message>();
  for (const value of ['!x = 21', '!unnamed.append(2)', 'continue']) {
    const prompt = await client.next((each) => each.channel === 'stdin' && !answered.has(each));
    answered.add(prompt);
    client.send('stdin', 'input_reply', { value }, {}, prompt.header);
  }
  assert.is((await cell.done)['status'], 'ok');
}

async function debugsAndSaves(words: readonly string[], change = debugCell): Promise<void> {
  const system = await System.up([...NO_POOL, '--hosts', '1', ...words, ...LONG_HOST_TIMEOUT]);
  try {
    const { id, client } = await system.notebook();
    await client.run('x, unnamed = 1, [1]');
    const pid = async (): Promise<number> => (await system.kernel(id)).replicas[0]!.pid;
    const first = await pid();
    await change(client);
    // At once, since an idle kernel would look at all its variables anyway.
    system.kill(first);
    await system.until('a new process runs', async () => ![0, first].includes(await pid()));
    assert.is((await client.run('print(x, y, unnamed)')).text, '21 42 [1, 2]\n');
  } finally {
    await system.stop();
  }
}

testWithPart(test, missingJupyter, 'what the user changes at a breakpoint is saved', () =>
  debugsAndSaves(['--python', JUPYTER_PYTHON]),
);

testWithPart(
  test,
  missingJupyter,
  'variables that the user changes at a pdb breakpoint are saved',
  () => debugsAndSaves(['--python', JUPYTER_PYTHON], debugCellWithPdb),
);

testWithPart(
  test,
  missingEngines,
  'variables that the user changes at a breakpoint are saved in the default image',
  async () => {
    const engines = await startEngines(1);
    try {
      await debugsAndSaves(['--docker', engines.all[0]!.engine, '--workspace', engines.folder]);
    } finally {
      engines.stop();
    }
  },
);

test.run();
