import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { activityLinesOf } from '../../web/activity-log.ts';
import type { ActivityEvent } from '../../web/model/view-types.ts';

test('a cell that was first checked without a GPU is shown to start once', () => {
  const events = [
    ['start', 0],
    ['reply', 0],
    ['start', 0],
    ['start', 1],
    ['reply', 1],
  ] as const;
  const about = { host: 'h1', cell: 0, notebook: 'k', path: 'a.ipynb', detail: '' };
  const happenings = events.map(
    ([kind, gpus], at): ActivityEvent => ({
      ...about,
      number: at,
      at,
      kind,
      gpus,
      outcome: kind === 'reply' ? { is: 'succeeded' } : undefined,
    }),
  );
  assert.equal(
    activityLinesOf(happenings.reverse())
      .map(({ text }) => text)
      .reverse(),
    [
      'started a cell on h1',
      'finished a cell',
      'started a cell on h1 with 1 GPU',
      'finished a cell',
    ],
  );
});

test('activityLinesOf shows the user and a readable name instead of an id', () => {
  const about = { number: 0, at: 0, host: 'h1', cell: 0, gpus: 0, notebook: 'k', detail: '' };
  const paths = ['job 0123abcd (shell)', 'job 0123abcd (train.py)', ''];
  const lines = activityLinesOf(
    paths.map((path) => ({ ...about, kind: 'opened', user: 'ann', path })),
  );
  assert.equal(
    lines.map(({ user, name }) => `${user}: ${name}`),
    ['ann: terminal', 'ann: job train.py', 'ann: unnamed kernel'],
  );
});

test.run();
