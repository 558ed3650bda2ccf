import { setTimeout as sleep } from 'node:timers/promises';
import * as assert from 'uvu/assert';
import { Ticker } from '../../../live/agent/ticker.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { virtualSuite } from '../../support/virtual-time.ts';

const test = virtualSuite();

/** A host that has work between two times. */
function host(busyFrom: number, busyUntil: number): { ticker: Ticker; ticks: number[] } {
  const ticks: number[] = [];
  const ticker = new Ticker({
    limits: { tickMs: 50, hostBeatMs: 250 },
    tick: () => void ticks.push(performance.now()),
    isBusy: () => performance.now() >= busyFrom && performance.now() < busyUntil,
  });
  new PeriodicTimer(250, () => ticker.heartbeat());
  return { ticker, ticks };
}

test('a woken host ticks every tickMs until its work is done, then with its heartbeats', async () => {
  const { ticker, ticks } = host(410, 600);
  await sleep(410);
  ticker.wake();
  await sleep(600);
  assert.equal(ticks, [250, 460, 510, 560, 610, 750, 1000]);
});

test('the next heartbeat finds work that woke nobody', async () => {
  const { ticks } = host(10, 340);
  await sleep(510);
  assert.equal(ticks, [250, 300, 350, 500]);
});

test('a host is quiet two seconds after its last work, until it is woken', async () => {
  const { ticker } = host(10, 340);
  const seen: boolean[] = [];
  for (const ms of [2_300, 100]) seen.push(await sleep(ms).then(() => ticker.isQuiet));
  ticker.wake();
  seen.push(ticker.isQuiet, await sleep(1_000).then(() => ticker.isQuiet));
  assert.equal(seen, [false, true, false, false]);
});

test('periodic work that began at different times shares its wake-ups', async () => {
  const times = new Set<number>();
  const timers: PeriodicTimer[] = [];
  for (const everyMs of [250, 250, 500, 1000]) {
    await sleep(33);
    timers.push(new PeriodicTimer(everyMs, () => times.add(performance.now())));
  }
  await sleep(1000);
  for (const timer of timers) timer.stop();
  await sleep(1000);
  assert.equal([...times], [250, 500, 750, 1000]);
});

test.run();
