import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../../core/config/config.ts';
import { aheadPolicy } from '../../../core/policies/ahead.ts';
import { fairPolicy } from '../../../core/policies/fair.ts';
import { lcpPolicy } from '../../../core/policies/lcp.ts';
import type { Policy } from '../../../core/policies/policy.ts';
import { SchedulerCore } from '../../../core/scheduler.ts';
import { currentUserShare, refreshUserShare } from '../../../core/state/user-fair-share.ts';
import { guardPolicy } from '../../../sim/policy-guard.ts';
import type { RunSummary } from '../../../sim/record/summary.ts';
import { simulateToFolder } from '../../../sim/simulate.ts';
import { clusterFor, dayOf } from '../../sim/sized-day.ts';

const NOTEBOOKS = 30;
const trace = dayOf(NOTEBOOKS);

async function summaryOf(policy: Policy): Promise<RunSummary> {
  const options = { ...clusterFor(policy.name, NOTEBOOKS), untilMs: 2 * 3_600_000 };
  const config = resolveConfig(policy.defaults, options);
  return (await simulateToFolder({ trace, policy, config })).summary;
}

for (const policy of [aheadPolicy, fairPolicy])
  test(`${policy.name} gives the same results with copied views as with live views`, async () => {
    assert.equal(await summaryOf(guardPolicy(policy, 'a file')), await summaryOf(policy));
  });

test('a function that replaces a built-in one may spread and keep its views', async () => {
  const kept: [view: object, text: string][] = [];
  await summaryOf({
    ...aheadPolicy,
    onTimer: (view, state) => {
      for (const list of [view.hosts, view.notebooks])
        kept.push([list, JSON.stringify(list.map((each) => ({ ...each })))]);
      return aheadPolicy.onTimer(view, state);
    },
  });
  assert.match(kept.at(-2)![1], 'idleGpuMillis');
  assert.match(kept.at(-1)![1], 'idleSinceMs');
  for (const [view, text] of kept) assert.is(JSON.stringify(view), text);
});

test('a policy may spread or wrap the view of the cluster', async () => {
  const wrapped = await summaryOf({
    ...aheadPolicy,
    onTimer: (view, state) => aheadPolicy.onTimer({ ...view }, state),
    hosts: (view, state) => aheadPolicy.hosts(Object.create(new Proxy(view, {})), state),
  });
  assert.equal(wrapped, await summaryOf(aheadPolicy));
});

test('changing a view changes nothing', async () => {
  const changed = await summaryOf({
    ...aheadPolicy,
    onTimer: (view, state) => {
      const actions = aheadPolicy.onTimer(view, state);
      for (const each of [...view.hosts, ...view.notebooks]) Object.assign(each, { gpuMillis: 0 });
      Object.assign(view.notebooks, { length: 0 });
      return actions;
    },
  });
  assert.equal(changed, await summaryOf(aheadPolicy));
});

test('a policy that has only place() sees the notebooks', async () => {
  const seen = new Set<boolean>();
  await summaryOf({
    ...lcpPolicy,
    place: (_hosts, cell, { notebooks }) => {
      seen.add(notebooks.some(({ session }) => session === cell.session));
      return undefined;
    },
  });
  assert.equal([...seen], [true]);
});

test('currentUserShare does not change the state of the scheduler', () => {
  const core = SchedulerCore.create(resolveConfig(fairPolicy.defaults), fairPolicy);
  refreshUserShare(core.state, 0).charged = 1000;
  core.state.now = 60_000;
  const before = JSON.stringify(core.snapshot());
  assert.ok(currentUserShare(core.state, 0).lately > 0);
  assert.is(currentUserShare(core.state, 1).lately, 0);
  assert.is(JSON.stringify(core.snapshot()), before);
});

test.run();
