import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Dice } from '../../../../core/random-run.ts';
import { seedCount, seedsWith } from '../../../../support/seeds.ts';
import { World } from './world.ts';

const COUNT = seedCount(2000);
/** A host returns an earlier gateway's cell while a later one waits for it. */
const REGRESSIONS = [27_831];
const STEPS = 150;
/** More than any queue of cells needs. */
const MAX_CALM = 10_000;

/** Things happen at random, then nothing fails any more, and every cell must come to its end. */
function run(world: World): void {
  const { dice } = world;
  for (let at = 0; at < STEPS; at++) dice.of(dice.chance(75) ? world.calm : world.faults)();
  if (dice.chance(10)) world.close();
  for (let at = 0; at < MAX_CALM && world.calm.some((act) => act()); at++);
  world.check();
}

for (const isPerCell of [false, true]) {
  const what = isPerCell ? 'a process for its cells only' : 'replicas';
  test(`${what}: every cell is answered once, and runs before that`, () => {
    const seen = new Set<string>();
    for (const seed of seedsWith(COUNT, REGRESSIONS)) {
      const world = new World(new Dice(seed), isPerCell);
      try {
        run(world);
      } catch (error) {
        const story = world.story.slice(-40).join('\n');
        const again = `NBOS_SEED=${seed} node test/live/gateway/control/cells/random.test.ts`;
        throw new Error(`${again}\n${story}\n${(error as Error).message}`, { cause: error });
      }
      for (const kind of world.seen) seen.add(kind);
    }
    // A small batch of fresh seeds can miss a rare event.
    if (COUNT < 1000) return;
    for (const kind of isPerCell ? ['saved', 'log-begun'] : ['taken-over', 'not-started', 'free'])
      assert.ok(seen.has(kind), `${kind} never happened`);
  });
}

test.run();
