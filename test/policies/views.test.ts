import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../core/config/config.ts';
import { ahead } from '../../core/policies/ahead.ts';
import { fair } from '../../core/policies/fair.ts';
import { lcp } from '../../core/policies/lcp.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { Core } from '../../core/scheduler.ts';
import { shareOf, shareToChange } from '../../core/state/share.ts';
import { guardPolicy } from '../../sim/policy-guard.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { simulate } from '../../sim/simulate.ts';
import { clusterFor, dayOf } from '../sim/sized-day.ts';

const NOTEBOOKS = 30;
const trace = dayOf(NOTEBOOKS);

async function summaryOf(policy: Policy): Promise<Summary> {
  const options = { ...clusterFor(policy.name, NOTEBOOKS), untilMs: 2 * 3_600_000 };
  const config = resolveConfig(policy.defaults, options);
  return (await simulate({ trace, policy, config })).summary;
}

for (const policy of [ahead, fair])
  test(`${policy.name} decides the same on copies as on windows`, async () => {
    assert.equal(await summaryOf(guardPolicy(policy, 'a file')), await summaryOf(policy));
  });

test('a function that replaces a built-in one may spread and keep its views', async () => {
  const kept: [view: object, text: string][] = [];
  await summaryOf({
    ...ahead,
    onTimer: (view, state) => {
      for (const list of [view.hosts, view.notebooks])
        kept.push([list, JSON.stringify(list.map((each) => ({ ...each })))]);
      return ahead.onTimer(view, state);
    },
  });
  assert.match(kept.at(-2)![1], 'idleGpuMillis');
  assert.match(kept.at(-1)![1], 'idleSinceMs');
  for (const [view, text] of kept) assert.is(JSON.stringify(view), text);
});

test('a policy may spread or wrap the view of the cluster', async () => {
  const wrapped = await summaryOf({
    ...ahead,
    onTimer: (view, state) => ahead.onTimer({ ...view }, state),
    hosts: (view, state) => ahead.hosts(Object.create(new Proxy(view, {})), state),
  });
  assert.equal(wrapped, await summaryOf(ahead));
});

test('changing a view changes nothing', async () => {
  const changed = await summaryOf({
    ...ahead,
    onTimer: (view, state) => {
      const actions = ahead.onTimer(view, state);
      for (const each of [...view.hosts, ...view.notebooks]) Object.assign(each, { gpuMillis: 0 });
      Object.assign(view.notebooks, { length: 0 });
      return actions;
    },
  });
  assert.equal(changed, await summaryOf(ahead));
});

test('a policy that has only place() sees the notebooks', async () => {
  const seen = new Set<boolean>();
  await summaryOf({
    ...lcp,
    place: (_hosts, cell, { notebooks }) => {
      seen.add(notebooks.some(({ session }) => session === cell.session));
      return undefined;
    },
  });
  assert.equal([...seen], [true]);
});

test('reading a share neither changes nor creates it', () => {
  const core = Core.create(resolveConfig(fair.defaults), fair);
  shareToChange(core.state, 0).charged = 1000;
  core.state.now = 60_000;
  const before = JSON.stringify(core.snapshot());
  assert.ok(shareOf(core.state, 0).lately > 0);
  assert.is(shareOf(core.state, 1).lately, 0);
  assert.is(JSON.stringify(core.snapshot()), before);
});

test.run();
