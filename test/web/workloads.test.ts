import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { traceNameFromFileName, workloadNameOf } from '../../web/workloads/derive-names.ts';
import { timelinePathOf } from '../../web/workloads/timeline-path.ts';

test('timelinePathOf draws one SVG segment for each run of a state', () => {
  assert.is(timelinePathOf('  ..rr.r', 'r'), 'M4 .5h2M7 .5h1');
  assert.is(timelinePathOf('  ..rr.r', 'w'), '');
  assert.is(timelinePathOf('www', 'w'), 'M0 .5h3');
});

test('traceNameFromFileName and workloadNameOf turn any file name into a valid name', () => {
  const names = ['my trace (1).csv', 'données.csv', '訓練.csv.gz', `${'x'.repeat(200)}.csv`];
  const traces = names.map(traceNameFromFileName);
  const cut = `${'x'.repeat(96)}.csv`;
  assert.equal(traces, ['my trace 1.csv', 'donnees.csv', 'trace.csv.gz', cut]);
  assert.is(workloadNameOf('my trace 1.csv', new Set(['my-trace-1'])), 'my-trace-1-2');
  assert.is(workloadNameOf(cut, new Set()).length, 50);
});

test.run();
