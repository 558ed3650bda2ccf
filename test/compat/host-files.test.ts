import { cpSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { readGpuTrialVerdicts } from '../../live/agent/gpu-trials/stored-verdicts.ts';
import { DiskFullOverflowFile } from '../../live/agent/raft/disk-full-overflow-file.ts';
import {
  kernelsWithUnwrittenResults,
  withExecJournal,
} from '../../live/client/exec/sent-cells-journal.ts';
import { dataFile, scratchFolder } from '../traces/scratch.ts';

for (const release of readdirSync(dataFile('releases'))) {
  const folder = dataFile(`releases/${release}/host`);
  if (!existsSync(folder)) continue;

  test(`${release}: readGpuTrialVerdicts reads the stored results of GPU trials`, async () => {
    const verdicts = await readGpuTrialVerdicts(folder);
    assert.equal(
      verdicts.map(({ model, state, reason }) => [model, state, reason]),
      [
        ['A', 'passed', undefined],
        ['B', 'failed', 'no'],
      ],
    );
  });

  test(`${release}: DiskFullOverflowFile reads the stored pending writes`, async () => {
    const overflow = await DiskFullOverflowFile.open(folder);
    overflow.close();
    assert.equal(overflow.operations, [
      { type: 'put', key: 'kept', value: Buffer.from('value') },
      { type: 'del', key: 'gone' },
    ]);
  });

  const appended = join(folder, 'appended-cells.json');
  if (!existsSync(appended)) continue;

  test(`${release}: the cells that nbos exec has appended are read`, async () => {
    const state = scratchFolder();
    process.env['XDG_STATE_HOME'] = state;
    cpSync(appended, join(state, 'nbos/cells/kernel.json'));
    assert.equal(kernelsWithUnwrittenResults('server:a.ipynb'), ['kernel']);
    await withExecJournal('kernel', ({ appended, undos }) => {
      assert.equal(appended, [{ id: 'appended', code: 'x = 1', count: 1 }]);
      assert.equal(undos, [{ count: 2, to: 0 }]);
    });
  });
}

test.run();
