import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { cullingPolicy } from '../../core/policies/culling.ts';
import { cullingSavedPolicy } from '../../core/policies/culling-saved.ts';
import { fairPolicy } from '../../core/policies/fair.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { reservationPolicy } from '../../core/policies/reservation.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig, checkPolicy, validateAndGuardPolicy } from '../../sim/policy-file.ts';
import { guardPolicy } from '../../sim/policy-guard.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';

const MINUTE = 60_000;
type Notebook = readonly [user: string, openMin: number, cells: readonly (readonly number[])[]];

/** Notebooks of 8 GPUs that open at 0, with cells `[submission, duration]` in minutes. */
async function summaryOf(policy: Policy, options: PartialConfig, ...notebooks: Notebook[]) {
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(8_000);
  for (const [at, [user, openMin, cells]] of notebooks.entries()) {
    const session = builder.addSession({ id: `s${at}`, startMs: 0, endMs: openMin * MINUTE, user });
    for (const [submit, duration] of cells)
      builder.addCell({
        session,
        submitMs: submit! * MINUTE,
        durationMs: duration! * MINUTE,
        shape,
      });
  }
  const trace = builder.build({ name: 't', source: 't' });
  return (
    await simulateToFolder({
      trace,
      policy,
      config: buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, options),
    })
  ).summary;
}

test('culling counts the returns to a stopped kernel, and the short cells that would run again', async () => {
  // Two long pauses between cells; after the third nobody comes back.
  const cells = [
    [0, 6],
    [10, 60],
    [200, 3],
    [210, 6],
    [400, 6],
  ];
  const notebook: Notebook = ['ann', 600, cells];
  const culled = await summaryOf(cullingPolicy, {}, notebook);
  assert.equal([culled['state_losses'], culled['rerun_gpu_hours']], [2, 2]);
  for (const [policy, options] of [
    [reservationPolicy, {}],
    [cullingPolicy, { reclaimKeepsState: true }],
  ] as const)
    assert.is((await summaryOf(policy, options, notebook))['state_losses'], 0);
});

test('a user who is locked out shows in the hours waited, though not in p95', async () => {
  const busy = Array.from({ length: 98 }, (_, at) => [at, 0.5]);
  const summary = await summaryOf(
    reservationPolicy,
    { hosts: 1, fixed: true },
    ['ann', 120, busy],
    ['ben', 60, [[0, 60]]],
    ['ben', 1, [[0, 1]]],
  );
  const measures = ['delay_p95_ms', 'waited_hours', 'worst_user_waited_hours', 'over_5s_share'];
  assert.equal(
    measures.map((name) => summary[name]),
    [0, 5, 5, 0.02],
  );
});

test('culling-saved holds its GPUs while it writes its state, and its next cell waits for the read', async () => {
  const always = (ms: number): [number, number][] => [
    [0, ms],
    [100, ms],
  ];
  const options = { stateWriteMs: always(15 * MINUTE), stateReadMs: always(6 * MINUTE) };
  // The timeout of the first cell falls into the write that follows the second.
  const notebook: Notebook = [
    'ann',
    210,
    [
      [0, 5],
      [5, 5],
      [200, 5],
    ],
  ];
  const lost = await summaryOf(cullingPolicy, options, notebook);
  const saved = await summaryOf(cullingSavedPolicy, options, notebook);
  const more = (name: string): string => (Number(saved[name]) - Number(lost[name])).toFixed(3);
  assert.equal([more('allocated_gpu_hours'), more('waited_hours')], ['2.800', '0.100']);
});

test("a user's file may be named culling-saved, and a script's policy is checked like a file", () => {
  checkPolicy({ ...reservationPolicy, name: 'culling-saved' }, 'mine.ts');
  validateAndGuardPolicy({ ...reservationPolicy });
  assert.throws(
    () => validateAndGuardPolicy({ ...reservationPolicy, summary: undefined }),
    /summary/,
  );
  assert.throws(
    () => validateAndGuardPolicy({ ...reservationPolicy, ontimer: () => [] }),
    /member "ontimer"/,
  );
});

test('validateAndGuardPolicy refuses a policy whose traits do not fit together', () => {
  const misfit = { ...reservationPolicy, migrates: true };
  assert.throws(
    () => validateAndGuardPolicy(misfit),
    /policy reservation: migrates: true cannot work/,
  );
});

test('hours waited include suspension, also in a run that is cut', async () => {
  for (const [untilMs, hours] of [
    [0, 4],
    [120 * MINUTE, 2],
  ] as const) {
    const options = { hosts: 1, fixed: true, replicas: 1, untilMs };
    const summary = await summaryOf(
      fairPolicy,
      options,
      ['ann', 240, [[0, 240]]],
      ['bob', 240, [[0, 240]]],
    );
    assert.ok(Number(summary['waited_hours']) > 0.99 * hours);
    for (const who of ['', 'worst_user_']) {
      const of = (part: string): number => Number(summary[`${who}${part}_hours`]);
      assert.ok(of('suspended') > of('start_wait'));
      assert.is(of('waited').toFixed(6), (of('start_wait') + of('suspended')).toFixed(6));
    }
  }
});

test('the lower bound and the busy hours follow the speed of hosts, and the work does not', async () => {
  for (const speed of [3, 0.5]) {
    const host = { ...hostTypesOf(buildRunConfig(reservationPolicy))[0]!, speed };
    const summary = await summaryOf(reservationPolicy, { hostTypes: [host] }, [
      'ann',
      180,
      [[0, 180]],
    ]);
    const hours = ['oracle_host', 'busy', 'work'].map((part) => summary[`${part}_gpu_hours`]);
    assert.equal(hours, [24 / speed, 24 / speed, 24]);
  }
});

test('the hours that are paid for are split by what the GPUs did', async () => {
  const options = { minHosts: 1, bufferHosts: 2, hostStartMeanMs: 6 * MINUTE, hostStartSdMs: 0 };
  const notebook: Notebook = ['ann', 60, [[0, 15]]];
  const cluster = { ...options, gpusPerHost: 12, emptyHostHoldMs: 60 * MINUTE };
  // Three hosts boot for 6 minutes. Then two have a notebook each for an hour, and one is spare.
  const summary = await summaryOf(reservationPolicy, cluster, notebook, notebook);
  const parts = ['bound', 'allocated', 'fragment', 'buffer', 'standby', 'booting', 'paid'];
  const hours = parts.map((part) => Number(Number(summary[`${part}_gpu_hours`]).toFixed(6)));
  assert.equal(hours, [4, 16, 8, 12, 0, 3.6, 39.6]);
});

test('knows_future is set for a policy that reads the expected run time', async () => {
  const ordered = (order: NonNullable<Policy['order']>) =>
    guardPolicy({ ...reservationPolicy, order }, 'mine.ts');
  for (const [policy, queueOrder, marked] of [
    [ordered((a, b) => a.expectedMs - b.expectedMs), 'policy', 1],
    [ordered((a, b) => a.servedMs - b.servedMs), 'policy', 0],
    [reservationPolicy, 'sjf', 1],
  ] as const) {
    const summary = await summaryOf(policy, { queueOrder }, ['ann', 1, [[0, 1]]]);
    assert.is(summary['knows_future'], marked);
  }
});

test.run();
