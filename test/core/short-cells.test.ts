import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { modelSizeOptions, SCENARIOS } from '../../sim/scenarios.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { type Answer, notebooks, runCells } from '../sim/run-cells.ts';

function answerOf(trace: Trace, name: string, cell: string, options: PartialConfig): Answer {
  const policy = POLICIES[name]!;
  return runCells(trace, policy, buildRunConfig(policy, { fixed: true }, options)).get(cell)!;
}

async function measured(
  trace: Trace,
  policy: string,
  column: string,
  config: PartialConfig,
): Promise<number> {
  return Number((await simulate({ trace, policy, config })).summary[column]);
}

/** 80 busy notebooks of one GPU, which fit on 10 hosts, and some idle ones of 8 GPUs. */
function steady(idle: number): Trace {
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(1000);
  for (let user = 0; user < 80; user++) {
    const startMs = 90_000 * user;
    const session = builder.addSession({ id: `u${user}`, startMs, endMs: startMs + 7_260_000 });
    for (let cell = 0; cell < 20; cell++)
      builder.addCell({
        session,
        submitMs: startMs + 60_000 + 360_000 * cell,
        durationMs: 300_000,
        shape,
      });
  }
  for (let at = 0; at < idle; at++)
    builder.addSession({
      id: `idle${at}`,
      startMs: 0,
      endMs: 14_400_000,
      shape: defaultResourcesForGpus(8000),
    });
  return builder.build({ name: 'steady', source: 'written for a test' });
}

for (const [idle, replicas, max] of [
  [0, 3, 11],
  [0, 1, 11],
  [10, 3, 14],
] as const)
  test(`small cells do not make the cluster grow: ${replicas} replicas, ${idle} large notebooks`, async () => {
    const config = { ...SCENARIOS.cloud, replicas };
    const hosts = await measured(steady(idle), 'notebookos', 'hosts_peak', config);
    assert.ok(hosts <= max, `${hosts} hosts`);
  });

test('a cell waits for its GPU while its state is too fresh to be loaded elsewhere', () => {
  // c takes the GPU of a for 60 s. The other GPU is free by the time that a returns.
  const trace = notebooks(
    900,
    [
      [100, 1, 1],
      [140, 1, 1],
    ],
    [[90, 30, 1]],
    [[110, 60, 1]],
  );
  const { delayMs } = answerOf(trace, 'notebookos', 'a/1', {
    hosts: 1,
    gpusPerHost: 2,
    parkedMb: 100_000,
    ...modelSizeOptions(30),
  });
  // Moving to the free GPU would take 180 s.
  assert.ok(delayMs < 90_000, `${delayMs} ms`);
});

test('a cell without GPUs passes a cell that has reserved the host', () => {
  const trace = notebooks(
    4_000,
    [[100, 3_000, 1]],
    [[200, 10, 2]],
    [
      [600, 1, 0],
      [700, 1, 0],
    ],
  );
  const { delayMs } = answerOf(trace, 'notebookos', 'c/1', { hosts: 1, gpusPerHost: 2 });
  assert.ok(delayMs < 100, `${delayMs} ms`);
});

test('a cell without GPUs stays with its model, although another host is better packed', () => {
  const trace = notebooks(
    4_000,
    [
      [100, 50, 8],
      [300, 1, 0],
      [400, 1, 8],
    ],
    [[120, 3_000, 1]],
  );
  const { steps } = answerOf(trace, 'ahead', 'a/2', { hosts: 3, ...modelSizeOptions(5) });
  assert.is(steps['device_load'], 0);
});

test('where hosts can be added, large models in use do not push each other off their GPUs', async () => {
  const trace = synthesize({ profile: 'class', sessions: 12, hours: 2, seed: 1 });
  // Without the rule, the waits are 41 and 37 minutes.
  const config = { ...modelSizeOptions(30), gpusPerHost: 2 };
  for (const [policy, maxMinutes] of [
    ['ahead', 4],
    ['fair', 30],
  ] as const) {
    const minutes = await measured(trace, policy, 'daily_wait_minutes', config);
    assert.ok(minutes < maxMinutes, `${policy}: ${minutes} minutes`);
  }
});

test.run();
