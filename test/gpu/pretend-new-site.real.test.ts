import { test } from 'uvu';
import { testWithPart } from '../support/skip.ts';
import { missingMachine, passOnPretendMachine } from './pretend-machine.ts';
import { GATE_FILE } from './sharing-files.ts';

testWithPart(
  test,
  missingMachine,
  'the GPU sharing tests of a new site pass on the fake driver',
  () => passOnPretendMachine([GATE_FILE], { gpus: 1 }),
);

test.run();
