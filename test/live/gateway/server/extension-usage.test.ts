import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ServerUsage } from '../../../../live/gateway/server/extensions/server-usage.ts';

const MINUTE_MS = 60_000;
const ALONE = { hasLabPage: false, hasKernels: false, isDraining: false };

/** The minute in which a server ends, if it is checked once a minute for two days. */
function endsAfter(surroundings: Partial<typeof ALONE>, programs: string[] = [], isBusy = false) {
  let minute = 0;
  const usage = new ServerUsage(() => minute * MINUTE_MS);
  for (; minute < 2 * 1440; minute++) {
    usage.programsReported({ names: programs, isBusy });
    if (usage.check({ ...ALONE, ...surroundings })) return minute;
  }
  return 'never';
}

test('a server stays for a page or a kernel, and for a day for an idle program', () => {
  assert.is(endsAfter({}), 2);
  assert.is(endsAfter({ hasLabPage: true }), 'never');
  assert.is(endsAfter({ hasKernels: true }), 'never');
  assert.is(endsAfter({}, ['rstudio']), 1440);
  assert.is(endsAfter({}, ['rstudio'], true), 'never');
});

test('only a kernel or a program in use holds up a drain', () => {
  assert.is(endsAfter({ isDraining: true, hasLabPage: true }), 0);
  assert.is(endsAfter({ isDraining: true, hasKernels: true }), 'never');
  assert.is(endsAfter({ isDraining: true }, ['rstudio']), 5);
  assert.is(endsAfter({ isDraining: true }, ['rstudio'], true), 'never');
});

test("an open request holds up a drain, and a language server's socket does not", () => {
  for (const [use, ends] of [
    ['request', false],
    ['page', false],
    ['socket', true],
  ] as const) {
    const usage = new ServerUsage();
    void usage.during(use, () => new Promise(() => {}));
    assert.is(usage.check({ ...ALONE, isDraining: true }), ends, use);
  }
});

test.run();
