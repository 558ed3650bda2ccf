import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const PYTHON = join(PROJECT_ROOT, '.cache/libraries/bin/python');
const missing = existsSync(PYTHON) ? '' : 'run .ci/install libraries';
const SEES = "__import__('os').environ['CUDA_VISIBLE_DEVICES']";

/** Each gives the GPUs that a worker sees, and the process that it has them from. */
const WORKERS = {
  forkserver: `with multiprocessing.get_context('forkserver').Pool(1) as pool:
    seen = pool.apply(eval, ("${SEES}, __import__('os').getppid()",))`,
  joblib: `seen = joblib.Parallel(2)([joblib.delayed(eval)("${SEES}, None", {})])[0]
seen = seen[0], min(joblib.externals.loky.reusable_executor._executor._processes)`,
};

for (const [library, code] of Object.entries(WORKERS))
  testWithPart(test, missing, `workers of ${library} have the GPUs of their cell`, async () => {
    const words = ['--hosts', '1', '--gpus-per-host', '2', '--python', PYTHON];
    const system = await System.up([...words, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
    try {
      const { id, client } = await system.notebook({ KERNEL_GPUS: '1' });
      await client.run('import joblib, multiprocessing');
      const sources: string[] = [];
      for (const gpus of [0, 2, 2, 1]) {
        const { text } = await client.run(
          `%%gpus ${gpus}\n${code}\nprint(*seen, ${SEES}, sep='|')`,
        );
        const [ofWorker, source, ofCell] = text.trim().split('|');
        assert.is(ofCell?.split(',').filter(Boolean).length, gpus, text);
        assert.is(ofWorker, ofCell);
        sources.push(source!);
      }
      assert.is(sources[2], sources[1], 'the same GPUs need no new processes');
      assert.is((await system.nbos(['sleep', id])).stderr, '');
    } finally {
      await system.stop();
    }
  });

test.run();
