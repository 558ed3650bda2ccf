import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { cellGapsOf } from '../../traces/native/gaps-and-busy-shares.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { PEOPLE_PROFILE_NAMES } from '../../traces/synthesize/lab-and-class-traces.ts';
import { withoutGpuMemory } from './rows.ts';

const LAB = { profile: 'lab', sessions: 40, hours: 72, seed: 1 } as const;
const sum = (values: Float64Array): number => values.reduce((a, b) => a + b, 0);

test('a class has the busy time of JuNE, and most of its cells need no GPU', () => {
  const trace = synthesize({ profile: 'class', sessions: 200, hours: 2, seed: 1 });
  const { cells, shapes, sessions } = trace;
  const busy = sum(cells.durationMs) / (sum(cells.durationMs) + sum(cellGapsOf(trace).thinkMs));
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
  assert.ok(cellGapsOf(trace).thinkMs.filter((ms) => ms > 1_200_000).length > 50);
  assert.is(synthesize(LAB).hash, trace.hash);
  assert.is.not(synthesize({ ...LAB, seed: 2 }).hash, trace.hash);
});

test('with Run All, most pauses are under a second, and 35 % of the cells need no GPU', () => {
  for (const profile of ['lab-run-all', 'class-run-all'] as const) {
    const trace = synthesize({ profile, sessions: 100, hours: 240, seed: 1 });
    const { cells, shapes, sessions } = trace;
    const { thinkMs } = cellGapsOf(trace);
    const queued = thinkMs.filter((ms) => ms < 1_000).length / thinkMs.length;
    assert.ok(Math.abs(queued - 0.63) < 0.03, `${queued}`);
    const without = cells.shape.filter((shape) => shapes[shape]!.gpuMillis === 0);
    assert.ok(Math.abs(without.length / cells.count - 0.35) < 0.015);
    assert.is(sessions.gpuMemoryMb, undefined);
  }
});

test('a mixed profile adds a size to each session, and changes nothing else', () => {
  const request = { ...LAB, sessions: 100, hours: 240 };
  const mixed = synthesize({ ...request, profile: 'lab-mixed' });
  assert.is(withoutGpuMemory(mixed).hash, synthesize({ ...request, profile: 'lab-run-all' }).hash);
  assert.equal(mixed.sessions.startMs, synthesize(request).sessions.startMs);
  const sizes = mixed.sessions.gpuMemoryMb!;
  for (const [mb, share] of [
    [1_000, 0.4],
    [5_000, 0.35],
    [14_000, 0.15],
    [30_000, 0.1],
  ])
    assert.ok(Math.abs(sizes.filter((each) => each === mb).length / sizes.length - share!) < 0.05);
});

test('no profile changes, because published results depend on them', () => {
  const hashes = PEOPLE_PROFILE_NAMES.map((profile) => [
    profile,
    synthesize({ profile, sessions: 20, hours: 120, seed: 1 }).hash.slice(0, 16),
  ]);
  assert.equal(Object.fromEntries(hashes), {
    lab: '621ae62d9b12fa6f',
    class: 'cf1aee3d1835b409',
    'lab-run-all': '4739207d3a51f797',
    'class-run-all': 'c71e05382e1d8cdd',
    'lab-mixed': 'c0659b06ee1991bb',
    'class-lesson': '7f262094fff2c5de',
    'class-mixed': '37348d883feacda2',
  });
});

test('options that a profile would ignore are refused', () => {
  assert.throws(() => synthesize({ ...LAB, peakGpus: 4 }), /takes no number of cells, peak/);
  assert.throws(() => synthesize({ ...LAB, profile: 'adobe-15s', runFactor: 2 }), /lab or class/);
  assert.throws(() => synthesize({ ...LAB, sessions: 1_000_000 }), /users times days/);
});

test.run();
