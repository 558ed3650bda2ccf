import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { synthesizeDemo } from '../../traces/synthesize/index.ts';
import { inFolder, works } from '../cli/nbos.ts';

test('without latencies every cell starts when it is submitted, under every policy', async () => {
  const trace = synthesizeDemo({ seed: 2, capacityGpus: 80 });
  // What a trace tells of models and state must cost nothing either.
  trace.cells.stateBytes.fill(5e9);
  for (const policy of Object.values(POLICIES)) {
    const config = buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, { hosts: 40 });
    const { summary } = await simulateToFolder({ trace, policy, config });
    assert.is(summary['completed'], trace.cells.count, policy.name);
    assert.is(summary['delay_mean_ms'], 0, policy.name);
    assert.is(summary['immediate_share'], 1, policy.name);
    assert.is(summary['slowdown_p99'], 1, policy.name);
    assert.is(summary['makespan_ms'], makespanOf(trace), policy.name);
  }
});

function makespanOf({ cells }: ReturnType<typeof synthesizeDemo>): number {
  const ends = cells.submitMs.map((submitMs, cell) => submitMs + cells.durationMs[cell]!);
  return Math.max(...ends) - Math.min(...cells.submitMs);
}

/** First come, first served on equal machines, as any textbook has it. */
function fifo(
  jobs: readonly (readonly [submitMs: number, durationMs: number])[],
  machines: number,
) {
  const freeAt = new Array<number>(machines).fill(0);
  const completions = jobs.map(([submitMs, durationMs]) => {
    const next = freeAt.indexOf(Math.min(...freeAt));
    freeAt[next] = Math.max(submitMs, freeAt[next]!) + durationMs;
    return freeAt[next]! - submitMs;
  });
  const mean = completions.reduce((sum, each) => sum + each, 0) / jobs.length;
  const sorted = completions.toSorted((a, b) => a - b);
  return { mean, median: sorted[jobs.length >> 1]!, makespan: Math.max(...freeAt) - jobs[0]![0] };
}

test('--ideal matches a textbook first-come, first-served schedule', () =>
  inFolder((dir) => {
    const jobs = Array.from(
      { length: 61 },
      (_, job) => [7_000 + job * 1_301, 1_000 + ((job * 7_919) % 5_000)] as const,
    );
    const builder = new TraceBuilder();
    for (const [job, [submitMs, durationMs]] of jobs.entries()) {
      const times = { startMs: submitMs, endMs: submitMs + durationMs };
      const session = builder.addSession({ id: `job-${job}`, ...times });
      builder.addCell({ session, submitMs, durationMs, shape: defaultResourcesForGpus(1_000) });
    }
    writeNativeTrace(builder.build({ name: 'jobs', source: 'test' }), join(dir, 't'), {});
    const words = ['simulate', '--trace', 't', '--policy', 'batch-fcfs', '--ideal', '--json'];
    words.push('--hosts', '1', '--gpus-per-host', '2');
    const { summary } = JSON.parse(works(words, dir));
    const expected = fifo(jobs, 2);
    assert.is(summary.tct_mean_ms, expected.mean);
    assert.is(summary.tct_p50_ms, expected.median);
    assert.is(summary.makespan_ms, expected.makespan);
  }));

test.run();
