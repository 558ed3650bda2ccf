import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { WorkloadClock } from '../../../../live/client/replay/clock.ts';
import { ReplayProgress } from '../../../../live/client/replay/progress.ts';
import type { ReplaySession } from '../../../../live/client/replay/session-player.ts';

const ALWAYS = new AbortController().signal;

test('WorkloadClock.until follows pauses and changes of speed', async () => {
  const clock = new WorkloadClock(1);
  let isOver = false;
  const waited = clock.until(3_600_000, ALWAYS).then((goesOn) => {
    isOver = true;
    return goesOn;
  });
  clock.start();
  clock.set(1, true);
  const stood = clock.at();
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.is(clock.at(), stood, 'a pause stops the time');
  assert.is(clock.rate, 0);
  assert.is(clock.speed, 1);
  assert.not.ok(isOver);
  // An hour passes within a few milliseconds.
  clock.set(1_000_000, false);
  assert.ok(await waited);
  assert.ok(clock.at() >= 3_600_000);
  assert.equal(
    clock.changes.map(({ rate }) => rate),
    [1, 0, 1_000_000],
  );
});

test('the times of the workload can be read back from the changes of speed', () => {
  const clock = new WorkloadClock(500);
  clock.set(400, true);
  clock.set(500, false);
  assert.equal(clock.changes, [], 'nothing counts before the start');
  clock.start();
  clock.set(20, false);
  const [first, second] = clock.changes;
  const passedMs = (second!.realMs - first!.realMs) * first!.rate;
  // Real times are whole milliseconds there.
  assert.ok(Math.abs(second!.atMs - first!.atMs - passedMs) <= 500);
});

test('a stop ends every wait, during a pause too', async () => {
  const stop = new AbortController();
  const clock = new WorkloadClock(1);
  const waits = [clock.until(0, stop.signal), clock.until(1e12, stop.signal)];
  stop.abort();
  assert.equal(await Promise.all(waits), [false, false]);
  assert.not.ok(await clock.until(0, stop.signal));
});

const cell = { index: 0, thinkMs: 0, durationMs: 0, gpus: 2 };

function sessionNamed(id: string): ReplaySession {
  return { user: 'ann', tensorMb: 0, id, openAtMs: 0, cells: [cell], closeAfterMs: 0, gpus: 2 };
}

test('rows and GPUs are drawn by the time of the workload, with room for a late end', () => {
  const clock = { ms: 0, at: () => clock.ms };
  const [a, b] = [sessionNamed('a'), sessionNamed('b')];
  const progress = new ReplayProgress([a, b], 240 / 1.05, clock);
  assert.is(Math.round(progress.endMs), 240);
  progress.opened(a, 'k1');
  progress.change(a, 'thinking');
  clock.ms = 2.5;
  progress.change(a, 'waiting', cell, 'waiting for 2 GPU, number 1 in line.');
  clock.ms = 4.5;
  progress.change(a, 'running', cell);
  progress.ranOn('a', 'h1');
  clock.ms = 6.5;
  progress.change(a, 'thinking');
  clock.ms = 7.5;
  progress.ranOn('a', 'h2');
  const [row, other] = progress.rows().map(([, each]) => each);
  assert.is(row!.letters, '..wwrrrm');
  assert.equal([row!.host, row!.reason], ['h2', 'waiting for 2 GPU, number 1 in line.']);
  assert.is(other!.letters.trim(), '');
  assert.equal(progress.live(), [0, 0, 0, 0, 1, 2, 1, 0]);

  progress.simulated = [1, 3, 2];
  clock.ms = 300;
  assert.equal(progress.live().slice(0, 4), [0, 0, 1.5, 0.5]);
  assert.is(Math.round(progress.endMs), 480);
  assert.equal(progress.simulated, [2, 1]);
  assert.is(progress.rows()[0]![1].letters.slice(0, 5), '.wrm.');
  progress.change(a, 'away');
  assert.equal(progress.sessions, { total: 2, open: 0 });
});

test('Progress.played does not pass a cell that has not ended, or the end of the trace', () => {
  const clock = { ms: 5, at: () => clock.ms };
  const step = { ...cell, thinkMs: 10, durationMs: 20 };
  const session = { ...sessionNamed('a'), openAtMs: 1, cells: [step, step] };
  const progress = new ReplayProgress([session], 100, clock);
  assert.is(progress.played().ms, 5);
  clock.ms = 5_000;
  assert.is(progress.played().ms, 31);
  progress.cellEnded(session, 'ok');
  assert.is(progress.played().ms, 61);
  progress.cellEnded(session, 'error');
  assert.equal(progress.played(), { ms: 100, totalMs: 100 });
});

test.run();
