import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../skip.ts';
import { missingMachine, onPretendMachine } from './pretend-machine.ts';

const DOCTOR = [join(PROJECT_ROOT, 'dist/cli/main.js'), 'doctor', '--gpu'];
const SAID = [
  [550, /needs driver 570.*\n.*--set parking=false.*\n.*--set parking=false$/m],
  [
    570,
    /cannot move to another card: .*error 801\n.*parkedMoves off.*\n.*parking=true.*parkedMoves=false$/m,
  ],
] as const;

for (const [driver, said] of SAID)
  testWithPart(test, missingMachine, `the doctor says what driver ${driver} lacks`, async () => {
    assert.match((await onPretendMachine(DOCTOR, { driver, cardMb: 640 })).output, said);
  });

test.run();
