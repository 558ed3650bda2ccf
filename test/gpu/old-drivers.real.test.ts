// time-limit: 900 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { disableFailedOptions } from '../../live/agent/gpu/options-that-doctor-failed.ts';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { CUDA, missingMachine, onPretendMachine } from './pretend-machine.ts';

const DOCTOR = [join(PROJECT_ROOT, 'dist/cli/main.js'), 'doctor', '--gpu'];
const SAID = [
  [570, /parking was skipped: it needs driver 575.*--set parking=false$/ms, { parking: 0 }],
  [
    575,
    /ok [^\n]*suspension: .*move was skipped: it needs driver 580.*parking=true.*parkedMoves=false$/ms,
    { parkedMoves: 0 },
  ],
] as const;

for (const [driver, said, off] of SAID)
  testWithPart(
    test,
    missingMachine,
    `the doctor switches off what driver ${driver} lacks`,
    async () => {
      const data = mkdtempSync(join(tmpdir(), 'nbos-trial-'));
      const { output } = await onPretendMachine([...DOCTOR, '--data', data], {
        driver,
        gpuMb: 2_048,
      });
      const limits = await disableFailedOptions({}, data, pino({ level: 'silent' }));
      rmSync(data, { recursive: true });
      assert.match(output, said);
      assert.equal(limits, off);
    },
  );

testWithPart(
  test,
  missingMachine,
  'the doctor says that PyTorch cannot use the driver',
  async () => {
    const data = mkdtempSync(join(tmpdir(), 'nbos-trial-'));
    // Without these files PyTorch loads its own CUDA runtime, which refuses this driver.
    const script = `const { rmSync } = require('node:fs');
    rmSync(process.env.PYTHONPATH + '/sitecustomize.py');
    rmSync(process.env.LD_LIBRARY_PATH + '/libcudart.so.13');
    require('node:child_process').spawnSync(process.execPath, process.argv.slice(1), { stdio: 'inherit' });`;
    const words = ['-e', script, ...DOCTOR, '--data', data, '--python', join(CUDA, 'bin/python')];
    const { output } = await onPretendMachine(words, { gpus: 1, driver: 550, gpuMb: 640 });
    rmSync(data, { recursive: true });
    assert.match(output, /^PROBLEM .*PyTorch failed: .*\n.*upgrade the driver/m);
    assert.not.match(output, /^ok .*torch/im);
  },
);

testWithPart(test, missingMachine, 'the tests of parking are skipped on driver 550', async () => {
  const words = [join(PROJECT_ROOT, 'dist/test/run.js'), '--gpu', 'gpu/parking', 'gpu/processes'];
  const { status, output } = await onPretendMachine(words, { driver: 550 });
  assert.is(status, 0, output);
  assert.match(output, 'it needs driver 575');
});

test.run();
