import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../core/errors.ts';
import { planHosts } from '../../experiments/capacity/plan-hosts.ts';
import { planUsers } from '../../experiments/capacity/plan-users.ts';
import {
  formatTargetValue,
  isTargetMet,
  parseTarget,
} from '../../experiments/capacity/service-level-target.ts';
import { smallWorkloadWarning } from '../../experiments/capacity/small-workload-warning.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import {
  resampleUsers,
  sessionsByUser,
  withMoreUsers,
} from '../../traces/native/resample-users.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { greedy, HOUR_MS, traceOf } from '../sim/fair-share-kit.ts';

const TRACE = synthesize({ profile: 'adobe-15s', sessions: 24, hours: 12, seed: 3 });

test('parseTarget reads a measure and a limit, and isTargetMet checks a summary against it', () => {
  const target = parseTarget('delay.p95<30s');
  assert.equal([target.column, target.isMost, target.value], ['delay_p95_ms', true, 30_000]);
  assert.is(formatTargetValue(target, 12_300), '12.3 s');
  assert.is(parseTarget('utilization > 40%').value, 0.4);
  assert.not.ok(isTargetMet(target, { delay_p95_ms: 30_000, unfinished: 0 }));
  assert.ok(isTargetMet(target, { delay_p95_ms: 29_999, unfinished: 0 }));
  assert.not.ok(isTargetMet(target, { delay_p95_ms: 1, unfinished: 1 }), 'cells wait to the end');
  assert.not.ok(isTargetMet(target, { delay_p95_ms: '', unfinished: 0 }), 'nothing was measured');
});

test('parseTarget refuses a malformed target with a hint', () => {
  for (const [text, message, hint] of [
    ['dealy.p95<30s', /no measure "dealy.p95"/, /Did you mean delay.p95/],
    ['delay.p95<30', /expected a duration/, /^$/],
    ['delay.p95>30s', /sets a minimum instead of a maximum/, /^Write it as delay\.p95<30s\.$/],
    ['utilization<much', /expected a number/, /^$/],
    ['delay.p95', /is not a measure with a limit/, /delay.p95<30s/],
  ] as const)
    try {
      parseTarget(text);
      assert.unreachable(text);
    } catch (error) {
      assert.is((error as NbosError).code, 'usage');
      assert.match((error as NbosError).message, message);
      assert.match((error as NbosError).hint, hint);
    }
});

test('planHosts finds the fewest hosts that meet the target, with a value for each seed', async () => {
  const target = parseTarget('delay.p90<20s');
  const options = { trace: TRACE, policies: ['notebookos', 'reservation'], target };
  const [ours, reserved] = await planHosts({ ...options, config: {}, seeds: 2, max: 64 });
  assert.is(ours!.values.length, 2);
  assert.ok(ours!.values.every((ms) => ms < 20_000));
  assert.ok(ours!.withOneLess === undefined || ours!.withOneLess < 2);
  assert.ok(ours!.hosts! < reserved!.hosts!, 'reservations need more');
  assert.ok(ours!.weeklyCost < reserved!.weeklyCost);
  const config = { hosts: ours!.hosts!, fixed: true };
  const { summary } = await simulate({ trace: TRACE, policy: 'notebookos', config });
  assert.is(summary['delay_p90_ms'], ours!.values[0]);
});

test('smallWorkloadWarning says what a workload lacks for reliable planning', () => {
  const enough = { notebooks: 30, cells: 200, ms: 7 * 86_400_000 };
  assert.is(smallWorkloadWarning(enough, parseTarget('delay.p95<30s')), '');
  assert.match(
    smallWorkloadWarning(enough, parseTarget('delay.p99<30s')),
    /least 1000 cells to measure the slowest 1 %, not 200\.$/,
  );
  const few = { ...enough, notebooks: 2, ms: 60_000 };
  assert.match(
    smallWorkloadWarning(few, parseTarget('delay.mean<1s')),
    /a week, not .*; 30 notebooks, not 2\.$/,
  );
});

test('planHosts gives no host count for a target that cannot be met', async () => {
  const target = parseTarget('delay.p50<1ms');
  const options = { trace: TRACE, policies: ['notebookos'], target, config: {}, seeds: 1 };
  const [plan] = await planHosts({ ...options, max: 20 });
  assert.is(plan!.hosts, undefined);
  assert.ok(plan!.values[0]! >= 1);
  const refused = await planHosts({ ...options, max: 1 }).catch((error) => error);
  assert.instance(refused, NbosError);
  assert.match(refused.message, /have 3 replicas, and need as many hosts/);
});

test('withMoreUsers adds users to a short trace near the recorded working times', () => {
  const builder = new TraceBuilder();
  const session = builder.addSession({ id: 'ann', startMs: 0, endMs: 2 * HOUR_MS });
  const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000, vramMb: 0 };
  builder.addCell({ session, submitMs: HOUR_MS, durationMs: 1_000, shape });
  const { cells } = withMoreUsers(builder.build({ name: 'a lesson', source: 'a test' }), 20, 1);
  assert.is(cells.submitMs.filter((ms) => Math.abs(ms - HOUR_MS) <= HOUR_MS / 6).length, 21);
});

test('withMoreUsers adds users to a peak at the very start of a trace', () => {
  const builder = new TraceBuilder();
  const session = builder.addSession({ id: 'ann', startMs: 0, endMs: 200 * HOUR_MS });
  const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000, vramMb: 0 };
  builder.addCell({ session, submitMs: 0, durationMs: 8 * HOUR_MS, shape });
  const { cells } = withMoreUsers(builder.build({ name: 'a week', source: 'a test' }), 20, 1);
  assert.is(cells.submitMs.filter((ms) => ms <= 2 * HOUR_MS).length, 21);
});

test('resampleUsers makes time-shifted copies of users, and a larger sample extends a smaller', () => {
  const trace = traceOf([...greedy('ann', 2, 1, HOUR_MS)]);
  const [few, many] = [resampleUsers(trace, 2, 1), resampleUsers(trace, 5, 1)];
  assert.equal([sessionsByUser(many).length, many.cells.count], [5, 5 * trace.cells.count]);
  assert.ok([...few.cells.submitMs].every((ms) => many.cells.submitMs.includes(ms)));
  assert.is(new Set(many.cells.submitMs).size, 5 * (trace.cells.count / 2));
});

test('planUsers finds the most users that stay within the limit on waiting', async () => {
  // Each keeps one GPU busy all the time, so five wait for a fifth of the week or more.
  const trace = traceOf(greedy('ann', 1, 1, HOUR_MS));
  const config = { gpusPerHost: 4 };
  const [plan] = await planUsers({
    trace,
    policies: ['fair'],
    hosts: 1,
    maxWaitHours: 2,
    config,
    seeds: 1,
  });
  assert.is(plan!.users, 4);
  const { waitHoursAWeek } = plan!.tried.find(({ users }) => users === 5)!;
  assert.ok(waitHoursAWeek > 168 / 5, `${waitHoursAWeek}`);
});

test.run();
