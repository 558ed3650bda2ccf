import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

const sum = (values: Float64Array): number => values.reduce((total, value) => total + value, 0);
const near = (a: number, b: number): boolean => Math.abs(a - b) <= 1e-9 * Math.max(1, a, b);

const trace = synthesize({ profile: 'adobe-15s', sessions: 30, hours: 12, seed: 4 });

async function eachCut(
  untilMs: number,
  check: (folder: string, summary: Record<string, string | number>, policy: string) => unknown,
): Promise<void> {
  for (const policy of Object.values(POLICIES)) {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-cut-'));
    try {
      const config = buildRunConfig(policy, { hosts: 20, untilMs });
      const { summary } = await simulateToFolder({ trace, policy, config, out: folder });
      await check(folder, summary, policy.name);
    } finally {
      rmSync(folder, { recursive: true });
    }
  }
}

test('the reports of a run that is stopped at untilMs agree with each other', () =>
  eachCut(5_000_001, async (folder, summary, policy) => {
    assert.is(summary['done_ms'], 5_000_001, policy);
    const hosts = await readReport(folder, 'hosts.csv');
    for (const gpuHours of ['provisioned_gpu_hours', 'bound_gpu_hours']) {
      const total = sum(hosts.numbers(gpuHours));
      assert.ok(near(total, Number(summary[gpuHours])), `${policy}: ${gpuHours}`);
    }
    for (const atEnd of ['provisioned_gpu_hours', 'busy_gpu_hours', 'cost'])
      assert.ok(near(Number(summary[`trace_end_${atEnd}`]), Number(summary[atEnd])), policy);
    const sessions = await readReport(folder, 'sessions.csv');
    assert.is(summary['sessions'], sessions.rows, policy);
    assert.ok(sessions.rows < trace.sessions.count, 'some sessions open later');
    assert.is(sum(sessions.numbers('cells')), summary['cells'], policy);
    const demanded = sum(sessions.numbers('demanded_gpu_hours'));
    assert.ok(near(demanded, Number(summary['demanded_gpu_hours'])), `${policy}: ${demanded}`);
    const busy = sum(sessions.numbers('busy_gpu_hours'));
    assert.ok(near(busy, Number(summary['busy_gpu_hours'])), `${policy}: busy ${busy}`);
  }));

test('an untilMs after the end of the run leaves nothing unfinished', () =>
  eachCut(1e12, (_, summary, policy) => {
    assert.is(summary['sessions'], trace.sessions.count, policy);
    assert.is(summary['unfinished'], 0, policy);
    assert.ok(Number(summary['done_ms']) < 1e12, policy);
  }));

test("work before the trace's end counts there, although its cell is suspended later", async () => {
  const builder = new TraceBuilder();
  const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000, vramMb: 0 };
  for (const id of ['ann', 'bob', 'cid']) {
    const session = builder.addSession({ id, startMs: 0, endMs: 3_600_000 });
    builder.addCell({ session, submitMs: 0, durationMs: 3_600_000, shape });
  }
  const rivals = builder.build({ name: 'three trainings', source: 'a test' });
  const policy = POLICIES['fair']!;
  const config = buildRunConfig(policy, { hosts: 1, gpusPerHost: 1, replicas: 1, fixed: true });
  const { summary } = await simulateToFolder({ trace: rivals, policy, config });
  const hours = Number(summary['trace_end_busy_gpu_hours']);
  assert.ok(hours > 0.9 && hours <= 1, `one GPU worked for ${hours} of the first hour`);
});

test.run();
