import { existsSync, readdirSync } from 'node:fs';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Overflow } from '../../live/agent/raft/overflow.ts';
import { readVerdicts } from '../../live/agent/trial/verdicts.ts';
import { dataFile } from '../traces/scratch.ts';

for (const release of readdirSync(dataFile('releases'))) {
  const folder = dataFile(`releases/${release}/host`);
  if (!existsSync(folder)) continue;

  test(`${release}: the verdicts of a host's trials are read`, async () => {
    const verdicts = await readVerdicts(folder);
    assert.equal(
      verdicts.map(({ model, state, reason }) => [model, state, reason]),
      [
        ['A', 'passed', undefined],
        ['B', 'failed', 'no'],
      ],
    );
  });

  test(`${release}: writes that found the disk full are read`, async () => {
    const overflow = await Overflow.open(folder);
    overflow.close();
    assert.equal(overflow.operations, [
      { type: 'put', key: 'kept', value: Buffer.from('value') },
      { type: 'del', key: 'gone' },
    ]);
  });
}

test.run();
