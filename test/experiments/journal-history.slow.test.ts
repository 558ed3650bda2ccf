import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { START_SLACK_MS } from '../../core/record/legacy-cell-run-matcher.ts';
import type { PastCell } from '../../core/record/recorded-run-history.ts';
import { REPLAY_DIVERGED_TEXT } from '../../core/record/replay-check.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import {
  journalPartHistory,
  linesWithHistory,
  parseJournal,
  replayJournalPart,
  whyReplayDiverges,
} from '../../experiments/fidelity/read-journal.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { followed } from '../web/followed.ts';
import { recordedJournal } from './recorded-journal.ts';

/** More work than the hosts have room for, so that cells wait and overtake each other. */
const TRACE = synthesize({ profile: 'adobe-15s', sessions: 30, hours: 12, seed: 3 });
const FAULTS = { containerCrashPerDay: 6, hostLossPerDay: 2, retryAborted: false };

async function partOf(policy: string, options: PartialConfig, hasDecisions: boolean) {
  const [part] = await parseJournal(recordedJournal(TRACE, policy, options, hasDecisions), 'j');
  return part!;
}

function timesOf(cell: PastCell): string {
  return [cell.session, cell.cell, cell.steps[CELL_STEP_INDEX.run], cell.endedAt].join();
}

test('journalPartHistory gives the same cells as a replay of the scheduler', async () => {
  const part = await partOf('notebookos', FAULTS, true);
  const { cells } = journalPartHistory(part);
  let replies = 0;
  replayJournalPart(part, {
    watch: () => undefined,
    before: () => undefined,
    after: ({ at }, effects) => {
      for (const effect of effects) {
        if (effect.kind !== 'reply') continue;
        replies++;
        const { execution, status } = effect;
        const past = cells.find((c) => c.session === effect.session && c.cell === effect.cell)!;
        const whole: Record<string, unknown> = { ...execution, status, endedAt: at };
        for (const [name, value] of Object.entries(past)) assert.equal(value, whole[name], name);
      }
    },
  });
  assert.is(replies, cells.length);
  assert.ok(cells.some(({ status }) => status === 'aborted'));
});

for (const policy of ['notebookos', 'reservation', 'batch-fcfs', 'lcp'])
  test(`${policy}: a journal without decisions gives every cell its times`, async () => {
    const truth = journalPartHistory(await partOf(policy, {}, true));
    const { cells, uncertain } = journalPartHistory(await partOf(policy, {}, false));
    assert.ok(cells.some(({ steps }) => steps[CELL_STEP_INDEX.queue]! > 60_000));
    assert.equal(cells.map(timesOf), truth.cells.map(timesOf));
    for (const [index, cell] of cells.entries())
      assert.ok(Math.abs(startDelayMs(cell) - startDelayMs(truth.cells[index]!)) <= START_SLACK_MS);
    assert.is(uncertain, 0);
  });

test('without recorded decisions, journalPartHistory counts the cells that are uncertain', async () => {
  const options = { ...FAULTS, hosts: 10 };
  const truth = journalPartHistory(await partOf('notebookos', options, true)).cells;
  const { cells, uncertain, missing } = journalPartHistory(
    await partOf('notebookos', options, false),
  );
  assert.ok(truth.some(({ status }) => status === 'aborted'));
  const right = new Set(truth.map(timesOf));
  const completed = cells.filter(({ status }) => status === 'completed');
  const wrong = completed.filter((cell) => !right.has(timesOf(cell))).length;
  assert.ok(wrong <= uncertain && uncertain < completed.length / 10, `${wrong} ${uncertain}`);
  assert.match(missing, /cells without an outcome: \d+/);
});

test('whyReplayDiverges accepts a replay only if every event is confirmed', async () => {
  const [old, now] = [await partOf('lcp', {}, false), await partOf('lcp', {}, true)];
  const unhashed = (part: typeof old) => ({
    ...part,
    lines: part.lines.filter(({ t }) => t !== 'effects'),
  });
  assert.is(whyReplayDiverges(old), '');
  assert.match(whyReplayDiverges(unhashed(old)), 'without a hash');
  assert.is(whyReplayDiverges(unhashed(now)), '');
  const lines = unhashed(now).lines.map((line) =>
    JSON.parse(JSON.stringify(line).replace(/("kind":"run",.*"host":)0/, '$11')),
  );
  assert.is(whyReplayDiverges({ ...now, lines }), REPLAY_DIVERGED_TEXT);
});

test('the dashboard falls back to the record for a journal part that cannot be replayed', async () => {
  const { start, lines, config } = await partOf('notebookos', {}, true);
  const shown = async (earlier: typeof start) => {
    const text = [earlier, ...lines].map((line) => JSON.stringify(line)).join('\n');
    const [part] = await parseJournal(text, 'j');
    const converted = [earlier, ...linesWithHistory(part!)];
    const { at } = await followed([{ name: 'a', fromMs: start.epochMs, lines: converted }]);
    const { note, totals, hosts, gpuUsage } = await at(start.epochMs + 6 * 3_600_000);
    const held = hosts.map(
      ({ id }) =>
        gpuUsage.gpus.filter(
          ({ host, holders }) => host === id && holders.some(({ state }) => state === 'running'),
        ).length,
    );
    return { note, totals, held };
  };
  const repeated = await shown(start);
  assert.is(repeated.note, '');
  assert.ok(repeated.totals.running > 1);
  for (const earlier of [
    { ...start, config: { ...config, placement: 'most-loaded' } },
    { ...start, policy: '/gone/mine.ts' },
  ]) {
    const recorded = await shown(earlier);
    assert.match(recorded.note, /^From the record alone/);
    assert.equal({ ...recorded, note: '' }, repeated);
  }
});

test.run();
