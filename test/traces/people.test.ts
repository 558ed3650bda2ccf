import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { gapsOf } from '../../traces/native/measures.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

const LAB = { profile: 'lab', sessions: 40, hours: 72, seed: 1 } as const;
const sum = (values: Float64Array): number => values.reduce((a, b) => a + b, 0);

test('a class has the busy time of JuNE, and most of its cells need no GPU', () => {
  const trace = synthesize({ profile: 'class', sessions: 200, hours: 2, seed: 1 });
  const { cells, shapes, sessions } = trace;
  const busy = sum(cells.durationMs) / (sum(cells.durationMs) + sum(gapsOf(trace).thinkMs));
  assert.ok(busy > 0.1 && busy < 0.15, `${busy}`);
  const without = cells.durationMs.filter((_, at) => shapes[cells.shape[at]!]!.gpuMillis === 0);
  assert.ok(Math.abs(without.length / cells.count - 0.61) < 0.02);
  assert.ok(without.every((ms) => ms <= 10_000));
  assert.ok(sessions.count === 200 && sessions.startMs.every((ms) => ms <= 600_000));
});

test('a lab has absences, breaks and long trainings, and follows its seed', () => {
  const trace = synthesize(LAB);
  assert.ok(Math.abs(trace.sessions.count - 0.6 * 120) < 15);
  assert.ok(trace.cells.durationMs.filter((ms) => ms > 7_200_000).length > 5);
  assert.ok(gapsOf(trace).thinkMs.filter((ms) => ms > 1_200_000).length > 50);
  assert.is(synthesize(LAB).hash, trace.hash);
  assert.is.not(synthesize({ ...LAB, seed: 2 }).hash, trace.hash);
});

test('options that a profile would ignore are refused', () => {
  assert.throws(() => synthesize({ ...LAB, peakGpus: 4 }), /takes no number of cells, peak/);
  assert.throws(() => synthesize({ ...LAB, profile: 'adobe-15s', runFactor: 2 }), /lab or class/);
  assert.throws(() => synthesize({ ...LAB, sessions: 1_000_000 }), /users times days/);
});

test.run();
