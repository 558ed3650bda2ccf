import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { planHosts } from '../../experiments/capacity/plan-hosts.ts';
import { isTargetMet, parseTarget } from '../../experiments/capacity/service-level-target.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { type Cell, notebooks } from './run-cells.ts';

const CONFIG = { ...ZERO_OVERHEAD_OPTIONS, gpusPerHost: 1, replicas: 1 };
// b waits six hours for the training of a, and runs 200 cells without waiting on the next day.
const NEXT_DAY = Array.from({ length: 200 }, (_, at): Cell => [90_000 + 10 * at, 1, 1]);
const trace = notebooks(100_000, [[0, 21_700, 1]], [[100, 600, 1], ...NEXT_DAY]);

test('waiting is divided by the days on which users work, and includes suspension', async () => {
  const config = { ...CONFIG, hosts: 1, fixed: true };
  const { summary } = await simulate({ trace, policy: 'notebookos', config });
  const columns = ['user_days', 'daily_wait_minutes', 'worst_user_daily_wait_minutes'];
  assert.equal(
    columns.map((name) => Math.round(Number(summary[name]))),
    [3, 120, 180],
  );
  const fair = (await simulate({ trace, policy: 'fair', config })).summary;
  assert.ok(Number(fair['delay_max_ms']) < 10_000);
  assert.ok(Number(fair['wait_max_ms']) >= 600_000, 'the longest wait includes suspensions');
  assert.ok(Number(fair['worst_user_daily_wait_minutes']) >= 10);
});

test('a plan locks nobody out, unless its target accepts such waits', async () => {
  const hostsFor = async (text: string) => {
    const asked = { trace, config: CONFIG, seeds: 1, max: 4, target: parseTarget(text) };
    const plans = await planHosts({ ...asked, policies: ['notebookos', 'auto'] });
    return plans.map(({ policy, hosts }) => `${policy} ${hosts}`);
  };
  assert.equal(await hostsFor('delay.p99<30s'), ['notebookos 2', 'shared 1']);
  assert.equal(await hostsFor('delay.p99<7h'), ['notebookos 1', 'shared 1']);
  assert.equal(await hostsFor('daily_wait_minutes<2'), ['notebookos 2', 'shared 2']);
  const both = { ...parseTarget('delay.p99<30s'), dailyWaitMinutes: 5 };
  assert.not.ok(isTargetMet(both, { delay_p99_ms: 1, daily_wait_minutes: 6 }));
});

test.run();
