// time-limit: 2700 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import { testWithPart } from '../skip.ts';
import { buildDriver, missingMachine, passOnPretendMachine } from './pretend-machine.ts';
import { OTHER_FILES } from './sharing-files.ts';

testWithPart(test, missingMachine, 'the tests of real cards pass on the pretend driver', () =>
  passOnPretendMachine(OTHER_FILES),
);

testWithPart(test, missingMachine, 'a driver that cannot park gives way by restarting', () =>
  passOnPretendMachine(['gpu/libraries'], { driver: 565 }),
);

testWithPart(test, missingMachine, 'a machine can be built again in its folder', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-cards-'));
  try {
    for (const gpus of [1, 2, 3]) buildDriver(folder, { gpus });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.run();
