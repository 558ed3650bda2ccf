import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { UserUsage } from '../../live/protocol/api/admin-types.ts';
import type { NamedGpuHolder } from '../../live/protocol/api/gpu-usage.ts';
import { mapQuotaKinds } from '../../live/protocol/api/quotas.ts';
import { freeGpusText, usageRows } from '../../web/free-gpus-and-usage-text.ts';

const usage = (some: Partial<UserUsage>) =>
  ({ ...mapQuotaKinds(() => ({ used: 0, most: 0 })), ...some }) as UserUsage;

test('usageRows omits distant limits and tiny sizes, and uses everyday units', () => {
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

test('freeGpusText shows free GPU memory, or free GPUs if the size is unknown', () => {
  const text = (totalMb: number, ...holders: NamedGpuHolder[]) =>
    freeGpusText({
      state: 'up',
      gpus: [{ host: 'h1', gpu: 0, totalMb, isExcluded: false, holders }],
    });
  const idle = { state: 'idle', memoryMb: 3_072 } as const;
  const whole = { state: 'running', memoryMb: 0, leasedShare: 1 } as const;
  assert.is(text(4_096, idle), '1.0 GB free, and idle notebooks can give up 3.0 GB');
  assert.is(text(4_096, { ...idle, isStuck: true }), '1.0 GB free');
  assert.is(text(4_096, whole), '0.0 GB free');
  assert.equal([text(0), text(0, whole)], ['1 of 1 free', '0 of 1 free']);
});

test.run();
