import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { Registry } from 'prom-client';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DELAY_REASONS } from '../../../../core/delay-reasons.ts';
import type { SchedulerEvent } from '../../../../core/events.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import type { JournalLine } from '../../../../core/record/journal.ts';
import { SchedulerCore } from '../../../../core/scheduler.ts';
import {
  journalPartHistory,
  parseJournal,
  replayJournalPart,
} from '../../../../experiments/fidelity/read-journal.ts';
import type {
  ControlPlane,
  ControlPlaneObservers,
} from '../../../../live/gateway/control/control-plane.ts';
import { type JournalLimits, JournalRecorder } from '../../../../live/gateway/record/journal.ts';
import { registerGatewayMetrics } from '../../../../live/gateway/record/metrics.ts';
import { RunReportWriter } from '../../../../live/gateway/record/run-report-writer.ts';
import { mergeRecordings } from '../../../../sim/recorded/merge-recordings.ts';
import { readReport, readRun } from '../../../../traces/runs/run-folder.ts';
import {
  Client,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  until,
} from '../control/control-plane-kit.ts';

const log = pino({ level: 'silent' });
let folder: string;
let kit: Kit;
let journal: JournalRecorder;
let record: RunReportWriter;
let metrics: Registry;
let endMetrics: () => void;
let limits: Partial<JournalLimits> = {};

test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-record-'));
  metrics = new Registry();
  kit = startKit({ witness: witnessOf });
});

async function startAgain(journalLimits: Partial<JournalLimits>): Promise<void> {
  endMetrics();
  stopKit(kit);
  await journal.close();
  rmSync(folder, { recursive: true });
  mkdirSync(folder);
  metrics = new Registry();
  limits = journalLimits;
  kit = startKit({ witness: witnessOf });
  limits = {};
}

function witnessOf(controlPlane: ControlPlane): Partial<ControlPlaneObservers> {
  const { loop, table, hosts } = controlPlane;
  const { core, epochMs } = loop;
  journal = new JournalRecorder({ folder, policy: 'notebookos', core, epochMs, log, limits });
  record = new RunReportWriter({ folder, policy: 'notebookos', version: '0', loop, log });
  const { observe, end } = registerGatewayMetrics({
    registry: metrics,
    loop,
    table,
    hosts,
    refused: () => 0,
  });
  endMetrics = end;
  return {
    observers: [
      (event, effects) => journal.append(event, effects),
      (event, effects) => record.after(event, effects),
      observe,
    ],
    named: ({ id, session, meta }) =>
      journal.session({ t: 'session', session, kernel: id, user: meta.userId, path: '', name: '' }),
  };
}

test.after.each(async () => {
  endMetrics();
  stopKit(kit);
  await journal.close();
  rmSync(folder, { recursive: true });
});

/** A few cells: completed, failed, aborted with their host. */
async function work(): Promise<string> {
  const kernel = await create(kit);
  const live = kit.controlPlane.table.get(kernel)!;
  record.named(live.session, kernel, 'ann');
  const client = new Client('s').attach(kit.controlPlane, kernel);
  for (const code of ['print 1', 'fail', 'slow 30']) await client.reply(client.run(code));
  const lost = client.run('hang');
  await until(() => live.running !== undefined, 'it runs');
  kit.agents.kill(live.members.get(live.executor)!.host);
  await client.reply(lost);
  await client.reply(client.run('print 1'));
  return kernel;
}

const parsed = (line: string): unknown => JSON.parse(line);

async function linesOf(source: JournalRecorder): Promise<JournalLine[]> {
  const lines: JournalLine[] = [];
  for await (const line of source.lines()) lines.push(line);
  return lines;
}

test('replaying a journal through SchedulerCore gives the same effects', async () => {
  await work();
  const lines = await linesOf(journal);
  const [start] = lines;
  if (start?.t !== 'start') throw new Error('the first line is no start');
  const core = SchedulerCore.create(start.config, notebookosPolicy);
  const hash = createHash('sha256');
  let events = 0;
  for (const line of lines) {
    if (line.t === 'event') {
      hash.update(`${JSON.stringify(core.step(line.event))}\n`);
      events++;
    } else if (line.t === 'effects') {
      assert.is(line.events, events);
      assert.is(line.hash, hash.copy().digest('hex'));
    }
  }
  const kinds = new Set(lines.flatMap((line) => (line.t === 'event' ? [line.event.kind] : [])));
  for (const kind of ['cell-submitted', 'execution-replied', 'host-lost', 'container-started'])
    assert.ok(kinds.has(kind as SchedulerEvent['kind']), kind);
});

test('the journal starts a new part at partBytes, and every part replays on its own', async () => {
  await startAgain({ partBytes: 4_000 });
  await work();
  const lines = await linesOf(journal);
  const starts = lines.flatMap((line) => (line.t === 'start' ? [line] : []));
  assert.ok(starts.length > 3, `${starts.length} parts`);
  const text = lines.map((line) => JSON.stringify(line)).join('\n');
  const parts = await parseJournal(`${text}\n`, 'journal');
  for (const part of parts) {
    const { isSame, compared } = replayJournalPart(part);
    assert.ok(isSame);
    assert.is(compared, part.events.length);
  }
  const last = parts.at(-1)!;
  assert.ok(last.sessions.size > 0, 'names of open sessions are in each part');
});

test('what users did is found in all parts together, each cell once', async () => {
  await startAgain({ partBytes: 4_000 });
  const kernel = await work();
  const lines = await linesOf(journal);
  const text = lines.map((line) => JSON.stringify(line)).join('\n');
  const { sessions } = mergeRecordings(
    (await parseJournal(`${text}\n`, 'journal')).map(journalPartHistory),
  );
  const [session] = sessions.values();
  assert.equal([sessions.size, session!.id, session!.user], [1, kernel, 'ann']);
  assert.is(session!.cells.length, 5);
  assert.ok(session!.cells.every(({ repliedAt }) => repliedAt > 0));
  assert.ok(session!.cells.some(({ runMs }) => runMs > 0));
});

test('the journal says where and why each cell ran, without a scheduler', async () => {
  await work();
  const text = (await linesOf(journal)).map((line) => `${JSON.stringify(line)}\n`).join('');
  const { cells, hosts } = journalPartHistory((await parseJournal(text, 'journal')).at(-1)!);
  assert.is(cells.length, 5);
  assert.equal(new Set(cells.map(({ status }) => status)), new Set(['completed', 'aborted']));
  for (const { status, reason, ranOn } of cells) {
    assert.ok(Object.hasOwn(DELAY_REASONS, reason), reason);
    assert.ok(status === 'aborted' || hosts.some(({ host }) => host === ranOn));
  }
});

test('a journal that could not be written goes on once it can', async () => {
  await startAgain({ againMs: 20 });
  // Before its first lines are written.
  rmSync(folder, { recursive: true });
  const kernel = await create(kit);
  await pause(100);
  mkdirSync(folder);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  for (let cell = 0; cell < 5; cell++) {
    await client.reply(client.run('print 1'));
    await pause(30);
  }
  const lines = await linesOf(journal);
  const [start] = lines;
  assert.ok(start?.t === 'start' && start.snapshot !== undefined);
  assert.ok(lines.some((line) => line.t === 'event'));
});

test('parts of earlier starts are kept, up to a size; a torn last line is left out', async () => {
  const { core } = kit.controlPlane.loop;
  writeFileSync(join(folder, '1.ndjson'), '{"t":"effects","events":0,"hash":"a"}\n{"t":"eve');
  writeFileSync(join(folder, '2.ndjson'), '{"t":"effects","events":0,"hash":"b"}\n');
  const [first, second] = await linesOf(journal);
  assert.equal(
    [first, second].map((line) => line?.t === 'effects' && line.hash),
    ['a', 'b'],
  );
  // The run folder gets the same, as it is on disk.
  let copy = '';
  for await (const lines of journal.pieces()) copy += lines;
  assert.ok(copy.startsWith('{"t":"effects","events":0,"hash":"a"}\n{"t":"effects"'));
  const copied = copy.trim().split('\n').map(parsed);
  assert.equal(copied, (await linesOf(journal)).slice(0, copied.length));
  const options = { folder, policy: 'x', core, epochMs: 3, log };
  const next = new JournalRecorder({ ...options, limits: { keepBytes: 40 } });
  assert.not.ok(readdirSync(folder).includes('1.ndjson'));
  await next.close();
});

test('the run has the columns of a simulated one', async () => {
  const kernel = await work();
  await record.write(journal);
  const run = readRun(join(folder, 'run'));
  assert.is(run['policy'], 'notebookos');
  const cells = await readReport(join(folder, 'run'), 'cells.csv');
  assert.equal(Array.from(cells.texts('status')), [
    'completed',
    'completed',
    'completed',
    'aborted',
    'completed',
  ]);
  assert.ok(Array.from(cells.texts('session_id')).every((id) => id === kernel));
  const delays = Array.from(cells.numbers('tct_ms'));
  assert.ok(delays.every((ms) => ms >= 0));
  const sessions = await readReport(join(folder, 'run'), 'sessions.csv');
  assert.equal(Array.from(sessions.texts('user_id')), ['ann']);
  assert.equal(Array.from(sessions.numbers('completed')), [4]);
  const hosts = await readReport(join(folder, 'run'), 'hosts.csv');
  assert.ok(Array.from(hosts.texts('end')).includes('lost'));
  assert.match(cells.texts('gpu_ids')[0]!, /^\d$/);
  const gpus = await readReport(join(folder, 'run'), 'gpus.csv');
  assert.ok(gpus.numbers('gpu').includes(0));
  assert.is(gpus.numbers('host').at(-1), -1);
});

test('metrics count cells by outcome, delays, hosts and turns of the loop', async () => {
  await work();
  const text = await metrics.metrics();
  assert.not.match(text, /^nbos_host_.* (nan|-1)$/im, 'unknown values are left out');
  const completed = text.matchAll(/nbos_cells_total\{status="completed",reason="[a-z-]+"\} (\d+)/g);
  assert.is(
    Array.from(completed, ([, count]) => Number(count)).reduce((a, b) => a + b),
    4,
  );
  assert.match(text, /nbos_cells_total\{status="aborted",reason="[a-z-]+"\} 1/);
  assert.match(text, /nbos_cell_delay_seconds_count 4/);
  assert.match(text, /nbos_hosts_up 3/);
  assert.match(text, /nbos_elections_total 5/);
  assert.match(text, /nbos_kernels 1/);
  assert.match(text, /nbos_loop_turn_seconds\{percentile="99\.9"\}/);
  assert.match(text, /nbos_loop_late_seconds\{percentile="99\.9"\}/);
  assert.is(text.match(/^nbos_host_lost\{host="h\d"\} 1$/gm)?.length, 1);
  assert.match(text, /^nbos_user_kernels\{user="\w+"\} 1$/m);
  assert.match(text, /^nbos_cells_longest_wait_seconds 0$/m);
});

test.run();
