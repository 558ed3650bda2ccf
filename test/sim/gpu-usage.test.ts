import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ParkingChangeDetector } from '../../core/gpus/parking-change-detector.ts';
import { clusterUsage } from '../../core/gpus/usage.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { writeReport } from '../../experiments/report/report.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { rowsIn } from '../compat/csv.ts';
import { notebooks } from './run-cells.ts';

const SERVER = { hosts: 1, fixed: true, gpusPerHost: 1, gpuSizeMb: 16_000, cellGpuLoad: 0.25 };
const STEADY = { oversizedShare: 0, scriptShare: 0 };

function sized(trace: Trace, ...gpuMemoryMb: number[]): Trace {
  return { ...trace, sessions: { ...trace.sessions, gpuMemoryMb } };
}

/** The third notebook fits only once the first is parked, and the first returns later. */
const TRACE = sized(
  notebooks(
    3_000,
    [
      [60, 30, 1],
      [2_000, 30, 1],
    ],
    [[200, 1_000, 1]],
    [[600, 200, 1]],
  ),
  7_001,
  5_002,
  6_003,
);

async function withRun(name: string, check: (out: string) => Promise<void>): Promise<void> {
  const out = mkdtempSync(join(tmpdir(), 'nbos-usage-'));
  const policy = POLICIES[name]!;
  try {
    await simulateToFolder({
      trace: TRACE,
      policy,
      config: buildRunConfig(policy, SERVER, STEADY),
      out,
    });
    await check(out);
  } finally {
    rmSync(out, { recursive: true });
  }
}

function sampleAt(out: string, minute: number, ...columns: string[]): string[] {
  const rows = rowsIn(join(out, 'gpus.csv')).filter((row) => row['time_ms'] === `${minute * 6e4}`);
  return rows.map((row) => columns.map((name) => row[name]).join(' '));
}

test('gpus.csv has the memory by state, cells.csv the GPU, and the report the picture', () =>
  withRun('shared', async (out) => {
    const columns = ['host', 'running_mb', 'idle_mb', 'parked_mb', 'free_mb', 'load_gpus'];
    assert.equal(sampleAt(out, 5, ...columns), ['0 5002 7001 0 3997 0.25', '-1 0 0 0 0 0']);
    assert.is(sampleAt(out, 12, ...columns)[0], '0 11005 0 7001 4995 0.5');
    const gpus = rowsIn(join(out, 'cells.csv')).map((row) => row['gpu_ids']);
    assert.equal(gpus, ['0', '0', '0', '0']);
    assert.ok((await writeReport(out)).some((path) => path.endsWith('gpu-memory.svg')));
  }));

test('a GPU that is lent whole has no free memory, and others queue', () =>
  withRun('reservation', async (out) => {
    assert.equal(sampleAt(out, 5, 'reserved_mb', 'free_mb'), ['16000 0', '0 0']);
    assert.not.ok((await writeReport(out)).some((path) => path.includes('gpu-memory')));
  }));

test('ParkingChangeDetector reports each parking and each return once', () => {
  const policy = POLICIES['shared']!;
  const changes: string[] = [];
  let watch: ParkingChangeDetector | undefined;
  const engine = new SimulationEngine(TRACE, policy, buildRunConfig(policy, SERVER, STEADY), {
    before: () => undefined,
    after: (event, effects) => {
      for (const { kind, session } of watch?.after(event, effects) ?? [])
        changes.push(`${kind} ${session}`);
    },
  });
  watch = new ParkingChangeDetector(engine.core.state);
  engine.advance(Number.POSITIVE_INFINITY, 3_000_000);
  assert.equal(
    changes.filter((each) => each.endsWith('0')),
    ['park 0', 'return 0'],
  );
});

test("a host's report that lags behind a parking or a return adds no change", () => {
  const policy = POLICIES['shared']!;
  const changes: string[] = [];
  let watch: ParkingChangeDetector | undefined;
  const engine: SimulationEngine = new SimulationEngine(
    TRACE,
    policy,
    buildRunConfig(policy, SERVER, STEADY),
    {
      before: () => undefined,
      after: (event, effects) => {
        for (const { kind, session } of watch?.after(event, effects) ?? []) {
          changes.push(`${kind} ${session}`);
          const proc = engine.core.state.hosts[0]!.processes.find(
            (each) => each.session === session,
          )!;
          const report = { kind: 'cards-kept', at: event.at, container: proc.container } as const;
          for (const state of [kind === 'park' ? 'resident' : 'parked', proc.state] as const) {
            proc.state = state;
            assert.equal(watch!.after(report, []), []);
          }
        }
      },
    },
  );
  watch = new ParkingChangeDetector(engine.core.state);
  engine.advance(Number.POSITIVE_INFINITY, 3_000_000);
  assert.ok(changes.includes('park 0') && changes.includes('return 0'));
});

test('a cell that waits inside an allocation holds memory, and lacks that allocation', () => {
  const policy = POLICIES['shared']!;
  const trace = sized(notebooks(3_000, [[60, 2_000, 1]], [[200, 500, 1]]), 10_000, 9_000);
  const config = buildRunConfig(policy, SERVER, STEADY, { parking: false });
  const engine = new SimulationEngine(trace, policy, config, { before: () => {}, after: () => {} });
  engine.advance(Number.POSITIVE_INFINITY, 205_000);
  const { gpus, waiting } = clusterUsage(engine.core.state, 205_000);
  assert.equal(
    gpus[0]!.holders.map(({ state }) => state),
    ['running', 'waiting'],
  );
  assert.equal(
    waiting.map(({ session, memoryMb }) => [session, memoryMb]),
    [[1, 256]],
  );
});

test('in a crowded lesson, the usage has each process and each waiting cell once', () => {
  const policy = POLICIES['shared']!;
  const trace = synthesize({ profile: 'class-lesson', sessions: 8, hours: 24, seed: 1 });
  const config = buildRunConfig(policy, SERVER, { modelSizesMb: { model: 5_000 } });
  const engine = new SimulationEngine(trace, policy, config, { before: () => {}, after: () => {} });
  const { state } = engine.core;
  const seen = new Set<string>();
  for (let at = 0; at < 7_200_000; at += 5_000) {
    engine.advance(Number.POSITIVE_INFINITY, at);
    const { gpus, parked, waiting } = clusterUsage(state, at);
    const holders = gpus.flatMap((gpu) => gpu.holders);
    const offGpu = waiting.filter((cell) => !holders.some((each) => each.session === cell.session));
    const listed = [...holders, ...parked, ...offGpu].map(({ session }) => session);
    assert.is(new Set(listed).size, listed.length);
    for (const { session, keptMb } of state.hosts[0]!.processes)
      assert.ok(keptMb === 0 || listed.includes(session), `session ${session} at ${at}`);
    for (const { session } of waiting.filter(({ isParked }) => isParked)) {
      assert.not.ok(holders.some((each) => each.session === session));
      seen.add('waiting in RAM');
    }
    for (const { state, forMs = 0 } of [...holders, ...parked, ...waiting]) {
      assert.ok(forMs >= 0);
      seen.add(state);
    }
  }
  assert.equal([...seen].sort(), ['idle', 'running', 'waiting', 'waiting in RAM']);
});

test('the students of a lesson run the same cells, each at their own pace', () => {
  const { sessions, cells } = synthesize({
    profile: 'class-lesson',
    sessions: 2,
    hours: 48,
    seed: 1,
  });
  const of = (session: number, column: ArrayLike<number>): number[] =>
    Array.from(column).slice(sessions.firstCell[session], sessions.firstCell[session + 1]);
  assert.equal(of(0, cells.durationMs), of(1, cells.durationMs));
  assert.not.equal(of(0, cells.durationMs), of(2, cells.durationMs), 'each day has its own lesson');
  assert.not.equal(of(0, cells.submitMs), of(1, cells.submitMs));
  assert.ok(sessions.startMs[1]! <= 600_000);
});

test.run();
