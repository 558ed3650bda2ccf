import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { reservationPolicy } from '../../core/policies/reservation.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';

/** One host of two GPUs, on which kernels have one replica each. */
function start(policy: Policy): SchedulerCore {
  const options = { hosts: 1, gpusPerHost: 2, fixed: true, replicas: 1, deviceIds: true };
  const core = SchedulerCore.create(buildRunConfig(policy, options), policy);
  core.step({ kind: 'cluster-started', at: 0 });
  core.step({ kind: 'host-up', at: 0, host: 0 });
  return core;
}

function devices(effects: readonly SchedulerEffect[]): number[] {
  return effects.flatMap((each) => (each.kind === 'execute' ? [each.devices] : []));
}

/** What the first cell of a new kernel is told to run on. */
function run(core: SchedulerCore, session: number, gpuMillis: number): number[] {
  const need = defaultResourcesForGpus(gpuMillis);
  core.step({ kind: 'session-opened', at: 3, session, need, gpuType: '' });
  for (const { container } of core.state.sessions[session]!.replicas)
    core.step({ kind: 'container-started', at: 3, container });
  const cell = { session, cell: 0, need, expectedMs: 1, submittedAt: 3 };
  const effects = core.step({ kind: 'cell-submitted', at: 3, ...cell });
  core.check();
  return devices(effects);
}

test('cells that need a fraction of a GPU are given its device id', () => {
  const core = start(notebookosPolicy);
  assert.equal(run(core, 0, 500), [0b01]);
  assert.equal(run(core, 1, 700), [0b10]);
  assert.equal(run(core, 2, 300), [0b10]);
});

test('under reservation, a cell gets the device ids that its session has reserved', () => {
  const core = start(reservationPolicy);
  assert.equal(run(core, 0, 1000), [0b01]);
  assert.equal(run(core, 1, 1000), [0b10]);
});

test('an adopted cell keeps its GPU fraction, also when another cell shares the device', () => {
  const core = start(notebookosPolicy);
  const adopt = (session: number, gpuMillis: number, held: number): number[] => {
    const need = defaultResourcesForGpus(gpuMillis);
    const replicas = [{ container: 10 + session, host: 0, state: 'ready' as const }];
    const known = { need, gpuType: '', executed: 0, lastReplica: -1, replicas };
    core.step({ kind: 'session-adopted', at: 3, session, ...known });
    const cell = { session, cell: 1, replica: 0, submittedAt: 0, need, attempt: 1, devices: held };
    const effects = core.step({ kind: 'execution-adopted', at: 3, ...cell });
    core.check();
    return devices(effects);
  };
  assert.equal(adopt(0, 500, 0b10), [0b10]);
  assert.equal(adopt(1, 400, 0b10), [0b10]);
  assert.throws(() => adopt(2, 200, 0b10), /device is taken/);
  assert.equal(run(core, 3, 1000), [0b01]);
});

test.run();
