// time-limit: 1000 s
import { test } from 'uvu';
import { testWithPart } from '../support/skip.ts';
import { missingMachine, passOnPretendMachine } from './pretend-machine.ts';
import { REPLAY_FILE } from './sharing-files.ts';

testWithPart(test, missingMachine, 'replayed cells share pretend GPUs, and allocate memory', () =>
  passOnPretendMachine([REPLAY_FILE], { gpuMb: 2_048 }),
);

test.run();
