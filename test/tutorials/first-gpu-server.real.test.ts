// time-limit: 1200 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { counted } from '../../core/text.ts';
import { missingServer, Server } from '../live/install/server.ts';
import { testWithPart } from '../skip.ts';
import { assertPrinted, readSteps } from './page.ts';

/** The test's server has no network, and has this environment already. */
const MAKES_PYTHON = /^sudo (python3 -m venv \/opt\/lab$|\/opt\/lab\/bin\/pip )/;

for (const shape of [
  { cards: 1, driver: 550 },
  { cards: 8, driver: 580 },
])
  testWithPart(test, missingServer, `as printed, with ${JSON.stringify(shape)}`, () =>
    Server.use(shape, async (server) => {
      let [all, exports] = ['', ''];
      for (const step of readSteps('first-gpu-server.md')) {
        if (step.kind !== 'command') throw new Error('expected only commands');
        const { line, shown } = step;
        if (line.startsWith('export '))
          exports = line.replace('HER_TOKEN', all.trim().split('\n').at(-1)!);
        else if (!MAKES_PYTHON.test(line)) {
          const printed = line.startsWith('sudo ')
            ? await server.run(line.slice('sudo '.length))
            : await server.run(`${exports}\n${line}`, 'ann');
          assertPrinted(printed, shown.replace('8 GPUs', counted(shape.cards, 'GPU')));
          all += printed;
        }
      }
      assert.is(/parking.* is off: it needs driver/.test(all), shape.driver === 550, all);
      assert.match(all, /leases are not enforced: .*\n.*nbos install --docker/);
    }),
  );

test.run();
