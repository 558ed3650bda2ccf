import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DRIVER_RESERVE_MB, withMarginMb } from '../../../core/gpus/memory-booking.ts';
import { seedCount, seedsWith } from '../../support/seeds.ts';
import { checkSuspensionExcuses } from '../../support/suspensions-serve.ts';
import { inVirtualTime } from '../../support/virtual-time.ts';
import { type Day, type MemoryStep, randomDay, withOtherCode } from './day.ts';
import { excuses } from './excuses.ts';
import { Machine, TorchProcess } from './machine.ts';
import { Reasons } from './reasons.ts';
import { type Kernel, Site } from './site.ts';
import { States } from './states.ts';

const SEEDS = seedCount(300);
const REGRESSIONS = Object.values({
  'a notebook moves to a GPU that an outside program has made too small': 1_200_028,
  'the room for a CUDA context includes memory that the GPU never gives out': 1_200_162,
  'a restore finds only such memory': 1_200_278,
  'a repeat starts beside a waiting cell that cannot be parked': 1_200_212,
  'a second run succeeds after a neighbour took the room of a context': 969_695_904,
  'variables load later, after pinned neighbours have filled the GPU': 969_695_882,
  'variables load at the second run, in a library that cannot ask for room': 969_696_022,
  'variables load on a GPU that shows enough memory but cannot allocate it all': 236_372_384,
  "a neighbour's cell grows into the margin of a restore": 411_376_758,
  'variables load at the second run, after a neighbour grew between two readings': 500_001_210,
  'the caches of pinned neighbours would hold a context, but not its margin': 1_046_574_354,
  'a repeat stays beside a stuck notebook, although another GPU has room': 1_200_506,
  'variables load beside a waiting cell that cannot be parked': 1_200_852,
  'a cell that waits for admission is not planned again when a neighbour ends': 1_200_178,
});
/** As `REGRESSIONS`, on days with other libraries. */
const LIBRARY_REGRESSIONS = Object.values({
  "a neighbour's age alone justifies a move, before the cell's timer": 662_918_262,
  'a repeat takes a small GPU, because a cell on the large one waits for memory': 421_803_606,
  'the same, where the host reports the waiting cell as stuck': 421_803_866,
  'a piece fits after a wait, although the extra memory of a later try does not': 421_803_809,
  'a cell that cannot be parked grows into the room of one that is resuming': 500_100_272,
  'a cell stops counting as short while an idle neighbour is spared for it': 600_101_588,
  'a notebook that fills a GPU waits for admission beside an empty one': 600_100_452,
  'a GPU that was left out for its suspended cell gets room': 800_100_310,
  "a neighbour closes just before the host's refusal arrives": 800_102_070,
  'a repeat starts although a stuck neighbour leaves it no more room': 930_100_790,
  'a repeat is told of a stuck notebook whose cell is still running': 930_100_166,
  'a repeat leaves a stuck neighbour for a GPU that cannot hold its variables': 898_428_440,
  'a neighbour begins to wait for memory before the host starts a repeat': 684_573_384,
  "a neighbour closes just before the host's second refusal arrives": 700_001_360,
  'a heartbeat names the old GPU of a process that moves for its repeat': 147_461_412,
});
/** The second run of a cell gets a turn on a whole GPU. */
const MAX_RUNS = 2;

/** Lives the day as plain processes, all on the smallest GPU, less what running cells keep free. */
async function fitsPlainly(day: Day): Promise<boolean> {
  const { gpusMb, reserveMb, people, actions } = day;
  const sizeMb = Math.min(...gpusMb);
  const spareMb = Math.max(DRIVER_RESERVE_MB, withMarginMb(sizeMb) - sizeMb);
  const machine = new Machine([sizeMb], { ...day, reserveMb: reserveMb + spareMb });
  let fits = true;
  const refused = (mb: number): void => {
    fits &&= mb > Math.max(...gpusMb);
  };
  // A cell that takes less because it sees too little free memory has not fitted.
  const idleMb = async (): Promise<number> => sizeMb;
  const processes = people.map(
    ({ mapsMemory }, id) => new TorchProcess(machine, `${id}`, { refused, mapsMemory, idleMb }),
  );
  for (const { person, steps } of actions)
    if (steps !== undefined)
      await processes[person]!.run(0, steps).catch(() => assert.not.ok(fits));
    else if (people[person]!.isScript) machine.processes.delete(`${person}`);
  return fits;
}

/** Repeats a cell that has failed. */
async function insist(
  kernel: Kernel,
  steps: readonly MemoryStep[],
  isOver: () => boolean,
): Promise<void> {
  for (let runs = 0; runs < MAX_RUNS; runs++) if (await kernel.run(steps, isOver)) return;
  assert.ok(kernel.mayFailAgain(), `a cell of ${kernel.session} keeps failing`);
}

/** Lives the day here. A person whose cell waits falls behind, and catches up later. */
async function liveHere(day: Day): Promise<Site> {
  const site = new Site(day);
  for (const person of day.people) await site.open(person);
  let reached = -1;
  const clock = async (): Promise<void> => {
    for (reached = 0; reached < day.actions.length; reached++)
      await site.pass(day.actions[reached]!.pauseMs);
  };
  const live = async (kernel: Kernel): Promise<void> => {
    for (const [at, { person, steps }] of day.actions.entries()) {
      if (person !== kernel.session || steps === undefined) continue;
      const end = day.actions.findIndex((each, index) => index > at && each.person === person);
      await site.until(() => reached >= at);
      await insist(kernel, steps, () => reached >= end);
    }
    await site.until(() => day.people[kernel.session]!.isScript || reached === day.actions.length);
    kernel.close();
  };
  await Promise.all([clock(), ...site.kernels.map(live)]);
  return site;
}

test('random GPU workloads run undisturbed if they fit, and otherwise still finish', async () => {
  const failures: string[] = [];
  const reached = new Map<string, number>();
  // The seeds that have found faults are extreme days, so they come first and count for no cap.
  const seeds = [...seedsWith(SEEDS, [...REGRESSIONS, ...LIBRARY_REGRESSIONS])];
  for (const seed of [...seeds.slice(SEEDS), ...seeds.slice(0, SEEDS)]) {
    if (seed === seeds[0]) excuses.reset();
    const day = REGRESSIONS.includes(seed) ? randomDay(seed) : withOtherCode(randomDay(seed), seed);
    try {
      const fits = await inVirtualTime(() => fitsPlainly(day));
      const { seen, counted } = await inVirtualTime(() => liveHere(day));
      const kinds = new Set(seen.map((each) => each.split(' ')[0]!));
      for (const each of [fits ? 'fits' : 'crowded', ...kinds, ...new Set(counted)])
        reached.set(each, (reached.get(each) ?? 0) + 1);
      if (fits)
        assert.ok(
          kinds.size === 0 ||
            excuses.applies({
              'a notebook moves away from a training on a day that fits':
                kinds.size === 1 && kinds.has('move'),
            }),
          `it fits, but: ${seen}`,
        );
    } catch (error) {
      if (SEEDS === 1) console.log(JSON.stringify(day), error);
      failures.push(
        `NBOS_SEED=${seed} npm test -- system/gpu-days/random: ${(error as Error).message}`,
      );
    }
  }
  console.log('days:', JSON.stringify(Object.fromEntries(reached)));
  console.log('reasons:', [...Reasons.given].join(', '));
  console.log('states:', [...States.shown].join(', '));
  excuses.check(SEEDS, 'days');
  checkSuspensionExcuses();
  assert.ok(failures.length === 0, failures.join('\n'));
  if (SEEDS >= 75)
    for (const each of [
      'fits',
      'trim',
      'park',
      'end',
      'wait',
      'queue',
      'suspend',
      'error',
      'available',
      'silent',
    ])
      assert.ok(reached.has(each), `no day reaches: ${each}`);
  if (SEEDS >= 75)
    for (const each of ['suspended', 'parked', 'waiting for its GPU', 'waiting for GPU memory'])
      assert.ok(States.shown.has(each), `no day shows: ${each}`);
});

test.run();
