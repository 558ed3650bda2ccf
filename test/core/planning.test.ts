import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { placementCandidates, planFor } from '../../core/allocation/plan.ts';
import { replanGpusAfterMigration } from '../../core/allocation/plan-whole-gpus.ts';
import { findPreemption } from '../../core/allocation/preempt.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import {
  randomFairShareRun,
  randomGpuRun,
  randomNewSiteRun,
  randomSharingRun,
} from './random-run.ts';

const SEEDS = 12;
/** Snapshots are slow, so only some moments of a run are tried. */
const MAX_MOMENTS = 25;

for (const draw of [randomGpuRun, randomFairShareRun, randomSharingRun, randomNewSiteRun])
  test(`planning and asking why a cell waits change no state: ${draw.name}`, () => {
    let asked = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { trace, policy, config } = draw(seed);
      const engine = new SimulationEngine(trace, policy, config, { before() {}, after() {} }, {});
      const { core } = engine;
      const { state } = core;
      for (let moments = 0; moments < MAX_MOMENTS && engine.advance(7, Infinity);) {
        const migrating = state.executions.slots.filter((each) => each.state === 'container-wait');
        if (state.inBatch || state.queue.size + migrating.length === 0) continue;
        moments++;
        const before = JSON.stringify([core.snapshot(), state.effects]);
        for (const cell of migrating) replanGpusAfterMigration(state, cell);
        for (const cell of state.queue.inOrder()) {
          asked++;
          planFor(state, cell);
          if (state.takesTurns)
            findPreemption(state, cell, placementCandidates(state, cell), 'later');
          core.whyWaits(cell);
          core.shouldStartAgain(cell, () => true);
        }
        assert.is(JSON.stringify([core.snapshot(), state.effects]), before, `seed ${seed}`);
      }
    }
    assert.ok(asked > 0, 'no cell has waited');
  });

test.run();
