import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { works } from './here.ts';
import { inFolder } from './nbos.ts';

const LAB = `id;user;submitted;runtime;gpus
a1;ann;2024-05-01 09:00;20,5;2
a2;ben;2024-05-01 09:03;10;1
`;
const COLUMNS = 'submit=submitted,duration=runtime:min,gpus=gpus,user=user,id=id';

test('every command that takes a trace accepts --columns for a custom table', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'lab.csv'), LAB);
    const flags = ['--columns', COLUMNS];
    const on = (words: string[]) => works([...words, ...flags], dir);
    assert.match(await on(['trace', 'check', 'lab.csv']), /usable; 2 sessions, 2 cells/);
    assert.match(await on(['trace', 'describe', 'lab.csv']), /^lab: 2 sessions/);
    assert.match(await on(['simulate', '--trace', 'lab.csv', '--hosts', '4']), /^cells\s+2$/m);
    const policies = ['--policies', 'notebookos,reservation'];
    assert.match(
      await on(['compare', '--trace', 'lab.csv', ...policies, '--hosts', '4']),
      /GPU-hours/,
    );
    const trace = { path: 'lab.csv', import: { columns: COLUMNS } };
    const experiment = { name: 'lab', traces: [trace], policies: ['notebookos'] };
    writeFileSync(join(dir, 'lab.json'), JSON.stringify(experiment));
    assert.match(await works(['experiment', 'validate', 'lab.json'], dir), /valid, 1 points/);
    assert.match(await works(['replay', '--help'], dir), /--columns/);
  }));

test.run();
