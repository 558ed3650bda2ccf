// time-limit: 1800 s
import { test } from 'uvu';
import { testWithPart } from '../support/skip.ts';
import { missingMachine, passOnPretendMachine } from './pretend-machine.ts';
import { SHARING_FILES, TUTORIAL_FILE } from './sharing-files.ts';

testWithPart(test, missingMachine, 'the tests of shared GPUs pass on the pretend driver', () =>
  passOnPretendMachine(SHARING_FILES),
);

testWithPart(test, missingMachine, 'GPUs of different sizes are shared', () =>
  passOnPretendMachine(['gpu/two-shared'], { gpuMb: [4_096, 8_192] }),
);

testWithPart(
  test,
  missingMachine,
  'the random GPU workload tests pass on a fake driver that cannot park',
  () => passOnPretendMachine(['gpu/days.gpu'], { driver: 550 }),
);

testWithPart(test, missingMachine, 'the tutorial on sharing works on a GPU of 2 GB', () =>
  passOnPretendMachine([TUTORIAL_FILE], { gpus: 1, gpuMb: [2_048] }),
);

test.run();
