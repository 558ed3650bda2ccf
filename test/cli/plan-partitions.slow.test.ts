import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SiteCapacityReport } from '../../experiments/capacity/site-capacity-report.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { refuses, works } from './here.ts';

const folder = scratchFolder();

/** Every morning, `train` gets four jobs that fill a server for an hour, and `dev` two half as large. */
function partitionedLog(name: string, waitedHours: readonly number[]): string[] {
  const rows = [1, 2, 3].flatMap((day) =>
    waitedHours.map((waited, job) => {
      const at = (hour: number) => `2026-03-0${day}T${10 + hour}:00:00`;
      const times = [at(0), at(0), at(waited), at(waited + 1), '02:00:00'];
      return [
        10 * day + job,
        `u${job}`,
        job < 4 ? 'train' : 'dev',
        ...times,
        `gres/gpu=${job < 4 ? 4 : 2}`,
      ].join('|');
    }),
  );
  const head = 'JobID|User|Partition|Submit|Eligible|Start|End|Timelimit|AllocTRES';
  const hostTypes = [
    { name: 'a', gpus: 4, maxHosts: 2, partitions: ['train'] },
    { name: 'b', gpus: 4, maxHosts: 3, partitions: ['dev'] },
    { name: 'c', gpus: 4, maxHosts: 1, partitions: ['spare'] },
  ];
  const trace = put(join(folder, name), [head, ...rows].join('\n'));
  const config = put(join(folder, 'partitions.json'), JSON.stringify({ hostTypes }));
  return ['plan', '--trace', trace, '--config', config, '--seeds', '1', '--policies', 'batch-easy'];
}

test('plan sizes each partition, after comparing its simulated waits with the log', async () => {
  const out = join(folder, 'by-partition');
  const words = [...partitionedLog('partitions.txt', [0, 0, 1, 1, 0, 0]), '--partitions'];
  const text = await works([...words, '--estimates', 'limits', '--out', out]);
  const first =
    /^On the 2 servers of partition train, 12 jobs waited 30 min on average, and 30 min when simulated .* close to the log/;
  assert.match(text, first);
  assert.match(text, /^For partition train: .* needs 4 servers instead of 2/m);
  assert.match(text, /^For partition dev: .* needs 1 server instead of 3/m);
  assert.match(text, 'which are left out: c.');
  const [head] = text.split('The alternatives');
  assert.equal(head!.match(/^Warning: .*?(too small|$)/gm), [
    'Warning: For partition train: the record is too small',
    'Warning: For partition dev: the record is too small',
  ]);
  const page = readFileSync(join(out, 'report.html'), 'utf8');
  assert.match(page.split('</h1>\n<p>')[1]!, first);
  const { pools } = JSON.parse(readFileSync(join(out, 'plan.json'), 'utf8'));
  const hourMs = 3_600_000;
  const waits = { meanMs: hourMs / 2, medianMs: hourMs / 2, p95Ms: hourMs, maxMs: hourMs };
  assert.equal(pools[0].waits, {
    jobs: 12,
    recorded: waits,
    simulated: waits,
    userDays: 12,
    verdict: 'close',
  });
  await refuses([...words, '--hosts', '4'], /hosts is 4, but .* have 6 servers/);
});

test('a plan for batch jobs sizes only queues, adds up the partitions and words its warnings', async () => {
  const words = partitionedLog('batch.txt', [0, 0, 1, 1, 0, 0]).slice(0, -2);
  const text = await works([...words, '--partitions']);
  assert.match(
    text,
    /^For all partitions together: .*batch-easy\) needs 5 servers, and you have 5\./m,
  );
  assert.match(text, /^partition train, in the log .* 30$/m);
  assert.match(text, /^On today's 2 servers, a user waits 3\d minutes a day/m);
  assert.not.match(text, /NotebookOS|idle notebooks|variables|times-assumed/);
});

test('a slow alternative does not loosen the target, and warnings have no codes or directories', async () => {
  const words = partitionedLog('slow.txt', [0, 0, 1, 1, 0, 0]).slice(0, -1);
  appendFileSync(words[2]!, '\n99|u0|dev|2026-03-01T10:00:00|Unknown|Unknown|Unknown|02:00:00|');
  const { target, warnings } = JSON.parse(await works([...words, 'auto,batch-easy', '--json']));
  assert.is(target.text, 'delay.p99<30s');
  assert.match(warnings.join('\n'), /^jobs that never started .*first: slow\.txt:20/m);
});

test('partitions with common servers are sized together, in their present mix', async () => {
  const words = partitionedLog('common.txt', [0, 0, 1, 1, 0, 0]);
  const hostTypes = [
    { name: 'a', gpus: 4, maxHosts: 1, partitions: ['train', 'dev'] },
    { name: 'b', gpus: 4, maxHosts: 1, partitions: ['dev'] },
  ];
  put(join(folder, 'partitions.json'), JSON.stringify({ hostTypes }));
  const { pools } = JSON.parse(await works([...words, '--partitions', '--json']));
  assert.equal(
    pools.map(({ partitions }: SiteCapacityReport) => partitions),
    [['train', 'dev']],
  );
  // `train` needs four servers of the type a, which come with at least three of the type b.
  assert.ok(pools[0].policies[0].hosts >= 7);
  assert.ok(pools[0].policies[0].isMet);
});

test("plan says in which direction the simulated waits miss the log's", async () => {
  const waited = partitionedLog('waited.txt', [0, 0, 1, 1, 0, 0]);
  assert.match(
    await works(waited),
    /^On your 6 servers, 18 jobs waited 20 min .* and 0 s when .* too few servers.*\n.*Add --partitions/,
  );
  const atOnce = partitionedLog('at-once.txt', [0, 0, 0, 0, 0, 0]);
  assert.match(await works([...atOnce, '--partitions']), /^.* waited 0 s .* too many servers/);
});

test("a plan states its target, and the rule that today's servers miss", async () => {
  const words = [...partitionedLog('rule.txt', [0, 0, 1, 1, 0, 0]), '--partitions'];
  const text = await works(words);
  assert.match(text, /^The target: users wait .* miss it: 99 % of the jobs start within 1 h/m);
  assert.match(text, 'jobs start at once');
  assert.not.match(text, /\b0 ms|delay\.p99|more users on 2 servers/);
  const hostTypes = [{ name: 'a', gpus: 4, maxHosts: 1, partitions: ['train', 'dev'] }];
  put(join(folder, 'partitions.json'), JSON.stringify({ hostTypes }));
  assert.match(
    await works([...words, '--target', 'unfinished<1']),
    /^The target: unfinished<1; .* one job waits \d h.* the rule against locking a user out allows 1 h/m,
  );
});

test.run();
