import * as fc from 'fast-check';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import {
  idealGpuMillisAt,
  idealGpuMs,
  idealGpuUsageOf,
  idealPeakGpuMillis,
  idealWholeHostGpuMs,
} from '../../traces/inspect/ideal-gpu-usage.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { FIRST_SEED } from '../support/seeds.ts';

interface Cell {
  readonly submitMs: number;
  readonly durationMs: number;
  readonly gpuMillis: number;
}

function traceOf(cells: readonly Cell[]): Trace {
  const builder = new TraceBuilder();
  cells.forEach(({ submitMs, durationMs, gpuMillis }, i) => {
    const session = builder.addSession({ id: `s${i}`, startMs: submitMs, endMs: 1_000 });
    builder.addCell({ session, submitMs, durationMs, shape: defaultResourcesForGpus(gpuMillis) });
  });
  return builder.build({ name: 'oracle', source: 'test' });
}

/** Counts moment by moment. */
function recount(cells: readonly Cell[], atMs: number): number {
  return cells
    .filter((c) => c.submitMs <= atMs && atMs < c.submitMs + c.durationMs)
    .reduce((sum, c) => sum + c.gpuMillis, 0);
}

const someCells = fc.array(
  fc.record({
    submitMs: fc.nat(40),
    durationMs: fc.nat(30),
    gpuMillis: fc.constantFrom(0, 250, 1_000, 4_000, 8_000),
  }),
  { minLength: 1, maxLength: 25 },
);

test('idealGpuUsageOf gives the expected step function for three cells', () => {
  const cells = [
    { submitMs: 0, durationMs: 10, gpuMillis: 1_000 },
    { submitMs: 5, durationMs: 10, gpuMillis: 8_000 },
    { submitMs: 15, durationMs: 5, gpuMillis: 8_000 },
  ];
  const oracle = idealGpuUsageOf(traceOf(cells));
  assert.equal([...oracle.timesMs], [0, 5, 10, 20], 'an end and a start that cancel are no step');
  assert.equal([...oracle.gpuMillis], [1_000, 9_000, 8_000, 0]);
  assert.is(idealGpuMs(oracle, 1_000), 10 + 80 + 40);
  assert.is(idealGpuMs(oracle, 7), 5 + 2 * 9);
  assert.is(idealWholeHostGpuMs(oracle, 1_000, 8), 5 * 8 + 5 * 16 + 10 * 8);
  assert.is(idealPeakGpuMillis(oracle), 9_000);
});

test('cells without GPUs or duration, and no cells at all, give an empty oracle', () => {
  const oracle = idealGpuUsageOf(
    traceOf([
      { submitMs: 3, durationMs: 0, gpuMillis: 8_000 },
      { submitMs: 4, durationMs: 9, gpuMillis: 0 },
    ]),
  );
  assert.is(oracle.timesMs.length, 0);
  assert.is(idealGpuMillisAt(oracle, 4), 0);
  assert.is(idealGpuMs(oracle, 100), 0);
});

test('idealGpuUsageOf and its integrals match a brute-force count', async () => {
  await fc.assert(
    fc.property(someCells, fc.nat(80), fc.constantFrom(1, 4, 8), (cells, untilMs, gpusPerHost) => {
      const oracle = idealGpuUsageOf(traceOf(cells));
      let gpuMs = 0;
      let hostGpuMs = 0;
      for (let t = 0; t < untilMs; t++) {
        const now = recount(cells, t);
        assert.is(idealGpuMillisAt(oracle, t), now);
        gpuMs += now / 1_000;
        hostGpuMs += Math.ceil(now / 1_000 / gpusPerHost) * gpusPerHost;
      }
      assert.is(idealGpuMs(oracle, untilMs), gpuMs);
      assert.is(idealWholeHostGpuMs(oracle, untilMs, gpusPerHost), hostGpuMs);
    }),
    { seed: FIRST_SEED, numRuns: 300 },
  );
});

test('idealGpuUsageOf has increasing times, no repeated values, and ends at 0', async () => {
  await fc.assert(
    fc.property(someCells, (cells) => {
      const { timesMs, gpuMillis } = idealGpuUsageOf(traceOf(cells));
      for (let i = 1; i < timesMs.length; i++) {
        assert.ok(timesMs[i]! > timesMs[i - 1]!);
        assert.is.not(gpuMillis[i], gpuMillis[i - 1]);
      }
      assert.is(gpuMillis.at(-1) ?? 0, 0);
    }),
    { seed: FIRST_SEED, numRuns: 300 },
  );
});

test.run();
