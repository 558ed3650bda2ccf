import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostType } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import { reservationPolicy } from '../../core/policies/reservation.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { LatencyModel } from '../../sim/chance/latency.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { jobs, runCells } from '../sim/run-cells.ts';
import las from './policies/las.policy.ts';

test('each container start after a suspension uses a distinct random key', () => {
  const config = buildRunConfig(las, { hosts: 1, gpusPerHost: 2, fixed: true });
  const trace = jobs(['a', 0, 400_000, 2], ['b', 5_000, 60_000, 2], ['c', 9_000, 60_000, 2]);
  const keys: string[] = [];
  const after = (_event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    for (const effect of effects)
      if (effect.kind === 'start-container')
        keys.push(`${effect.session}/${effect.cell} ${effect.attempt}`);
  };
  const engine = new SimulationEngine(trace, las, config, { before: () => undefined, after });
  while (engine.advance(1_000, Number.POSITIVE_INFINITY));
  assert.ok(keys.length > 3, 'nothing was suspended');
  assert.is(new Set(keys).size, keys.length, keys.join(', '));
});

test('standbyReplicas counts placed replicas, not those of a kernel that waits for hosts', () => {
  const core = SchedulerCore.create(
    buildRunConfig(notebookosPolicy, { hosts: 3, fixed: true }),
    notebookosPolicy,
  );
  core.step({ kind: 'cluster-started', at: 0 });
  const need = defaultResourcesForGpus(1000);
  core.step({ kind: 'session-opened', at: 1, session: 0, need, gpuType: '' });
  assert.is(core.state.totals.standbyReplicas, 0);
  for (const host of [0, 1, 2]) core.step({ kind: 'host-up', at: 2, host });
  assert.is(core.state.totals.standbyReplicas, 3);
});

test('a host whose replica is still starting is refused with replica-starting', () => {
  const config = buildRunConfig(notebookosPolicy, { hosts: 3, fixed: true });
  const core = SchedulerCore.create(config, notebookosPolicy, {
    facts: true,
    explain: { session: 0, cell: 0 },
  });
  const need = defaultResourcesForGpus(1000);
  core.step({ kind: 'cluster-started', at: 0 });
  for (const host of [0, 1, 2]) core.step({ kind: 'host-up', at: 1, host });
  core.step({ kind: 'session-opened', at: 2, session: 0, need, gpuType: '' });
  const { replicas } = core.state.sessions[0]!;
  for (const { container } of replicas.slice(1))
    core.step({ kind: 'container-started', at: 3, container });
  const cell = { session: 0, cell: 0, need, expectedMs: 1, submittedAt: 4 };
  const told = core.step({ kind: 'cell-submitted', at: 4, ...cell });
  const refused = told.flatMap((each) =>
    each.kind === 'fact' && each.fact === 'refuse' ? [`${each.host} ${each.detail}`] : [],
  );
  assert.ok(refused.includes(`${replicas[0]!.host} replica: replica-starting`), refused.join('; '));
  assert.is(refused.filter((each) => each.endsWith('could serve it')).length, 2);
});

test('users pay for GPUs at the price of the host type that they run on', async () => {
  const trace = jobs(['a', 0, 3_600_000, 2], ['b', 0, 3_600_000, 4]);
  const revenueAt = async (pricePerHour: number): Promise<number> => {
    const type: HostType = {
      name: 'only',
      gpus: 8,
      cpuMillis: 64_000,
      memoryMb: 488_000,
      vramMb: 128_000,
      gpuType: '',
      speed: 1,
      maxHosts: 2,
      pricePerHour,
    };
    const config = buildRunConfig(reservationPolicy, { hosts: 2, hostTypes: [type], fixed: true });
    return Number(
      (await simulateToFolder({ trace, policy: reservationPolicy, config })).summary['revenue'],
    );
  };
  const [low, high] = [await revenueAt(8), await revenueAt(80)];
  assert.ok(low > 0 && Math.abs(high / low - 10) < 1e-9, `${low} and ${high}`);
});

test('a session without a data set waits for no download', () => {
  const sizes = { datasetSizesMb: { LibriSpeech: 1_000_000 } };
  const config = buildRunConfig(reservationPolicy, {
    ...sizes,
    hosts: 30,
    gpusPerHost: 1,
    fixed: true,
  });
  const trace = jobs(
    ...Array.from({ length: 30 }, (_, at) => [`s${at}`, at * 1_000, 60_000, 1] as const),
  );
  const answers = runCells(trace, reservationPolicy, config);
  const latencies = new LatencyModel(config);
  let without = 0;
  for (let session = 0; session < 30; session++) {
    if (latencies.datasetOf(session) !== -1) continue;
    without++;
    assert.is(answers.get(`s${session}/0`)!.steps['state_read'], 0, `session ${session}`);
  }
  assert.ok(without > 5 && without < 30);
});

test.run();
