import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { journalPartsSince } from '../../../../cli/live/replay/actions.ts';
import { NbosError } from '../../../../core/errors.ts';
import { POLICIES } from '../../../../core/policies/index.ts';
import type { KernelListener } from '../../../../live/client/remote-kernel.ts';
import { WorkloadClock } from '../../../../live/client/replay/clock.ts';
import {
  assertSessionsFitHost,
  buildReplaySessions,
  planTensorSizes,
} from '../../../../live/client/replay/plan.ts';
import { replayCellCode } from '../../../../live/client/replay/replayed-cell-code.ts';
import {
  playSession,
  type ReplayKernel,
  type ReplaySession,
} from '../../../../live/client/replay/session-player.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { parseHeader, parseObject } from '../../../../live/protocol/jupyter/json-fields.ts';
import { buildDisplayNote } from '../../../../live/protocol/jupyter/user-notes.ts';
import { buildRunConfig } from '../../../../sim/policy-file.ts';
import { TraceBuilder } from '../../../../traces/native/trace-builder.ts';
import { refuses, runNbos, works } from '../../../cli/live/run-nbos.ts';
import { inFolder, TIRESIAS } from '../../../cli/nbos.ts';
import { FakeGateway } from '../fake-gateway.ts';

const shape = (gpus: number) => ({
  cpuMillis: 1_000,
  memoryMb: 1_000,
  gpuMillis: 1_000 * gpus,
  vramMb: 0,
});

function smallTrace() {
  const builder = new TraceBuilder();
  const session = builder.addSession({ id: 'a', startMs: 1_000, endMs: 20_000 });
  builder.addCell({ session, submitMs: 2_000, durationMs: 3_000, shape: shape(2) });
  builder.addCell({ session, submitMs: 9_000, durationMs: 1_000, shape: shape(1) });
  builder.addSession({ id: 'b', startMs: 5_000, endMs: 6_000, shape: shape(4) });
  return builder.build({ name: 'small', source: 'test' });
}

test('users think as long as in the trace', () => {
  const sessions = buildReplaySessions(smallTrace(), Number.POSITIVE_INFINITY);
  assert.equal(sessions, [
    {
      id: 'a',
      user: 'a',
      tensorMb: 0,
      openAtMs: 1_000,
      cells: [
        { index: 0, thinkMs: 1_000, durationMs: 3_000, gpus: 2 },
        { index: 1, thinkMs: 4_000, durationMs: 1_000, gpus: 1 },
      ],
      closeAfterMs: 10_000,
      gpus: 2,
    },
    { id: 'b', user: 'b', tensorMb: 0, openAtMs: 5_000, cells: [], closeAfterMs: 1_000, gpus: 4 },
  ]);
  assert.is(buildReplaySessions(smallTrace(), 1).length, 1);
  assertSessionsFitHost(sessions, 4);
  assert.throws(
    () => assertSessionsFitHost(sessions, 2),
    (error: NbosError) => error.code === 'trace-oversize',
  );
});

test('a cell sleeps for its time, also without PyTorch', () => {
  const code = `import time; slept = []; time.sleep = slept.append
${replayCellCode({ index: 3, gpus: 2 }, 1_250, 100)}
print(round(sum(slept), 3), cells_run, why_no_memory)`;
  // These flags hide installed packages.
  const printed = execFileSync('python3', ['-ISc', code], { encoding: 'utf8' });
  assert.is(printed, '1.25 4 PyTorch cannot be imported\n');
});

test("tensors have the trace's size, and warnings name each exception", () => {
  const builder = new TraceBuilder();
  for (const [at, gpuMemoryMb] of [3_000, undefined, 80_000].entries())
    builder.addSession({ id: `s${at}`, startMs: 0, endMs: 1, shape: shape(1), gpuMemoryMb });
  const trace = builder.build({ name: 'sized', source: 'test' });
  const { tensorsMb, warnings } = planTensorSizes(trace, 3, 10_000);
  assert.equal(tensorsMb, [2_500, 0, 8_500]);
  assert.match(warnings.join(), /no GPU memory for 1 session.*1 session is cut to 8500 MB/);
  assert.equal(planTensorSizes(trace, 2, 10_000, 5_000), {
    tensorsMb: [5_000, 5_000],
    warnings: [],
  });
  assert.equal(planTensorSizes(trace, 1, 0), {
    tensorsMb: [0],
    warnings: ['no host reports a real GPU, so cells allocate no GPU memory'],
  });
});

test('of a journal only what ran during the replay is kept', () => {
  const part = (epochMs: number) => `{"t":"start","epochMs":${epochMs}}\n{"t":"event"}\n`;
  const journal = part(10) + part(20) + part(30);
  assert.is(journalPartsSince(journal, 25), part(20) + part(30));
  assert.is(journalPartsSince(journal, 30), part(30));
});

interface Played {
  requests: { code: string; gpus: unknown }[];
  outcomes: string[];
  closed: number;
  notes: string[];
  states: string[];
}

/** Plays a session on a kernel that answers each request by `answer`. */
async function played(
  session: ReplaySession,
  answer: (kernel: KernelListener, header: Uint8Array) => void,
  signal = new AbortController().signal,
): Promise<Played> {
  const seen: Played = { requests: [], outcomes: [], closed: 0, notes: [], states: [] };
  const kernelFor = (listener: KernelListener): ReplayKernel => ({
    session: 's',
    send: (_channel, message) => {
      const metadata = parseObject(message.metadata) as { nbos: { gpus: unknown } };
      const code = String(parseObject(message.content)!['code']);
      seen.requests.push({ code, gpus: metadata.nbos.gpus });
      answer(listener, message.header);
    },
    close: () => {
      seen.closed++;
      return Promise.resolve();
    },
  });
  const clock = new WorkloadClock(1_000);
  clock.start();
  await playSession(session, {
    signal,
    clock,
    onState: (_, state, cell, reason) =>
      seen.states.push([state, cell?.index, reason].join(' ').trim()),
    replyTimeoutMs: 30,
    open: (_, listener) => Promise.resolve(kernelFor(listener)),
    onCell: (outcome) => seen.outcomes.push(outcome),
    onWarning: (text) => seen.notes.push(text),
    onNote: (text) => seen.notes.push(text),
  });
  return seen;
}

const reply = (kernel: KernelListener, parent: Uint8Array, status: string): void => {
  const header = newHeader('execute_reply', 'k');
  kernel.onMessage('shell', buildMessage({ header, parent, content: { status } }), header);
};

const SESSION = buildReplaySessions(smallTrace(), 1)[0]!;

test('cells run one after the other with their GPUs, then the session closes', async () => {
  const seen = await played(SESSION, (kernel, header) => {
    assert.is(parseHeader(header)!.msg_type, 'execute_request');
    setTimeout(() => reply(kernel, header, 'ok'), 2);
  });
  assert.equal(
    seen.requests.map(({ gpus }) => gpus),
    [2, 1],
  );
  assert.equal([seen.outcomes, seen.closed, seen.notes], [['ok', 'ok'], 1, []]);
});

test('the player records error replies and missing replies, and ignores foreign replies', async () => {
  let cell = 0;
  const seen = await played(SESSION, (kernel, header) => {
    reply(kernel, newHeaderBytes(), 'ok');
    if (cell++ === 0) reply(kernel, header, 'error');
  });
  assert.equal(seen.outcomes, ['error', 'lost']);
});

test('a cell waits only under a notice of that kind, whatever its text', async () => {
  const texts = { waiting: 'retrying after 5 s.\nAdvice.', over: 'woke.' };
  const seen = await played({ ...SESSION, cells: SESSION.cells.slice(0, 1) }, (kernel, parent) => {
    for (const kind of ['waiting', 'over'] as const) {
      const message = buildDisplayNote(
        { kind, text: texts[kind] },
        { parent, session: 'k', id: 'nbos-wait-1', isUpdate: false },
      );
      kernel.onMessage('iopub', message, parseHeader(message.header)!);
    }
    reply(kernel, parent, 'ok');
  });
  assert.equal(
    seen.states.filter((state) => /^waiting 0 /.test(state)),
    ['waiting 0 retrying after 5 s.'],
  );
});

test('a cell that could not allocate causes a warning', async () => {
  const seen = await played({ ...SESSION, tensorMb: 100 }, (kernel, parent) => {
    const header = newHeader('execute_reply', 'k');
    const why = { data: { 'text/plain': "'PyTorch finds no GPU'" } };
    const content = { status: 'ok', user_expressions: { why } };
    kernel.onMessage('shell', buildMessage({ header, parent, content }), header);
  });
  assert.match(seen.notes[0]!, 'no GPU memory, because PyTorch finds no GPU.');
});

const newHeaderBytes = (): Uint8Array =>
  buildMessage({ header: newHeader('execute_request', 'other') }).header;

test('aborting a replay closes the session at once, and records its cell as lost', async () => {
  const stop = new AbortController();
  const seen = await played(SESSION, () => stop.abort(), stop.signal);
  assert.equal([seen.outcomes, seen.closed, seen.requests.length], [['lost'], 1, 1]);
});

test('a kernel that is gone ends its session with a note', async () => {
  const seen = await played(SESSION, (kernel) =>
    kernel.onLost(new NbosError('kernel-unknown', 'it is gone')),
  );
  assert.equal([seen.outcomes, seen.closed], [[], 1]);
  assert.match(seen.notes[0]!, 'it is gone');
});

test('no cell waits for a kernel that was lost while its user thought', async () => {
  const cells = SESSION.cells.map((cell) => ({ ...cell, thinkMs: 20_000 }));
  const seen = await played({ ...SESSION, cells }, (kernel, header) => {
    reply(kernel, header, 'ok');
    kernel.onLost(new NbosError('kernel-unknown', 'it is gone'));
  });
  assert.equal([seen.requests.length, seen.outcomes], [1, ['ok']]);
  assert.match(seen.notes[0]!, 'it is gone');
});

test('a trace is played on a gateway, and its journal becomes a run folder', () =>
  inFolder(async (dir) => {
    const gateway = await FakeGateway.start();
    try {
      const policy = POLICIES['notebookos']!;
      const config = buildRunConfig(policy, { hosts: 2, gpusPerHost: 8, fixed: true });
      const lines = [
        { t: 'start', v: 1, policy: 'notebookos', config, epochMs: 0 },
        { t: 'event', event: { kind: 'cluster-started', at: 0 } },
      ];
      gateway.journal = `${lines.map((line) => JSON.stringify(line)).join('\n')}\n`;
      for (const host of gateway.status.hosts) host.gpus = 8;
      writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
      const trace = ['--trace', join(dir, 'mine.csv'), '--sessions', 'gaps'];
      const words = ['replay', ...trace, '--speed', '1000'];
      const out = join(dir, 'live');
      const { env } = gateway;
      const text = await works([...words, '--out', out, '--gateway', gateway.url], env);
      assert.match(text, /^3 sessions in .*: 6 cells ok, 0 failed, 0 without a reply$/m);
      const opened = gateway.asked.filter(
        ({ path, method }) => `${method} ${path}` === 'POST /api/sessions',
      );
      assert.is(opened.length, 3);
      assert.is(gateway.asked.filter(({ method }) => method === 'DELETE').length, 3);
      assert.is(readFileSync(join(out, 'journal.ndjson'), 'utf8'), gateway.journal);
      assert.is(JSON.parse(readFileSync(join(out, 'run.json'), 'utf8')).replay.ok, 6);
      await refuses([...words, '--out', out], env, /^file-exists: .*finished run/);
      for (const host of gateway.status.hosts) host.gpus = 1;
      const other = join(dir, 'other');
      await refuses([...words, '--out', other, '--quiet'], env, /^trace-oversize: session/);
      const wrong = await runNbos([...words, '--out', other, '--gateway', 'nowhere'], env);
      assert.match(wrong.stderr, /^usage: --gateway: expected a URL/);
      assert.not.ok(existsSync(other));
    } finally {
      await gateway.stop();
    }
  }));

test('nbos replay subcommands change the speed of a named workload, or stop it', async () => {
  const gateway = await FakeGateway.start();
  try {
    const cells = { total: 4, ok: 2, error: 0, lost: 0 };
    const workload = { name: 'big', trace: 't.csv', state: 'running', isPaused: true, cells };
    const body = { ...workload, reason: '', speed: 60, atMs: 90_000 };
    gateway.special.set('PATCH /nbos/workloads/big', { status: 200, body });
    gateway.special.set('GET /nbos/workloads', { status: 200, body: [body] });
    const { env } = gateway;
    assert.match(await works(['replay', 'list'], env), /^big +t\.csv +paused +60x .* 2 of 4$/m);
    await works(['replay', 'pause', 'big'], env);
    await works(['replay', 'speed', 'big', '--speed', '500'], env);
    await works(['replay', 'stop', 'big'], env);
    const sent = gateway.asked.filter(({ method }) => method === 'PATCH').map((each) => each.body);
    assert.equal(sent, [{ isPaused: true }, { speed: 500 }, { isStopped: true }]);
    await refuses(['replay', 'stop'], env, /^usage: replay stop: which workload\?/);
    await refuses(['replay', 'speed', 'big'], env, /^usage: replay speed: how fast\?/);
  } finally {
    await gateway.stop();
  }
});

test.run();
