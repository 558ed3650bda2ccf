import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { synthesize } from '../../../traces/synthesize/index.ts';
import { recordedJournal } from '../../experiments/recorded-journal.ts';
import { FakeGateway, kernelStatus } from '../../live/client/fake-gateway.ts';
import { inFolder } from '../nbos.ts';
import { refuses, works } from './run-here.ts';

const test = suite('recorded cells');
const TRACE = synthesize({ profile: 'adobe-15s', sessions: 20, hours: 2, seed: 5 });
const { firstCell } = TRACE.sessions;
/** the first one that has run a cell */
const KERNEL = `k${firstCell.findIndex((cell, at) => cell < firstCell[at + 1]!)}`;
const JOURNAL = recordedJournal(TRACE, 'notebookos', { replicas: 3, hosts: 4 });

test('a plan gives kernels as many replicas as the recorded site did', () =>
  inFolder(async (folder) => {
    const journal = join(folder, 'journal.ndjson');
    const plan = async (replicas: number): Promise<number> => {
      writeFileSync(journal, recordedJournal(TRACE, 'notebookos', { replicas, hosts: 4 }));
      const flags = '--policies shared --seeds 1 --target delay.p50<1h --gpus-per-host 24 --json';
      const { plans } = JSON.parse(
        await works(['plan', '--from', journal, ...flags.split(' ')], {}),
      );
      return plans[0].hosts;
    };
    // The work needs two hosts.
    assert.equal([await plan(1), await plan(3)], [2, 3]);
  }));

test('hosts are planned from a journal file, a folder of its parts, and the running system', () =>
  inFolder(async (folder) => {
    const gateway = await FakeGateway.start();
    try {
      const { env } = gateway;
      gateway.journal = JOURNAL;
      const plan = [
        'plan',
        '--target',
        'delay.p95<30s',
        '--seeds',
        '1',
        '--policies',
        'notebookos',
      ];
      const live = await works(plan, env);
      assert.match(live, /^20 notebooks, \d+ cells in .*; target delay.p95<30s$/m);
      assert.match(live, /^notebookos +\d+ +\$[\d,]+ /m);
      // Its writer was killed in the middle of a line.
      writeFileSync(join(folder, '1700000000000.ndjson'), `${JOURNAL}{"t":"eve`);
      assert.is(await works([...plan, '--from', folder], env), live);
      const wrong = ['plan', '--target', 'delay.p59<30s', '--from', folder];
      await refuses(wrong, env, /^usage: --target: there is no measure "delay.p59". Did you mean/);
    } finally {
      await gateway.stop();
    }
  }));

test('a cell of a running notebook is explained from what its scheduler was told', async () => {
  const gateway = await FakeGateway.start();
  try {
    const { env } = gateway;
    gateway.journal = JOURNAL;
    gateway.status.kernels = [kernelStatus(KERNEL, { path: 'a.ipynb' })];
    gateway.cells = [{ cell: 0, msgId: 'm', count: 7, state: 'ok' }];
    const said = await works(['explain', 'a.ipynb', '--cell', '7'], env);
    assert.match(said, /cell \[7\], policy notebookos/);
    assert.match(said, /GPUs? (is|are) bound on host \d/);
    assert.match(said, /^submitted at 20\d\d-\d\d-\d\dT/m);
    assert.match(said, /^completed after .* of delay/m);
    assert.is(await works(['explain', KERNEL], env), said, 'the latest');
    gateway.status.user = { id: 'ann', admin: false };
    gateway.special.set('GET /nbos/journal', { status: 403, body: {} });
    assert.is(await works(['explain', KERNEL], env), said, 'for a user who is no admin');
    await refuses(['explain', KERNEL, '--cell', '9'], env, /^usage: --cell: no cell \[9\]/);
  } finally {
    await gateway.stop();
  }
});

test.run();
