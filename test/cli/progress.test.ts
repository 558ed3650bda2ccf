import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { progressLine, startProgressBar } from '../../cli/text/progress.ts';

/** A terminal that keeps what is written to it. */
function terminal(isTTY: boolean) {
  const written: string[] = [];
  const stream = { isTTY, write: (text: string) => written.push(text) };
  return { written, stream: stream as unknown as NodeJS.WriteStream };
}

test('progressLine shows the percentage, the rate and the time left', () => {
  assert.is(
    progressLine('reading', 5, 20, 0.001, 'MB'),
    'reading [######..................] 25 %  1 MB/s  15.0 s left',
  );
  assert.is(progressLine('reading', 5, 0, 0.001, 'MB'), 'reading  5 MB  1 MB/s');
  assert.match(progressLine('reading', 30, 20, 1, 'MB'), '100 %');
});

test('the progress bar appears after 1 s, redraws at most 10 times a second, and is erased', () => {
  const { written, stream } = terminal(true);
  let now = 0;
  const bar = startProgressBar('runs', { unit: 'runs', stream, now: () => now });
  for (now = 0; now <= 1_500; now += 10) bar.update(now, 3_000);
  bar.end();
  assert.is(written.length, 7);
  assert.match(written[0]!, '\r\u001b[Kruns [########................] 33 %');
  assert.is(written.at(-1), '\r\u001b[K');
});

test('no progress bar is drawn within the first second, without a terminal, or when quiet', () => {
  for (const [isTTY, quiet, until] of [
    [true, false, 900],
    [false, false, 5_000],
    [true, true, 5_000],
  ] as const) {
    const { written, stream } = terminal(isTTY);
    let now = 0;
    const bar = startProgressBar('runs', { unit: 'runs', quiet, stream, now: () => now });
    for (now = 0; now <= until; now += 10) bar.update(now, 3_000);
    bar.end();
    assert.equal(written, []);
  }
});

test.run();
