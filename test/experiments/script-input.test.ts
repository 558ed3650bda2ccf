import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { compare, loadTrace, simulate } from '../../experiments/index.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

const file = put(`${scratchFolder()}/jobs.csv`, 'at,took,gpus\n0,60,1\n');
const columns = 'submit=at:s,duration=took:s,gpus=gpus';

const errorOf = (call: () => Promise<unknown>): Promise<string> =>
  call().then(
    () => 'no error',
    ({ message, hint }) => `${message} ${hint}`,
  );

test('simulate accepts options in config file syntax, such as duration strings', async () => {
  const { trace } = await loadTrace(file, { columns });
  const config = { reclaimAfterMs: '10min', hostTypes: [{ name: 'spot', gpus: 8 }] };
  const { summary } = await simulate({ trace, policy: 'culling', config } as never);
  assert.is(summary['completed'], 1);
});

test('loadTrace, simulate and compare refuse a mistake, and name what was meant', async () => {
  const { trace } = await loadTrace(file, { columns });
  const run = (config: object) => () => simulate({ trace, policy: 'culling', config } as never);
  const mistakes = [
    [() => loadTrace(file, { columns, gpuMetric: 'x' } as never), /mean gpuMetrics/],
    [run({ host: 3 }), /mean hosts/],
    [run({ fixed: 'false' }), /fixed: expected/],
    [() => compare({ trace, policies: ['culling'], confg: {} } as never), /mean config/],
  ] as const;
  for (const [call, expected] of mistakes) assert.match(await errorOf(call), expected);
});

test.run();
