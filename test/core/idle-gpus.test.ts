import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import { defaultResourcesForGpus, resourceVector } from '../../core/state/resources.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { type Cell, notebooks, runCells } from '../sim/run-cells.ts';

test('the subscription limit is relaxed for a waiting cell if the cluster cannot grow', () => {
  // Four hosts take 28 kernels of 8 GPUs.
  const trace = notebooks(28_800, ...Array.from({ length: 28 }, () => []), [[2_400, 60, 8]]);
  const config = buildRunConfig(notebookosPolicy, { hosts: 4, fixed: true });
  const { delayMs } = runCells(trace, notebookosPolicy, config).get('n28/0')!;
  assert.ok(delayMs < 2 * config.scaleIntervalMs, `waited ${delayMs} ms`);
});

test('the subscription limit is relaxed for a migration to the only host with idle GPUs', () => {
  const busy: Cell[] = [[100, 3_000, 8]];
  const trace = notebooks(4_000, busy, [], [[200, 60, 8]], []);
  const options = { hosts: 2, fixed: true, replicas: 1, maxSubscriptionRatio: 2 };
  const answer = runCells(trace, notebookosPolicy, buildRunConfig(notebookosPolicy, options)).get(
    'c/0',
  )!;
  assert.is(answer.host, 1);
  assert.ok(answer.delayMs < 60_000, `waited ${answer.delayMs} ms`);
});

test('idleBufferHosts keeps a whole host idle although busy hosts have scattered idle GPUs', () => {
  const builder = new TraceBuilder();
  for (const [at, gpus] of [1, 1, 1, 1, 8].entries()) {
    const session = builder.addSession({ id: `s${at}`, startMs: 900_000, endMs: 5_400_000 });
    const submitMs = gpus === 1 ? 1_200_000 + 60_000 * at : 2_400_000;
    builder.addCell({
      session,
      submitMs,
      durationMs: 3_000_000,
      shape: defaultResourcesForGpus(1000 * gpus),
    });
  }
  const trace = builder.build({ name: 'scattered', source: 'written for a test' });
  const waited = (idleBufferHosts: number): number => {
    const config = buildRunConfig(notebookosPolicy, { idleBufferHosts });
    return runCells(trace, notebookosPolicy, config).get('s4/0')!.steps['provisioning']!;
  };
  assert.ok(waited(0) > 0);
  assert.is(waited(1), 0);
});

test('a host requested behind the head of a strict queue is not added and removed for ever', () => {
  const type = { cpuMillis: 8_000, memoryMb: 8_000, vramMb: 0, speed: 1, pricePerHour: 1 };
  const hostTypes = ['A100', 'V100'].map((name) => ({
    ...type,
    name,
    gpuType: name,
    gpus: 1,
    maxHosts: 1,
  }));
  const builder = new TraceBuilder();
  for (const [at, gpuType] of ['A100', 'A100', 'V100'].entries()) {
    const session = builder.addSession({ id: `j${at}`, startMs: at, endMs: 60_000, gpuType });
    builder.addCell({
      session,
      submitMs: at,
      durationMs: 50_000,
      shape: resourceVector(1, 1, 1000, 0),
    });
  }
  const hosts = { hosts: 2, hostTypes, minHosts: 0, bufferHosts: 0, emptyHostHoldMs: 0 };
  const config = buildRunConfig(batchFcfsPolicy, ZERO_OVERHEAD_OPTIONS, hosts, {
    strictOrder: true,
  });
  const trace = builder.build({ name: 'strict', source: 'written for a test' });
  const engine = new SimulationEngine(trace, batchFcfsPolicy, config, { before() {}, after() {} });
  assert.not.ok(engine.advance(1_000, Number.POSITIVE_INFINITY), 'the run does not end');
  assert.is(engine.replies, 3);
});

test('at the host limit, empty hosts are replaced by the type that a strict queue needs', () => {
  const type = { cpuMillis: 8_000, memoryMb: 8_000, vramMb: 0, speed: 1, pricePerHour: 1, gpus: 1 };
  const hostTypes = ['A100', 'V100'].map((name) => ({ ...type, name, gpuType: name, maxHosts: 1 }));
  const builder = new TraceBuilder();
  for (const [at, gpuType] of ['A100', 'V100'].entries()) {
    const session = builder.addSession({ id: `j${at}`, startMs: at, endMs: 60_000, gpuType });
    builder.addCell({
      session,
      submitMs: at,
      durationMs: 50_000,
      shape: resourceVector(1, 1, 1000, 0),
    });
  }
  const config = buildRunConfig(batchFcfsPolicy, ZERO_OVERHEAD_OPTIONS, {
    hosts: 1,
    hostTypes,
    minHosts: 0,
    strictOrder: true,
  });
  const trace = builder.build({ name: 'strict', source: 'written for a test' });
  assert.is(runCells(trace, batchFcfsPolicy, config).get('j1/0')?.status, 'completed');
});

test('hosts that a kernel waits for are not released before the last of them is up', () => {
  const few = { minHosts: 1, bufferHosts: 0, scaleInHoldMs: 0, scaleIntervalMs: 1_000 };
  const config = buildRunConfig(notebookosPolicy, few, { replicas: 5, hostStartSdMs: 5_000 });
  const trace = notebooks(900, [[1, 1, 1]]);
  const engine = new SimulationEngine(trace, notebookosPolicy, config, { before() {}, after() {} });
  engine.advance(1_000, 100_000);
  assert.equal([engine.replies, engine.core.state.totals.scaleOuts], [1, 5]);
});

test.run();
