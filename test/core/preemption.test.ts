import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { fairPolicy } from '../../core/policies/fair.ts';
import { sharedPolicy } from '../../core/policies/shared.ts';
import { startDelayMs } from '../../core/state/execution.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { modelSizeOptions, SCENARIOS } from '../../sim/scenarios.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { type Notebook, traceOf } from '../sim/fair-share-kit.ts';
import { markCells } from '../sim/live-cells.ts';
import { SuspensionsServe } from '../support/suspensions-serve.ts';

const SERVER = {
  hosts: 1,
  fixed: true,
  gpusPerHost: 1,
  gpuSizeMb: 24_000,
  growthCells: 1,
  peakShare: 0,
  oversizedShare: 0,
  scriptShare: 0,
};

function notebook(user: string, atS: number, forS: number, gpus = 1): Notebook {
  return { user, gpus, cells: [[1000 * atS, 1000 * forS]] };
}

/** The seconds until each notebook's cell starts. The notebooks in `whole` do not share. */
function delaysS(notebooks: Notebook[], whole: number[], options: PartialConfig = {}): number[] {
  const serving = new SuspensionsServe();
  const delays: number[] = [];
  const config = buildRunConfig(sharedPolicy, SERVER, modelSizeOptions(1), options);
  const engine: SimulationEngine = new SimulationEngine(traceOf(notebooks), sharedPolicy, config, {
    before() {},
    after(event, effects) {
      if (event.at > 0) serving.after(engine.core.state, event, effects);
      for (const each of effects)
        if (each.kind === 'reply') delays[each.session] = startDelayMs(each.execution) / 1000;
    },
  });
  markCells(engine, ({ session }) => ({ wholeGpus: whole.includes(session) }));
  engine.advance(Infinity, Infinity);
  return delays;
}

test('a short cell gets the GPU that was freed for it, although its rank has fallen', () => {
  const day = [notebook('ann', 100, 3000), notebook('ann', 110, 3000), notebook('ann', 900, 5)];
  assert.ok(delaysS(day, [0, 1])[2]! < 10);
});

test('trainings in their first cell, whose size no host has reported, do not overfill RAM', () => {
  const day = [notebook('ann', 100, 3000), notebook('bob', 100, 3000), notebook('cy', 900, 5, 2)];
  const options = { gpuSharing: 'none', gpusPerHost: 2, ...modelSizeOptions(10) } as const;
  const delayS = (parkedMb: number) => delaysS(day, [], { ...options, parkedMb })[2]!;
  assert.equal([delayS(15_000) > 2_000, delayS(25_000) < 30], [true, true]);
});

for (const [kind, whole] of [
  ['shares', []],
  ['wants it whole', [2]],
] as const)
  test(`a cell that ${kind} stays off an idle GPU that is reserved for a larger cell`, () => {
    const day = [notebook('ann', 100, 3000), notebook('bob', 900, 5, 2), notebook('cy', 900.5, 50)];
    const [, large, small] = delaysS(day, [0, ...whole], { gpusPerHost: 2 });
    assert.ok(large! < 10 && small! > 5, `${large} s and ${small} s`);
  });

test('in a crowded class, reserved whole GPUs do not pass from cell to cell as usage changes', () => {
  const seeds = 10;
  let meanP99 = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    const trace = synthesize({ profile: 'class', sessions: 10, hours: 4, seed });
    const server = { hosts: 1, gpusPerHost: 2, gpuSizeMb: 16_000, replicas: 1 };
    // The bound below holds for these costs.
    const costs = { parkMs: 1_000, unparkMs: 1_000 };
    const config = buildRunConfig(fairPolicy, { ...SCENARIOS.fixed, ...server }, costs, { seed });
    const delays: number[] = [];
    new SimulationEngine(trace, fairPolicy, config, {
      before() {},
      after(_, effects) {
        for (const each of effects)
          if (each.kind === 'reply') delays.push(startDelayMs(each.execution));
      },
    }).advance(Infinity, Infinity);
    meanP99 += delays.sort((a, b) => a - b)[Math.floor(delays.length * 0.99)]! / seeds;
  }
  // Single seeds vary too much for a bound. The mean exceeds it if reservations change hands.
  assert.ok(meanP99 < 240_000, `${meanP99} ms`);
});

test.run();
