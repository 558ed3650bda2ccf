// time-limit: 600 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount, seedsWith } from '../../../support/seeds.ts';
import { checkSuspensionExcuses } from '../../../support/suspensions-serve.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { type Extra, type Site, Swarm } from './swarm/swarm.ts';

/** for each of the two kinds of site */
const SEEDS = seedCount(1_000, 100);
const REGRESSIONS = Object.values({
  'the scheduler is told of a running cell whose GPUs are taken': [100661, 101303],
  'a cell is placed on a replica that its log is leaving': [200746],
  'a cell that follows a restart is queued before it': [200382],
  'a kernel leaves the host of its only copy': [248, 390, 492],
  'a cell is given up although nothing can take over': [125, 144, 450],
  'a cell that never began fails with its host': [127, 179, 253],
  'Run All goes on after a failure': [36, 44, 86],
  'a replaced log runs its queue again after a reboot': [100_259],
  'a replaced log returns, whose host had failed unnoticed': [301_900],
  'a cell that a restart has ended is reported as lost with its host': [303_180],
  'a kernel with a replica on a host that is being released is not adopted': [700_255],
  'a kernel that was reopened while its host was away is retained again': [343_404, 366_560],
  'a cell behind a failure waits for a restore that has failed': [368_803, 380_677],
  'a restart ends a later cell, whose report has overtaken it': [367_039],
  'cells are suspended without end for a kernel on a silent host': [397_163],
  'a cell is given up although its host is heard again': [341_819],
  'a notebook is reopened while the host of its only copy is away': [1_200_176, 1_200_368],
  'the retention ends while a notebook is being reopened': [1_200_167, 1_200_283],
}).flat();
const JOB_REGRESSIONS = Object.values({
  'a result changes, or a job runs again, under the next gateway': [1, 17],
  'a full disk, a quota or a broken host fails a waiting job': [2, 9, 11],
  'a move to a broken host leaves a kernel without a majority': [102],
  'a replaced log returns, whose host had failed unnoticed': [300_027],
  'a terminal outlasts the restore of an older backup': [700_681, 700_682],
}).flat();
const DISK_REGRESSIONS = Object.values({
  'the only log is deleted because it fails before its first heartbeat': [134, 572],
  'the target of a move is deleted while its vote is needed': [1271],
  'a cell waits minutes for a restore that has failed before': [467],
  'a replaced log of a per-cell kernel runs its queue again': [1030],
  'two cells get one execution count': [173, 1225],
  'cells that are queued out of order stop the scheduler': [1279],
  'a queue runs although the kernel was restarted': [1544],
  'a kernel on a draining host is not adopted': [1615],
  'a client misses the outputs of a cell that an earlier gateway had sent': [2286],
  'the source of a move is deleted, and its target waits for ever': [2711],
  'a restart without a log leaves a cell running, or the kernel waiting': [341_561, 342_083],
  'a waiting cell gets GPUs while the running one is adopted': [340_481, 342_161],
  'the next gateway runs the cells behind a failure that no log has': [343_470, 343_538],
  'a move ends the replica on which an adopted cell runs': [344_329],
  'a kernel with one replica hibernates before a third host is up': [807_620_245],
}).flat();
const NEW_SITE_REGRESSIONS = Object.values({
  'two cells are suspended and resumed without end': [1_200_023],
  'a cell starts and asks for a GPU while its host is cut off': [1_200_121],
  'a START without GPUs wins after the cell was found to need one': [1_200_491, 1_200_579],
  'newcomers wait five reload times for a process that is too large to park': [796_927_601],
  "the next cell's START overtakes the ABORT of an interrupted cell": [149_575_990],
  'a host is cut off before it reports that it has declined a cell': [934_716_059],
  "a START commits for a dead host, in one batch with its cell's next START": [236_370_611],
  'a notebook is reopened while the replacement of a standby waits for a majority': [147_460_669],
}).flat();
const GROWTH_REGRESSIONS = Object.values({
  'the list of hosts is older than a move, and the new host reports last': 1_200_074,
  'a kernel keeps both copies of a move that its gateway did not finish': 432_859_333,
  "a new gateway releases a silent machine with a kernel's only copy": [824_063_769, 728_245_201],
  'a rejected cell waits for a log whose machine was rented again, empty': 215_997_182,
}).flat();
const FAILURES_SHOWN = 20;

/** What was done, and what the gateway asked of its agents. */
function live(seed: number, site: Site, extra?: Extra): Promise<string[]> {
  return inVirtualTime(async () => {
    const swarm = new Swarm(seed, site, extra);
    try {
      await swarm.live();
      return swarm.history;
    } catch (error) {
      if (SEEDS === 1) console.log([...swarm.history, ...swarm.describe()].join('\n'));
      throw error;
    } finally {
      swarm.close();
    }
  });
}

async function liveAll(seeds: Iterable<number>, site: Site, extra?: Extra): Promise<void> {
  const failures: string[] = [];
  for (const seed of seeds)
    await live(seed, site, extra).catch((error) => {
      if (SEEDS === 1) throw error;
      const found = error.actual === undefined ? '' : JSON.stringify(error.actual);
      failures.push(`NBOS_SEED=${seed} ${error.message} ${found}`.slice(0, 250));
    });
  assert.is(failures.length, 0, failures.slice(0, FAILURES_SHOWN).join('\n'));
}

test('kernels keep their cells and variables through random lives and failures', () =>
  liveAll(seedsWith(SEEDS, REGRESSIONS), 'old'));

test('jobs beside them end as their commands did, and run no more often than allowed', () =>
  liveAll(seedsWith(Math.ceil(SEEDS / 10), JOB_REGRESSIONS), 'old', 'jobs'));

test('kernels keep their cells and variables in random runs with full disks', () =>
  liveAll(seedsWith(Math.ceil(SEEDS / 10), DISK_REGRESSIONS), 'old', 'full disks'));

test('random runs keep all invariants on a new site with unequal shared GPUs and little RAM', () =>
  liveAll(seedsWith(SEEDS, NEW_SITE_REGRESSIONS), 'new'));

for (const extra of ['jobs', 'full disks'] as const)
  test(`it holds on a new site with ${extra}`, () =>
    liveAll(seedsWith(Math.ceil(SEEDS / 4), NEW_SITE_REGRESSIONS), 'new', extra));

for (const extra of ['outages', 'closed ports', 'a removed host'] as const)
  test(`it holds on a new site with ${extra}`, () =>
    liveAll(seedsWith(Math.ceil(SEEDS / 10), []), 'new', extra));

for (const extra of ['joining hosts', 'a failing cloud'] as const)
  test(`random runs keep all invariants on a growing site with ${extra}`, () =>
    liveAll(seedsWith(Math.ceil(SEEDS / 10), GROWTH_REGRESSIONS), 'new', extra));

/** These would take most of the time of a batch of fresh seeds, and find nothing new. */
const withFixedSeeds = process.env['NBOS_SEED'] ? test.skip : test;

withFixedSeeds('a cell is placed on a host whose port has just opened again', () =>
  liveAll([89_297_865], 'new', 'closed ports'),
);

withFixedSeeds('cells of a new site share GPUs and take turns, and kernels hibernate', async () => {
  let history = '';
  for (let seed = 1; seed <= 40; seed++) history += await live(seed, 'new');
  for (const event of ['a GPU is shared', 'suspend-cell', 'resume-cell', 'rest-replica'])
    assert.ok(history.includes(event), event);
});

withFixedSeeds('the random runs cover suspended and resumed cells and forked kernels', async () => {
  let history = '';
  for (const seed of [5, 11, 17, 23, 29]) history += await live(seed, 'old');
  assert.match(history, 'suspend-cell');
  assert.match(history, 'resume-cell');
  assert.match(history, 'forked');
});

withFixedSeeds(
  'the random runs cover growing kernels, and rented and released machines',
  async () => {
    let history = '';
    for (let seed = 1; seed <= 4; seed++)
      for (const extra of ['joining hosts', 'a failing cloud'] as const)
        history += await live(seed, 'new', extra);
    for (const event of ['a kernel grows', 'cloud: up', 'cloud: down', 'down fails'])
      assert.ok(history.includes(event), event);
  },
);

withFixedSeeds('the random runs cover outages, closed ports and removed hosts', async () => {
  let history = '';
  for (let seed = 1; seed <= 3; seed++)
    for (const extra of ['outages', 'closed ports', 'a removed host'] as const)
      history += await live(seed, 'new', extra);
  for (const event of ['an outage of', 'closed: h', 'is removed'])
    assert.ok(history.includes(event), event);
});

test('a seed repeats its run', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + Math.min(SEEDS, 10); seed++)
    for (const site of ['old', 'new'] as const)
      assert.equal(await live(seed, site), await live(seed, site));
});

test('few suspensions fail to serve the cell that they were made for', checkSuspensionExcuses);

test.run();
