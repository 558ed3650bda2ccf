// time-limit: 1800 s
import { test } from 'uvu';
import { testWithPart } from '../skip.ts';
import { missingMachine, passOnPretendMachine } from './pretend-machine.ts';

testWithPart(test, missingMachine, 'the tests of real cards pass on the pretend driver', () =>
  passOnPretendMachine([]),
);

testWithPart(test, missingMachine, 'a driver that cannot park gives way by restarting', () =>
  passOnPretendMachine(['gpu/libraries'], { driver: 565 }),
);

test.run();
