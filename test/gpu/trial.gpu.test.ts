// time-limit: 600 s
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { scratchFolder } from '../traces/scratch.ts';
import { Lab } from './lab.ts';
import { onPretend } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

onPretend(
  test,
  'parking is turned off if its self-test cannot restore, so no training is suspended',
  async () => {
    setMachine({ restore_failures: 100 });
    const lab = await Lab.up(1, ['timeSliceMs=1s']);
    const { system } = lab.host;
    try {
      const verdict = /parking.* is off: its trial failed: the driver did not restore it/;
      assert.match((await system.nbos(['status'])).stdout, verdict);
      assert.match((await system.nbos(['doctor', '--data', system.data])).stdout, verdict);

      const stop = await lab.train(await lab.notebook(300));
      const cell = lab.start(await lab.notebook(), '%%gpus 1\ntiny.step()');
      await lab.untilLogged('a cell cannot be suspended');
      await stop();
      assert.is((await cell.done)['status'], 'ok');
      assert.not.match(await lab.journal(), 'parked"');
    } finally {
      setMachine({ restore_failures: 0 });
      await lab.stop();
    }
  },
);

onPretend(
  test,
  'a failed restore costs one process but no saved variable, and ends parking',
  async () => {
    const lab = await Lab.up();
    const { system } = lab.host;
    try {
      assert.match((await system.nbos(['status'])).stdout, 'parking works');
      const ann = await lab.notebook(100);
      await ann.printed('kept = 7');
      await (await lab.notebook()).printed('%%gpus 1\npass');
      setMachine({ restore_failures: 100 });
      assert.match(await ann.printed('tiny.step(); print(kept)'), /^7\n.*could not be restored/);
      assert.is((await lab.host.untilTried()).state, 'off');
      await lab.until('it cannot be parked', async () => (await lab.kept(ann))?.canPark === false);
    } finally {
      setMachine({ restore_failures: 0 });
      await lab.stop();
    }
  },
);

onPretend(
  test,
  'if its library does not compile, status, doctor and errors say asking for room is off',
  async () => {
    const folder = scratchFolder();
    const path = process.env['PATH'];
    writeFileSync(join(folder, 'cc'), '#!/bin/sh\necho none >&2; exit 1\n', { mode: 0o755 });
    process.env['PATH'] = `${folder}:${path}`;
    const lab = await Lab.up();
    const { system } = lab.host;
    try {
      const reason = /asking for room is off.* its library was not compiled: none/i;
      assert.match((await system.nbos(['status'])).stdout, reason);
      assert.match((await system.nbos(['doctor', '--data', system.data])).stdout, reason);
      await lab.notebook(3_000);
      assert.match(await (await lab.notebook()).failure('tiny.malloc(6000)'), reason);
    } finally {
      process.env['PATH'] = path;
      await lab.stop();
    }
  },
);

test.run();
