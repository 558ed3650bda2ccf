import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  formatDuration,
  parseDuration,
  parseDurationOption,
} from '../../../core/config/duration.ts';
import { didYouMeanHint, nearestWord } from '../../../util/text/suggest.ts';
import { formatShortNumber, textTable } from '../../../util/text/text-table.ts';

test('nearestWord and didYouMeanHint suggest the closest word, or list all choices', () => {
  const words = ['reservation', 'batch-fcfs', 'notebookos', 'lcp'];
  assert.is(nearestWord('notebooks', words), 'notebookos');
  assert.is(nearestWord('batchfcfs', words), 'batch-fcfs');
  assert.is(nearestWord('reserv', words), 'reservation');
  assert.is(nearestWord('tiresias', words), undefined);
  assert.is(didYouMeanHint('lpc', words), 'Did you mean lcp?');
  assert.is(didYouMeanHint('xyzzyq', ['a', 'b']), 'It can be one of: a, b.');
});

test('reads and writes durations', () => {
  const cases: [string, number | undefined][] = [
    ['17.5h', 63_000_000],
    ['5min', 300_000],
    ['30s', 30_000],
    ['250ms', 250],
    ['2 d', 172_800_000],
    ['0.1s', 100],
    ['5', undefined],
    ['-5s', undefined],
    ['5m', undefined],
    ['', undefined],
  ];
  for (const [text, ms] of cases) assert.is(parseDuration(text), ms, text);
  assert.throws(() => parseDurationOption('--until', '5'), /--until: expected a duration such as/);
  assert.equal([0, 250, 4_200, 90_000, 63_000_000, 86_400_000].map(formatDuration), [
    '0 ms',
    '250 ms',
    '4.2 s',
    '1 min 30 s',
    '17 h 30 min',
    '1 d',
  ]);
});

test('textTable aligns columns, right-aligns numbers and wraps long text', () => {
  assert.is(
    textTable(
      ['policy', 'GPU-hours'],
      [
        ['lcp', 1234.5],
        ['notebookos', 7],
      ],
    ),
    'policy      GPU-hours\n----------  ---------\nlcp             1,235\nnotebookos          7\n',
  );
  const wrapped = textTable(
    ['a', 'text'],
    [['x', 'some words that are long enough to wrap twice']],
    {
      width: 26,
    },
  );
  assert.ok(wrapped.split('\n').every((line) => line.length <= 26));
  assert.equal([0.1234, 1.5, 123.45, 12, Number.NaN].map(formatShortNumber), [
    '0.123',
    '1.50',
    '123.5',
    '12',
    '-',
  ]);
});

test.run();
