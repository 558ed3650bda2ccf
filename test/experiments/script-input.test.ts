import { setImmediate as nextTurn } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { compare, loadTrace, simulate } from '../../experiments/index.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

test('scripts are warned of mistakes, and may write options as files do', async () => {
  const warnings: string[] = [];
  process.removeAllListeners('warning').on('warning', ({ message }) => warnings.push(message));
  const file = put(`${scratchFolder()}/jobs.csv`, 'at,took,gpus\n0,60,1\n');
  const columns = 'submit=at:s,duration=took:s,gpus=gpus';
  const { trace } = await loadTrace(file, { columns, gpuMetric: 'x' } as never);
  const config = {
    host: 3,
    fixed: 'false',
    reclaimAfterMs: '10min',
    hostTypes: [{ name: 'spot', gpus: 8 }],
  };
  const { summary } = await simulate({ trace, policy: 'culling', config } as never);
  assert.is(summary['completed'], 1);
  await compare({ trace, policies: ['culling'], confg: {} } as never);
  await nextTurn();
  assert.is(warnings.length, 4);
  assert.match(warnings.join(), /mean gpuMetrics.*mean hosts.*fixed: expected.*mean config/);
});

test.run();
