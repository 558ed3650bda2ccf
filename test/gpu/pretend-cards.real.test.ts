// time-limit: 2700 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import { testWithPart } from '../support/skip.ts';
import { buildDriver, missingMachine, passOnPretendMachine } from './pretend-machine.ts';
import { OTHER_FILES } from './sharing-files.ts';

testWithPart(test, missingMachine, 'the tests for real GPUs pass on the fake driver', () =>
  passOnPretendMachine(OTHER_FILES),
);

testWithPart(
  test,
  missingMachine,
  'with a driver that cannot park, an idle kernel frees its GPU by restarting',
  () => passOnPretendMachine(['gpu/libraries'], { driver: 565 }),
);

testWithPart(
  test,
  missingMachine,
  'buildDriver can rebuild the fake GPU driver in the same folder',
  () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-cards-'));
    try {
      for (const gpus of [1, 2, 3]) buildDriver(folder, { gpus });
    } finally {
      rmSync(folder, { recursive: true });
    }
  },
);

test.run();
