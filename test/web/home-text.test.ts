import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostStatus, UserUsage } from '../../live/api/admin-types.ts';
import { perQuota } from '../../live/api/quotas.ts';
import { freeGpusText, usageRows } from '../../web/home-text.ts';

const usage = (some: Partial<UserUsage>) =>
  ({ ...perQuota(() => ({ used: 0, most: 0 })), ...some }) as UserUsage;

test('usage omits distant limits and tiny sizes, and has ordinary units', () => {
  assert.equal(usageRows(usage({ kernels: { used: 2, most: 1000 }, jobLogsMb: 0.01 })), [
    ['GPU time in the last 7 days', '0 min'],
  ]);
  const near = {
    gpuHours: { used: 0.25, most: 20 },
    memoryMb: { used: 300, most: 8192 },
    kernels: { used: 3, most: 4 },
  };
  assert.equal(
    usageRows(usage(near)).map(([, value]) => value),
    ['15 min of 20 h', '300 MB of 8.0 GB', '3 of 4'],
  );
});

test('a GPU that cells share does not read as taken', () => {
  const text = (gpusCommitted: number, ...gpuUse: string[]) =>
    freeGpusText({ state: 'up', gpus: 2, gpusCommitted, gpuUse } as HostStatus);
  assert.is(text(2, 'shared', 'shared'), '2 of 2 open for sharing');
  assert.is(text(1, 'shared', 'free'), '1 of 2 free, 1 open for sharing');
  assert.is(text(2, 'taken', 'taken'), '0 of 2 free');
});

test.run();
