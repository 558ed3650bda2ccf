import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { withoutFailed } from '../../live/agent/gpu/switched-off.ts';
import { PROJECT_ROOT, testWithPart } from '../skip.ts';
import { missingMachine, onPretendMachine } from './pretend-machine.ts';

const DOCTOR = [join(PROJECT_ROOT, 'dist/cli/main.js'), 'doctor', '--gpu'];
const SAID = [
  [570, /needs driver 575.*\n.*with parking=false.*\n.*--set parking=false$/m, { parking: 0 }],
  [
    575,
    /cannot move to another GPU: .*error 801\)\n.*parkedMoves off.*\n.*parking=true.*parkedMoves=false$/m,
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
        cardMb: 640,
      });
      const limits = await withoutFailed({}, data, pino({ level: 'silent' }));
      rmSync(data, { recursive: true });
      assert.match(output, said);
      assert.equal(limits, off);
    },
  );

test.run();
