import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../core/errors.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { CELL_STEPS } from '../../core/state/execution.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { CellRow } from '../../web/model/cell-rows.ts';
import { chartSeriesOf } from '../../web/model/chart-series.ts';
import { JournalFollower } from '../../web/model/journal-follower.ts';
import type { WorkerToPageMessage } from '../../web/model/messages.ts';
import type { CellView, DashboardView } from '../../web/model/view-types.ts';
import { journalWithHistory, recordedJournal } from '../experiments/recorded-journal.ts';
import { cellRow } from './cell-row.ts';

const EPOCH_MS = 1_700_000_000_000;
const HOURS_MS = 3_600_000;

/** A small cluster on which many cells must wait. */
const TEXT = recordedJournal(
  synthesize({ profile: 'adobe-15s', sessions: 30, hours: 2, seed: 3 }),
  'notebookos',
  { replicas: 3, hosts: 3, gpusPerHost: 4, oversize: 'clip' },
);
const JOURNAL = journalWithHistory(TEXT);
const SESSIONS = JOURNAL.filter(({ t }) => t === 'session');
const EVENTS = JOURNAL.flatMap((line) => (line.t === 'event' ? [line.event] : []));

function follow(lines: JournalLine[]) {
  const told: WorkerToPageMessage[] = [];
  const clock = { now: EPOCH_MS + EVENTS.at(-1)!.at };
  const follower = new JournalFollower({
    list: async () => [{ name: 'a', fromMs: EPOCH_MS }],
    lines: async () => lines,
    notify: (message) => told.push(message),
    now: () => clock.now,
  });
  const tick = async (): Promise<DashboardView> => {
    clock.now += 1_000;
    await follower.tick();
    return told.findLast(({ view }) => view !== undefined)!.view!;
  };
  follower.heartbeat(clock.now);
  return { follower, told, tick };
}

const sum = (values: readonly number[]): number => values.reduce((all, each) => all + each, 0);

test('the journal follower shows who holds each GPU at any chosen moment', async () => {
  const { follower, tick } = follow(JOURNAL);
  follower.take('a', JOURNAL);
  const last = await tick();
  assert.is(last.isPast, false);
  assert.is(last.hosts.length, 3);
  let ran = 0;
  for (const minutes of [80, 20, 21, 45]) {
    follower.asked({ moment: EPOCH_MS + minutes * 60_000 });
    const { gpuUsage, notebooks, totals, isPast, at } = await tick();
    assert.ok(isPast);
    assert.is(at, EPOCH_MS + minutes * 60_000);
    const held = gpuUsage.gpus.flatMap(({ holders }) =>
      holders.filter(({ state }) => state === 'running'),
    );
    assert.is(held.length, totals.boundGpus);
    const running = notebooks.filter(({ state }) => state.is === 'running');
    assert.equal(new Set(held.map(({ kernel }) => kernel)), new Set(running.map(({ id }) => id)));
    ran += held.length;
    const open = EVENTS.filter((event) => event.at <= minutes * 60_000);
    const count = (kind: string): number => open.filter((event) => event.kind === kind).length;
    assert.is(totals.notebooks, count('session-opened') - count('session-closed'));
  }
  assert.ok(ran > 0);
  follower.asked({ moment: -1 });
  assert.is((await tick()).isPast, false);
});

test('a cell view has all its steps, and lists the hosts that refused the cell', async () => {
  const { follower, tick } = follow(JOURNAL);
  follower.take('a', JOURNAL);
  const cells: CellView[] = [];
  for (const line of SESSIONS) {
    follower.asked({ chosen: line.t === 'session' ? line.kernel : '' });
    cells.push(...(await tick()).cells);
  }
  assert.is(cells.length, EVENTS.filter(({ kind }) => kind === 'cell-submitted').length);
  for (const { submittedAt, endedAt, steps } of cells)
    assert.is(sum(steps.map(({ ms }) => ms)), endedAt - submittedAt);
  const waited = cells.filter(({ refusals }) => refusals.length > 0);
  assert.ok(waited.length > 0);
  for (const { refusals } of waited) assert.is(refusals.length, 3, 'all hosts have refused');
  assert.ok(waited.some(({ refusals }) => refusals.some(({ why }) => why === 'idle-gpus')));
});

test('the chart adds up to what the scheduler has counted', async () => {
  const { follower, told, tick } = follow(JOURNAL);
  follower.take('a', JOURNAL);
  follower.asked({ span: 100 * HOURS_MS });
  await tick();
  const { chart } = told.findLast((message) => message.chart !== undefined)!;
  const { times, provisioned, bound, oracle, totals } = chart!;
  const hours = (times[1]! - times[0]!) / 3600;
  assert.ok(Math.abs(sum(provisioned) * hours - totals.provisionedGpuHours) < 0.01);
  assert.ok(totals.heldGpuHours > 0 && totals.heldGpuHours < totals.reservedGpuHours);
  // User code runs while its GPUs are bound, which takes a little longer.
  const share = sum(oracle) / sum(bound);
  assert.ok(share > 0.9 && share <= 1, `${share}`);
});

test('a cell that still runs counts as needed from its submission on', async () => {
  const runs = JOURNAL.findIndex((line) => line.t === 'event' && line.event.at > HOURS_MS);
  const { follower, told, tick } = follow(JOURNAL.slice(0, runs));
  follower.take('a', JOURNAL.slice(0, runs));
  follower.asked({ span: 100 * HOURS_MS });
  const { totals } = await tick();
  const { chart } = told.findLast((message) => message.chart !== undefined)!;
  assert.ok(totals.boundGpus > 0);
  assert.ok(sum(chart!.oracle) / sum(chart!.bound) > 0.9);
});

test('the journal follower skips an inconsistent journal until its next part', async () => {
  const { follower, told, tick } = follow(JOURNAL);
  follower.take(
    'a',
    JOURNAL.filter(({ t }) => t !== 'history'),
  );
  assert.match(told.at(-1)!.trouble!, /is inconsistent/);
  follower.take('b', JOURNAL);
  assert.is(told.at(-1)!.trouble, '');
  assert.is((await tick()).hosts.length, 3);
  const [start] = JOURNAL;
  try {
    follower.take('c', [{ ...start, v: 99 } as JournalLine]);
    assert.unreachable();
  } catch (error) {
    assert.is((error as NbosError).code, 'format-version');
  }
  const before = told.length;
  follower.take('c', JOURNAL.slice(1, 50));
  assert.is(told.length, before, 'what follows is not taken for a part that it can read');
});

test("the wait behind a notebook's own earlier cell is no delay of the cluster", () => {
  // Both cells are submitted at once. Each waits 1 s for the cluster, and runs for 60 s.
  const cells = [1_000, 62_000].map((waitMs, cell): CellRow => {
    const steps = CELL_STEPS.map((step) =>
      step === 'queue' ? waitMs : step === 'run' ? 60_000 : 0,
    );
    const times = { submittedAt: 0, endedAt: waitMs + 60_000, steps };
    return cellRow({ cell, need: defaultResourcesForGpus(1_000), ...times });
  });
  const { totals, oracle } = chartSeriesOf(
    [{ epochMs: 0, samples: [], sessions: [], cells }],
    0,
    200_000,
  );
  assert.equal([totals.delay, Math.max(...oracle)], [1, 1]);
});

test('chartSeriesOf counts one unfinished cell per notebook as GPU demand until now', () => {
  const cell = (session: number) => cellRow({ session, need: defaultResourcesForGpus(2_000) });
  const none = { provisionedGpuMs: 0, boundGpuMs: 0, allocatedGpuMs: 0, demandedGpuMs: 0 };
  const stretch = (times: number[], sessions: number[]) => ({
    epochMs: 0,
    sessions: [],
    cells: [],
    active: sessions.map(cell),
    samples: times.map((at) => ({ ...none, at })),
  });
  const stretches = [stretch([0, 2_000], [0]), stretch([2_000, 4_000], [0, 1, 1])];
  assert.equal([...new Set(chartSeriesOf(stretches, 0, 4_000).oracle)], [4]);
});

test.run();
