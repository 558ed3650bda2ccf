import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import type { JournalLine } from '../../../../core/record/journal.ts';
import { SchedulerCore } from '../../../../core/scheduler.ts';
import { JournalRecorder } from '../../../../live/gateway/record/journal.ts';
import { buildRunConfig } from '../../../../sim/policy-file.ts';
import { dataFile } from '../../../traces/scratch.ts';
import { pause, until } from '../control/control-plane-kit.ts';
import { type Served, served } from './http-server.ts';

const EPOCH_MS = 1_700_000_000_000;
const PART_EVENTS = 200;
let folder: string;
let http: Served;
let core: SchedulerCore;
let journal: JournalRecorder;

test.before.each(async () => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-stream-'));
  core = SchedulerCore.create(buildRunConfig(notebookosPolicy, { hosts: 3 }), notebookosPolicy);
  const limits = { partEvents: PART_EVENTS };
  const log = pino({ level: 'silent' });
  journal = new JournalRecorder({
    folder,
    policy: '/home/op/mine.ts',
    core,
    epochMs: EPOCH_MS,
    log,
    limits,
  });
  http = await served({ limits: { streams: 3, streamsPerUser: 2, streamBeatMs: 50 } }, true);
  http.admin.parts = journal.parts;
  happen(1);
});

test.after.each(async () => {
  await http.stop();
  await journal.close();
  rmSync(folder, { recursive: true });
});

function happen(events: number): void {
  for (let left = events; left > 0; left--) {
    const event = { kind: 'batch-ended', at: core.state.now + 10 } as const;
    journal.append(event, core.step(event));
  }
}

interface Reader {
  readonly lines: JournalLine[];
  text: string;
  id: string;
  status: number;
  leave(): void;
}

/** What a browser does with the stream. */
async function open(token = http.token, from = ''): Promise<Reader> {
  const leaving = new AbortController();
  const response = await http.ask('/nbos/stream', {
    headers: { authorization: `token ${token}`, 'last-event-id': from },
    signal: leaving.signal,
  });
  const leave = (): void => leaving.abort();
  const reader: Reader = { lines: [], text: '', id: '', status: response.status, leave };
  const read = async (): Promise<void> => {
    let rest = '';
    for await (const piece of response.body!) {
      const events = (rest + Buffer.from(piece).toString()).split('\n\n');
      rest = events.pop()!;
      for (const event of events) {
        reader.text += event;
        const [, id, data] = /^id: (.*)\ndata: (.*)$/.exec(event) ?? [];
        if (data === undefined) continue;
        reader.id = id!;
        reader.lines.push(...(JSON.parse(data) as JournalLine[]));
      }
    }
  };
  read().catch(() => undefined);
  return reader;
}

/** Resolves when there is a place for one more page. */
async function letIn(token: string): Promise<void> {
  while ((await open(token)).status !== 200) await pause(5);
}

const events = ({ lines }: Reader): number => lines.filter(({ t }) => t === 'event').length;

test('the journal stream starts at the last snapshot, and resumes after a reconnect', async () => {
  happen(2 * PART_EVENTS + 20);
  await journal.flush();
  const page = await open();
  await until(() => events(page) === 21, 'the last part');
  const [start] = page.lines;
  assert.ok(start?.t === 'start' && start.snapshot !== undefined);
  happen(5);
  await until(() => events(page) === 26, 'what is new');
  page.leave();
  happen(PART_EVENTS);
  const again = await open(http.token, page.id);
  await until(() => events(again) === PART_EVENTS, 'what came meanwhile, once');
  assert.is(again.lines.filter(({ t }) => t === 'start').length, 1, 'also of the next part');
  happen(3 * PART_EVENTS);
  await journal.flush();
  const late = await open(http.token, page.id);
  await until(() => late.lines.length > 0, 'it begins anew');
  assert.is(late.lines[0]!.t, 'start', 'a page that was away for long begins at a snapshot');
  again.leave();
  late.leave();
});

test('users see no names of others, nor folders of the operator; totals are whole', async () => {
  const { token } = await http.users.add('ann', false);
  const page = await open(token);
  const named = { t: 'session', path: 'secret.ipynb', name: '', kernel: 'k' } as const;
  journal.session({ ...named, session: 1, user: 'bob' });
  journal.session({ ...named, session: 2, user: 'ann', path: 'own.ipynb' });
  happen(PART_EVENTS + 1);
  await journal.flush();
  const parts = await (await http.ask('/nbos/parts')).json();
  assert.is(parts.length, 2);
  await until(() => events(page) === PART_EVENTS + 2, 'every event');
  const headers = { authorization: `token ${token}` };
  const whole = await (await http.ask(`/nbos/parts/${parts[0].name}`, { headers })).text();
  for (const text of [page.text, whole]) {
    assert.match(text, 'own.ipynb');
    assert.match(text, '"policy":"mine.ts"');
    assert.not.match(text, 'secret');
    assert.not.match(text, '/home/op');
  }
  const admins = await (await http.ask(`/nbos/parts/${parts[0].name}`)).text();
  assert.match(admins, 'secret.ipynb');
  assert.is((await http.ask('/nbos/parts/..%2Fx')).status, 404);
  page.leave();
});

test("a part of an earlier release is served with history lines, and without others' names", async () => {
  const file = dataFile('releases/64d6b1c2/recorded-parts/1799404721542.ndjson');
  const copy = join(folder, '1000.ndjson');
  cpSync(file, copy);
  const { token } = await http.users.add('ann', false);
  const headers = { authorization: `token ${token}` };
  const anns = await (await http.ask('/nbos/parts/1000', { headers })).text();
  const admins = await (await http.ask('/nbos/parts/1000')).text();
  for (const text of [anns, admins]) assert.match(text, /^\{"t":"cell",.*"status":"completed"/m);
  assert.match(admins, '.ipynb');
  assert.not.match(anns, /\.ipynb|"admin/);
  const stored = readFileSync(copy, 'utf8');
  assert.is(stored, readFileSync(file, 'utf8'));
  for (const line of stored.split('\n')) assert.ok(admins.includes(line), line);
});

test('open streams are limited per user and in total, and close when their user is removed', async () => {
  const { token } = await http.users.add('ann', false);
  const pages = [await open(token), await open(token)];
  assert.is((await open(token)).status, 503);
  assert.is((await open()).status, 200);
  const { token: other } = await http.users.add('bob', false);
  assert.is((await open(other)).status, 503);
  pages[0]!.leave();
  await letIn(token);
  await http.ask('/nbos/tokens/ann', { method: 'DELETE' });
  await letIn(other);
});

test('an idle stream has a heartbeat, so that a page knows that the gateway is there', async () => {
  const page = await open();
  await until(() => /event: beat\ndata: \d+/.test(page.text), 'a beat');
  page.leave();
});

test.run();
