import * as fc from 'fast-check';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { MEASURED_MEMORY_RULES } from '../../core/allocation/measured-memory-rules.ts';
import { hostTypesOf } from '../../core/config/config.ts';
import {
  currentDemandRatio,
  sampleDemandRatio,
  subscriptionLimitOf,
  subscriptionRatioWith,
  wouldExceedSubscription,
} from '../../core/hosts/subscription-ratio.ts';
import { PLACEMENTS } from '../../core/placements/index.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { advanceTotals, newTotals } from '../../core/state/cluster-totals.ts';
import { type Host, newHost } from '../../core/state/host.ts';
import { resourceVector } from '../../core/state/resources.ts';
import { newSession } from '../../core/state/session.ts';
import { newState, type SchedulerState } from '../../core/state/state.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { FIRST_SEED } from '../support/seeds.ts';

const near = (a: number, b: number): boolean => Math.abs(a - b) <= 1e-12 * Math.max(1, a, b);

function stateWith(options: Record<string, number>): SchedulerState {
  const config = buildRunConfig(POLICIES['notebookos']!, options);
  const placement = PLACEMENTS[config.placement]!;
  return newState(config, POLICIES['notebookos']!, placement, MEASURED_MEMORY_RULES, {});
}

function hostOf(state: SchedulerState, subscribed: readonly number[]): Host {
  const host = newHost(0, 0, hostTypesOf(state.config)[0]!, 0);
  Object.assign(
    host.subscribed,
    resourceVector(subscribed[0]!, subscribed[1]!, subscribed[2]!, subscribed[3]!),
  );
  return host;
}

const FOUR = fc.array(fc.nat(2_000_000), { minLength: 4, maxLength: 4 });

test('the subscription ratio of a host is its largest per resource, and must fit the limit', async () => {
  const property = fc.property(
    FOUR,
    FOUR,
    fc.constantFrom(1, 3, 5),
    fc.constantFrom(0, 8),
    fc.double({ min: 1, max: 7, noNaN: true }),
    (claims, need, replicas, gpusPerHost, limit) => {
      const state = stateWith({ replicas, gpusPerHost, hosts: 9 });
      const host = hostOf(state, claims);
      const spec = [host.spec.cpuMillis, host.spec.memoryMb, host.spec.gpuMillis, host.spec.vramMb];
      const ratios = spec.map((max, d) =>
        max === 0 ? 0 : (claims[d]! + need[d]!) / max / replicas,
      );
      const wanted = resourceVector(need[0]!, need[1]!, need[2]!, need[3]!);
      const ratio = subscriptionRatioWith(state, host, wanted);
      assert.ok(near(ratio, Math.max(...ratios)), `${ratio} of ${ratios}`);
      state.scaling.limit = limit;
      assert.is(
        wouldExceedSubscription(state, host, newSession(0, wanted, '', 0, 1)),
        ratio > limit,
      );
    },
  );
  await fc.assert(property, { seed: FIRST_SEED, numRuns: 500 });
});

const LOAD = fc.record({
  demanded: fc.nat(100),
  running: fc.nat(100),
  leased: fc.nat(100),
  rounds: fc.integer({ min: 1, max: 12 }),
});

test('the limit is the mean of the last samples, one for each round', async () => {
  const property = fc.property(
    fc.array(LOAD, { minLength: 1, maxLength: 20 }),
    fc.integer({ min: 1, max: 6 }),
    (loads, window) => {
      const state = stateWith({ subscriptionSamples: window, hosts: 9 });
      const samples: number[] = [];
      for (const { demanded, running, leased, rounds } of loads) {
        const { totals } = state;
        totals.demandedGpuMillis = demanded;
        totals.runningGpuMillis = running;
        totals.allocatedGpuMillis = leased;
        const busy = Math.max(running, leased);
        const sample = busy === 0 ? 7 : demanded / busy;
        assert.is(currentDemandRatio(state), sample);
        for (let round = 0; round < rounds; round++) {
          samples.push(sample);
          const { limit } = state.scaling;
          assert.is(sampleDemandRatio(state), state.scaling.limit > limit);
        }
        const last = samples.slice(-window);
        const mean = last.reduce((sum, x) => sum + x, 0) / last.length;
        assert.ok(near(state.scaling.limit, Math.min(7, Math.max(1, mean))));
      }
    },
  );
  await fc.assert(property, { seed: FIRST_SEED, numRuns: 300 });
});

test('subscriptionLimitOf is the maximum without samples, and is clamped otherwise', () => {
  assert.is(subscriptionLimitOf([], 7), 7);
  assert.is(subscriptionLimitOf([0.1], 7), 1);
  assert.is(subscriptionLimitOf([50], 7), 7);
});

test('GPU and host totals are the integrals over time, for any step sizes', async () => {
  const step = fc.record({ ms: fc.nat(100_000), gpus: fc.nat(500), hosts: fc.nat(50) });
  const property = fc.property(fc.array(step, { maxLength: 50 }), (steps) => {
    const totals = newTotals();
    let [at, gpuMs, hostMs] = [0, 0, 0];
    for (const { ms, gpus, hosts } of steps) {
      totals.boundGpuMillis = gpus;
      totals.hosts = hosts;
      at += ms;
      gpuMs += gpus * ms;
      hostMs += hosts * ms;
      advanceTotals(totals, at - Math.floor(ms / 2), 1);
      advanceTotals(totals, at, 1);
    }
    assert.equal([totals.at, totals.boundGpuMs, totals.hostMs], [at, gpuMs, hostMs]);
  });
  await fc.assert(property, { seed: FIRST_SEED, numRuns: 200 });
});

test.run();
