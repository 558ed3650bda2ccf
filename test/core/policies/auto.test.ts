import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { startupMessage } from '../../../live/launch/startup-message.ts';
import { writeClusterFile } from '../../../live/site/cluster-file.ts';
import { buildClusterFile } from '../../../live/site/resolve-cluster-settings.ts';
import type { Settings } from '../../../live/site/settings.ts';
import { nbosHere, works } from '../../cli/here.ts';
import { scratchFolder } from '../../traces/scratch.ts';

const folder = scratchFolder();
const trace = join(folder, 'class');
const REAL: Settings = { hosts: 1, 'gpu-device': ['/dev/null'] };

test.before(async () => {
  await works(['trace', 'synthesize', '--profile', 'class', '--users', '3', '--out', trace]);
});

test('simulate prints the policy that auto chose, and no revenue with --fixed', async () => {
  for (const [flag, chosen] of [
    ['--fixed', 'shared'],
    ['--hosts=1', 'shared'],
    ['--hosts=9', 'ahead'],
  ] as const) {
    const { stdout, stderr } = await nbosHere([
      'simulate',
      '--trace',
      trace,
      '--policy',
      'auto',
      flag,
    ]);
    assert.match(stderr, `auto chose ${chosen}`);
    assert.match(stdout, new RegExp(`^policy +${chosen}$`, 'm'));
    assert.is(/^revenue/m.test(stdout), flag !== '--fixed');
  }
});

test("a fixed site's report leads with the minutes lost, and keeps revenue to its CSV files", async () => {
  const out = join(folder, 'compared');
  const flags = '--policies culling-saved,auto --fixed --hosts 1 --gpus-per-host 1'.split(' ');
  await works(['compare', '--trace', trace, ...flags, '--out', out]);
  const page = readFileSync(join(out, 'report.html'), 'utf8');
  assert.match(page, /class="result">Under auto, a user lost [\d.]+\sminutes a day/);
  assert.match(page, 'auto chose shared');
  assert.not.match(page, /revenue|>margin/i);
  assert.match(readFileSync(join(out, 'intervals.csv'), 'utf8'), ',revenue,');
});

/** The policy in cluster.json after each start. 0.3.0 must be able to load it. */
async function policiesAfter(name: string, ...starts: Settings[]): Promise<string[]> {
  const data = join(folder, name);
  const policies: string[] = [];
  for (const given of starts) {
    const cluster = await buildClusterFile(given, data);
    writeClusterFile(data, cluster);
    policies.push(cluster.policy);
  }
  return policies;
}

test('a site with real GPUs gets auto, unless its operator names a policy', async () => {
  assert.equal(await policiesAfter('real', REAL, {}, { policy: 'lcp' }, {}), [
    'shared',
    'shared',
    'lcp',
    'lcp',
  ]);
  const joined = { listen: '127.0.0.1:7400', 'gpus-per-host': 4 };
  assert.equal(await policiesAfter('joined', joined, { 'min-hosts': 1 }), ['shared', 'ahead']);
  const renting = { 'min-hosts': 1, 'provision-command': '/bin/true' };
  assert.equal(await policiesAfter('renting', joined, renting), ['shared', 'shared']);
  assert.equal(await policiesAfter('zero', { ...joined, 'min-hosts': 0 }), ['notebookos']);
  const cluster = await buildClusterFile(REAL, join(folder, 'told'));
  const text = startupMessage({
    url: 'http://127.0.0.1',
    token: 't',
    cluster,
    replicas: 1,
    data: '',
  });
  assert.match(text, '; policy shared;');
  assert.is(text.match(/http:/g)?.length, 1, 'one link');
});

test.run();
