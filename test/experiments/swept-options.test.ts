import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { parseExperiment, runExperiment, studyOf } from '../../experiments/index.ts';
import { planMatrices } from '../../experiments/matrix/plan.ts';
import { refuses, scratchFolder } from '../traces/scratch.ts';

const SCRATCH = scratchFolder();
const traces = [{ synthesize: { profile: 'class', sessions: 2, hours: 2 } }];
const parse = (fields: object) =>
  parseExperiment({ name: 'x', traces, policies: ['fair'], ...fields }, 'x.json', SCRATCH);

async function settingsOf(fields: object): Promise<string[]> {
  return (await planMatrices([parse(fields)])).map(
    ({ run: { config } }) => `${config.fixed} ${config.hostStartMeanMs} ${config.stateMedianMb}`,
  );
}

test('an experiment can set scenario at any level, and explicit options override it', async () => {
  const [lab, cloud, paper] = ['true 15000 5000', 'false 300000 5000', 'false 15000 100'];
  const clusters = [{ hosts: 4 }, { scenario: 'paper' }, { stateMedianMb: 7 }];
  assert.equal(await settingsOf({ scenario: 'lab', clusters }), [lab, paper, 'true 15000 7']);
  const options = [{ scenario: 'lab' }, { scenario: 'cloud' }];
  assert.equal(await settingsOf({ options }), [lab, cloud]);
  assert.equal(await settingsOf({ policies: [{ policy: 'fair', scenario: 'cloud' }] }), [cloud]);
  await refuses(
    () => parse({ scenario: 'lab', options }),
    'experiment-invalid',
    /whole file and in options/,
  );
  await refuses(
    () => parse({ clusters: [{ scenario: 'labs' }] }),
    'experiment-invalid',
    /clusters\[0\]: scenario: expected one of paper, cloud, lab/,
  );
});

test('results and intervals have a column for each option that differs between runs', async () => {
  const matrix = parse({
    policies: [
      ...[2_000, 30_000].map((ms) => ({ policy: 'ahead', policyOptions: { targetDelayMs: ms } })),
      { policy: 'culling', reclaimAfterMs: '1min', label: 'eager' },
    ],
    clusters: [{ hosts: 4, maxSubscriptionRatio: 5 }],
  });
  const out = join(SCRATCH, 'swept');
  await runExperiment(studyOf(matrix, 'x.json'), { out, jobs: 1 });
  for (const file of ['results.csv', 'intervals.csv']) {
    const [header, ...rows] = readFileSync(join(out, file), 'utf8').trim().split('\n');
    assert.match(
      header!,
      /(?<!option_.*),option_policyOptions.targetDelayMs,option_reclaimAfterMs$/,
    );
    const ends = new Set(rows.map((row) => row.split(',').slice(-2).join()));
    assert.equal([...ends], ['2000,1800000', '30000,1800000', ',60000']);
  }
});

test.run();
