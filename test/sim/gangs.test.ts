import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import type { Policy, RateView } from '../../core/policies/policy.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { refuses } from '../traces/scratch.ts';
import { jobs, runCells } from './run-cells.ts';

const MINUTE = 60_000;
const CLUSTER = { hosts: 4, gpusPerHost: 4, fixed: true, placement: 'least-loaded' };

/** Runs jobs on four hosts of four GPUs; gives each one's delay in minutes and its number of hosts. */
function run(trace: ReturnType<typeof jobs>, options: PartialConfig = {}) {
  const hosts = new Map<string, number>();
  const rate = (view: RateView): number => {
    hosts.set(trace.sessions.ids[view.session]!, view.hosts);
    return 1;
  };
  const policy: Policy = { ...batchFcfsPolicy, rate };
  const answers = runCells(
    trace,
    policy,
    buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, CLUSTER, options),
  );
  return (id: string) => [answers.get(`${id}/0`)!.delayMs / MINUTE, hosts.get(id)];
}

test('a job takes as few hosts as it can, and all its GPUs at once or none', () => {
  const of = run(
    jobs(['a', 0, 3 * MINUTE, 10], ['b', MINUTE, MINUTE, 8], ['c', 2 * MINUTE, MINUTE, 6]),
  );
  // While b waits it holds nothing, so c runs on the six GPUs that a leaves.
  assert.equal(
    [of('a'), of('b'), of('c')],
    [
      [0, 3],
      [2, 2],
      [0, 2],
    ],
  );
});

test('a job takes scattered GPUs, unless it is told to wait for whole hosts', () => {
  const small = [0, 1, 2, 3].map((at) => [`s${at}`, 0, 2 * MINUTE, 2] as const);
  const trace = jobs(...small, ['wide', MINUTE, MINUTE, 8]);
  assert.equal(run(trace)('wide'), [0, 4]);
  assert.equal(run(trace, { spreadExtraHosts: 0 })('wide'), [1, 2]);
});

test('a stream of small jobs does not starve a job that needs every host', () => {
  const stream = Array.from(
    { length: 300 },
    (_, at) => [`s${at}`, at * MINUTE, 3 * MINUTE, 1] as const,
  );
  const trace = jobs(...stream, ['all', MINUTE, MINUTE, 16]);
  assert.ok(run(trace)('all')[0]! <= 8);
  assert.is(run(trace, { starvationMs: 0 })('all')[0], 301);
});

test("no host is reserved against a policy's own order, unless starvationMs is set", () => {
  const stream = Array.from(
    { length: 30 },
    (_, at) => [`s${at}`, at * MINUTE, 3 * MINUTE, 1] as const,
  );
  const trace = jobs(...stream, ['all', MINUTE, 60 * MINUTE, 16]);
  const policy: Policy = {
    ...batchFcfsPolicy,
    defaults: { ...batchFcfsPolicy.defaults, queueOrder: 'policy' },
    order: (a, b) => a.expectedMs - b.expectedMs,
  };
  const waitOfAll = (options: PartialConfig) => {
    const config = buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, CLUSTER, options);
    return runCells(trace, policy, config).get('all/0')!.delayMs / MINUTE;
  };
  assert.is(waitOfAll({}), 31);
  assert.ok(waitOfAll({ starvationMs: 5 * MINUTE }) <= 8);
});

test('hosts that start one by one are kept until a multi-host job has them all', () => {
  const scaling = { fixed: false, minHosts: 0, bufferHosts: 0, emptyHostHoldMs: 0 };
  const [delay, hosts] = run(jobs(['all', 0, MINUTE, 16]), {
    ...scaling,
    hostStartMeanMs: MINUTE,
    hostStartSdMs: 20_000,
  })('all');
  assert.ok(delay! > 0.5 && delay! < 2.5, `${delay}`);
  assert.is(hosts, 4);
});

test('a lost host ends the job on all its hosts, and it runs again', () => {
  const faults = [{ kind: 'host-loss', atMs: MINUTE, target: 1 }] as const;
  const config = buildRunConfig(batchFcfsPolicy, ZERO_OVERHEAD_OPTIONS, CLUSTER, { faults });
  const answer = runCells(jobs(['a', 0, 2 * MINUTE, 8]), batchFcfsPolicy, config).get('a/0')!;
  assert.equal(
    [answer.status, answer.reason, answer.tctMs],
    ['completed', 'restarted', 3 * MINUTE],
  );
});

test('a policy sees model, user, priority and deadline, and says what spreading costs', () => {
  const builder = new TraceBuilder();
  for (const [id, priority] of [
    ['first', 0],
    ['low', 1],
    ['high', 9],
  ] as const) {
    const submitMs = id === 'first' ? 0 : 1;
    const session = builder.addSession({ id, startMs: submitMs, endMs: MINUTE, user: 'ann' });
    const shape = defaultResourcesForGpus(16_000);
    builder.addCell({
      session,
      submitMs,
      durationMs: MINUTE,
      shape,
      model: 'bert',
      priority,
      dueInMs: 500,
    });
  }
  const seen = new Set<string>();
  const policy: Policy = {
    ...batchFcfsPolicy,
    order: (a, b) => b.priority - a.priority,
    rate: ({ hosts, model, user, deadlineMs }) => {
      seen.add(`${model} ${user} ${deadlineMs}`);
      return 1 / hosts;
    },
  };
  const config = buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, CLUSTER, { queueOrder: 'policy' });
  const answers = runCells(builder.build({ name: 't', source: 't' }), policy, config);
  assert.equal([...answers.keys()], ['first/0', 'high/0', 'low/0']);
  assert.is(answers.get('first/0')!.tctMs, 4 * MINUTE);
  assert.equal([...seen], ['bert ann 500', 'bert ann 501']);
});

test('a job too large for a host under notebookos, or for the cluster, is refused or dropped', async () => {
  const trace = jobs(['wide', 0, MINUTE, 8], ['huge', 0, MINUTE, 24]);
  const under = (policy: Policy, options: PartialConfig = {}) =>
    simulateToFolder({ trace, policy, config: buildRunConfig(policy, CLUSTER, options) });
  const { hint } = await refuses(() => under(notebookosPolicy), 'trace-oversize', /2 such cells/);
  assert.match(hint, 'A kernel stays on one host');
  const tooFew = await refuses(
    () => under(batchFcfsPolicy),
    'trace-oversize',
    /"huge" needs 24 GPUs; the largest host has \d GPUs$/,
  );
  assert.match(tooFew.hint, /^This policy can spread .* raise --hosts/);
  const { summary, notes } = await under(batchFcfsPolicy, { oversize: 'spread' });
  assert.equal([summary['completed'], notes[0]!.share, notes.at(-1)!.code], [1, 0.75, 'spread']);
});

test.run();
