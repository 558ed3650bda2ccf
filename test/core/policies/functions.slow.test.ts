import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../../core/config/options.ts';
import { aheadPolicy } from '../../../core/policies/ahead.ts';
import { notebookosPolicy } from '../../../core/policies/notebookos.ts';
import type { ClusterView, Policy } from '../../../core/policies/policy.ts';
import type { SchedulerState } from '../../../core/state/state.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../../sim/chance/zero-overhead.ts';
import { SimulationEngine } from '../../../sim/engine.ts';
import { buildRunConfig, checkPolicy, resolvePolicy } from '../../../sim/policy-file.ts';
import { guardPolicy } from '../../../sim/policy-guard.ts';
import { simulateToFolder } from '../../../sim/simulate.ts';
import type { Trace } from '../../../traces/native/trace.ts';
import { synthesizeDemo } from '../../../traces/synthesize/index.ts';
import { parseSetArguments } from '../../../util/config/config.ts';
import {
  Client,
  create,
  startKit,
  stopKit,
  until,
} from '../../live/gateway/control/control-plane-kit.ts';
import { notebooks } from '../../sim/run-cells.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';

const FILE = join(PROJECT_ROOT, 'test/core/policies/thrifty.policy.ts');
const ONE_CELL = notebooks(900, [[10, 1, 1]]);

function engineOf(trace: Trace, policy: Policy, options: PartialConfig = {}): SimulationEngine {
  const config = buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, options);
  return new SimulationEngine(trace, policy, config, { before() {}, after() {} }, { check: true });
}

function stateAt(engine: SimulationEngine, seconds: number): SchedulerState {
  engine.advance(100_000, 1000 * seconds);
  return engine.core.state;
}

/** The host and state of each replica of the first kernel, the executor's marked. */
function replicasIn({ sessions }: SchedulerState): string {
  const { replicas, lastReplica } = sessions[0]!;
  const words = replicas.map(
    ({ host, state }, at) => `${host}${at === lastReplica ? '*' : ''} ${state}`,
  );
  return words.sort().join(', ');
}

const ASLEEP = '0 recovering, 2 recovering, 3* recovering';
const OPTIONS = parseSetArguments(['policyOptions.idleMs=100']);

test('one policy file places, runs, moves and hibernates in the simulator', async () => {
  const { policy } = await resolvePolicy(FILE);
  const trace = notebooks(30, [
    [10, 1, 1],
    [20, 1, 1],
  ]);
  const engine = engineOf(trace, policy, { ...OPTIONS, hosts: 4, fixed: true });
  assert.is(replicasIn(stateAt(engine, 9)), '1 ready, 2 ready, 3 ready');
  assert.is(replicasIn(stateAt(engine, 19)), ASLEEP);
  const { policyState, config } = stateAt(engine, 29);
  assert.equal(policyState['delays'], [0, config.rebuildMs]);
});

test('the same policy file behaves the same in a live gateway', async () => {
  const { policy } = await resolvePolicy(FILE);
  const kit = startKit({ policy, hosts: 4, config: OPTIONS });
  try {
    const { state } = kit.controlPlane.loop.core;
    await until(() => state.up.length === 4, 'all hosts are up');
    const client = new Client('s').attach(kit.controlPlane, await create(kit));
    await until(() => replicasIn(state) === '1 ready, 2 ready, 3 ready', 'it is placed');
    await client.reply(client.run('print 1'));
    await until(() => replicasIn(state) === ASLEEP, 'it has moved and hibernates');
    assert.is((await client.reply(client.run('print 2')))['status'], 'ok');
    await until(() => (state.policyState['delays'] as number[]).length === 2, 'it was told');
    assert.equal(state.policyState['users'], [0]);
  } finally {
    stopKit(kit);
  }
});

test('a policy sets the number of hosts, within the bounds, and drains one', () => {
  const hostsAt = (seconds: number, parts: Partial<Policy>): number[] => {
    const policy = { ...notebookosPolicy, ...parts } as Policy;
    const options = { hosts: 9, minHosts: 3, bufferHosts: 2, scaleInHoldMs: 0 };
    return stateAt(engineOf(ONE_CELL, policy, options), seconds).up;
  };
  assert.is(hostsAt(100, { hosts: () => 7 }).length, 7);
  assert.is(hostsAt(100, { hosts: () => 70 }).length, 9);
  assert.is(hostsAt(100, { hosts: () => 0 }).length, 3);
  assert.is(hostsAt(100, { hosts: () => [0, 4] }).length, 4);
  const onTimer = ({ hosts }: ClusterView) => [{ kind: 'drain', host: hosts[0]!.id } as const];
  const drains = { hosts: () => [0, 9] as const, everyMs: 20_000, whileIdle: true, onTimer };
  assert.equal(hostsAt(100, drains), [2, 3, 4]);
});

test('onTimer can copy its view, and is not called while nothing runs', () => {
  const copies: ClusterView[] = [];
  const onTimer = (view: ClusterView) => {
    copies.push({ ...view });
    return [];
  };
  stateAt(engineOf(ONE_CELL, { ...notebookosPolicy, everyMs: 600, onTimer }), 900);
  assert.equal(
    copies.map(({ running }) => running.length),
    [1, 1, 0],
  );
});

test('invalid actions and options of a policy are reported as errors of that policy', () => {
  const fails = (parts: object, words: RegExp): void => {
    const value = { ...notebookosPolicy, name: 'wrong', ...parts };
    const run = () => stateAt(engineOf(ONE_CELL, guardPolicy(checkPolicy(value, 'f'), 'f')), 900);
    assert.throws(run, words);
  };
  const acts = (action: object) => ({ everyMs: 500, onTimer: () => [action] });
  fails({ executor: () => 99 }, /executor\(\) of policy wrong chose host 99/);
  fails({ target: () => 'h1' }, /target\(\) returned "h1"/);
  fails({ hosts: () => [3, 2] }, /hosts\(\) returned \[3,2\]/);
  fails(acts({ kind: 'move', session: 0, to: 1 }), /onTimer\(\) returned/);
  fails(acts({ kind: 'move', session: 0, from: 6, to: 1 }), /moves a replica from host 6/);
  fails(acts({ kind: 'hibernate', session: 5 }), /session 5, which is not open/);
  fails(acts({ kind: 'drain', host: 77 }), /host 77, which is not there/);
  fails({ whileIdle: true }, /whileIdle/);
  const misspelt = { policyOptions: { targetDelay: 1 } };
  assert.throws(() => buildRunConfig(aheadPolicy, misspelt), /has no option "targetDelay"/);
});

test('ahead needs fewer GPU-hours than notebookos, and more for a shorter target', async () => {
  const trace = synthesizeDemo({ seed: 1, capacityGpus: 240 });
  const hours = async (policy: Policy, options: PartialConfig = {}): Promise<number> => {
    const { summary } = await simulateToFolder({
      trace,
      policy,
      config: buildRunConfig(policy, options),
    });
    assert.is(summary['knows_future'], 0);
    return Number(summary['paid_gpu_hours']);
  };
  const usual = await hours(aheadPolicy);
  assert.ok(usual < 0.9 * (await hours(notebookosPolicy)));
  assert.ok(usual < (await hours(aheadPolicy, { policyOptions: { targetDelayMs: 500 } })));
});

test('ahead keeps no more hosts for cells that were late because their model had to move', () => {
  const learntFrom = (reason: 'migrated' | 'scaled-out', delayMs: number) => {
    const state = aheadPolicy.state();
    const cell = {
      session: 0,
      cell: 1,
      gpuMillis: 1000,
      ownDelayMs: 0,
      lostMs: 0,
      idleMs: 0,
      isFirst: false,
    };
    aheadPolicy.onCell({ ...cell, reason, delayMs }, state, { targetDelayMs: 5_000 });
    return state;
  };
  assert.equal(learntFrom('migrated', 30_000), learntFrom('migrated', 0));
  assert.ok(learntFrom('scaled-out', 30_000).logPrice < 0);
});

test.run();
