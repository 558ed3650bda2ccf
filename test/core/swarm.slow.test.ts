// time-limit: 600 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount } from '../support/seeds.ts';
import { checkSuspensionExcuses } from '../support/suspensions-serve.ts';
import {
  counts,
  KINDS,
  run,
  runAsNewSite,
  runWithAgents,
  runWithFairShare,
} from './random-play.ts';
import {
  randomFairShareRun,
  randomGangRun,
  randomGpuRun,
  randomNewSiteRun,
  randomRun,
  randomSharingRun,
} from './random-run.ts';

/** The runs of a new site, which are 7 in each round. */
const SEEDS = seedCount(700, 100);

for (const [kind, draw, play, share] of KINDS) {
  const count = Math.ceil((SEEDS * share) / 7);

  test(`${count} random ${kind} from seed ${FIRST_SEED}`, () => {
    const failures: string[] = [];
    for (let seed = FIRST_SEED; seed < FIRST_SEED + count && failures.length < 10; seed++) {
      const drawn = draw(seed);
      try {
        play(drawn);
      } catch (error) {
        const { name } = drawn.policy;
        const text = process.env['NBOS_SEED'] ? (error as Error).stack : (error as Error).message;
        failures.push(`NBOS_SEED=${seed} node test/core/swarm.slow.test.ts  # ${name}: ${text}`);
        if (process.env['NBOS_SEED']) console.log(JSON.stringify(drawn.config));
      }
    }
    assert.is(failures.join('\n'), '');
  });
}

test('cells that wait for days for a host without a faulty GPU are answered', () =>
  run(randomRun(301167)));

test('a kernel that was refused for a full queue asks for a host again', () =>
  run(randomRun(400057)));

test('no host is started for a cell whose kernel is too large for it', () =>
  run(randomRun(303617)));

test('a strict queue does not hold back the notebooks whose GPUs its head waits for', () =>
  run(randomRun(796_927_440)));

test('the head of a strict queue gets its hosts before an older job over several hosts', () =>
  run(randomGangRun(103_437_023)));

test('cells do not wait for a queued cell that holds no memory and needs theirs', () =>
  runWithFairShare(randomSharingRun(807_622_050)));

test('one step suspends a cell and starts another on the same host', () =>
  runWithFairShare(randomSharingRun(89_298_379)));

test('reads of crashed containers do not clog the link to the store for ever', () =>
  runWithFairShare(randomSharingRun(824_063_744)));

test("a neighbour's cell without GPUs does not undo a suspension at once", () =>
  runWithFairShare(randomSharingRun(149_577_907)));

test("a suspended cell resumes when a neighbour's cell without GPUs runs long", () =>
  runWithFairShare(randomSharingRun(963_847_545)));

test('a cell that had its share of a GPU before a suspension starts there', () =>
  runWithFairShare(randomFairShareRun(1_046_575_906)));

test('a cell keeps its reserved GPUs when its parked process ends for the suspension', () =>
  runAsNewSite(randomNewSiteRun(236_372_548)));

test('a parked process moves to another GPU rather than park a neighbour whose cell runs', () =>
  runWithAgents(randomGpuRun(100190)));

test('a parked process that cannot move restarts rather than park a running neighbour', () =>
  runWithAgents(randomGpuRun(300072)));

test('a repeat gets the GPU that was freed for it, although the parkings made a neighbour stuck', () =>
  runAsNewSite(randomNewSiteRun(684573063)));

test('an idle process is restarted rather than a running neighbour parked', () => {
  for (const seed of [300229, 300308]) runWithAgents(randomGpuRun(seed));
});

test('the random runs with time slices suspend at least one cell', () => {
  assert.ok(counts.suspensions > 0 || process.env['NBOS_SEED'] !== undefined);
});

test('few suspensions fail to serve the cell that they were made for', checkSuspensionExcuses);

test.run();
