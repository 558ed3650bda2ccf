import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { knownCluster, writeCluster } from '../../../cli/live/options/cluster-file.ts';
import { limitsInForce, newerDefaults } from '../../../cli/live/options/release-defaults.ts';
import { describedCluster } from '../../../cli/live/options/system-options.ts';
import type { Settings } from '../../../cli/live/settings/settings.ts';
import { HostLimits } from '../../../cli/live/site/host-limits.ts';
import type { Finding } from '../../../live/doctor/finding.ts';
import { isReadForEachReplica, LIVE_OPTIONS, limitsOfHosts } from '../../../live/options.ts';
import {
  type DefaultsRelease,
  NEWEST_DEFAULTS,
  NEWEST_RELEASE,
  siteDefaults,
} from '../../../live/site-defaults.ts';
import { nbosHere } from '../../cli/here.ts';
import { PROJECT_ROOT } from '../../skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { refusal } from '../gpu/refusal.ts';

const SCRATCH = scratchFolder();
const RELEASES = join(PROJECT_ROOT, 'test/data/releases');
const DEFAULTS_OF: Record<string, DefaultsRelease> = {
  '1d5c794e': '0.4.0',
  '19b1e0f4': '0.5.0',
  '06108c82': '0.6.0',
  d17c6638: '0.7.0',
};
const JOINED: Settings = { listen: '127.0.0.1:7400', 'gpus-per-host': 2 };
const ADOPT: Settings = { defaults: NEWEST_RELEASE };

const newData = (): string => mkdtempSync(join(SCRATCH, 'data-'));

/** A data directory with the cluster.json that a release wrote, and these changes. */
function madeBy(commit: string, changes: object = {}): string {
  const archive = join(RELEASES, commit, 'live/site.tar.gz');
  const stored = JSON.parse(String(execFileSync('tar', ['-xzOf', archive, './data/cluster.json'])));
  const data = newData();
  writeFileSync(join(data, 'cluster.json'), JSON.stringify({ ...stored, ...changes }));
  return data;
}

async function start(data: string, given: Settings = {}) {
  writeCluster(data, await describedCluster(given, data));
  return knownCluster(data);
}

function inForce(data: string) {
  const { policy, isPolicyAuto, takeGpus, refusesOpenNetworks, limits } = knownCluster(data);
  return { policy, isPolicyAuto, takeGpus, refusesOpenNetworks, limits };
}

test('a new site gets the newest defaults, and has nothing to adopt', async () => {
  const data = newData();
  assert.is(newerDefaults(await start(data, JOINED)), undefined);
  assert.equal(inForce(data), {
    policy: 'shared',
    isPolicyAuto: true,
    takeGpus: 'auto',
    refusesOpenNetworks: true,
    limits: NEWEST_DEFAULTS.limits,
  });
});

test('the first start does not decide whether a site shares, but its operator does', async () => {
  for (const [first, policy] of [
    [{ listen: JOINED.listen }, 'shared'],
    [{ ...JOINED, 'min-hosts': 1 }, 'shared'],
    [{ listen: JOINED.listen, policy: 'notebookos' }, 'notebookos'],
  ] as const) {
    const data = newData();
    await start(data, first);
    assert.is((await start(data, { ...JOINED, 'min-hosts': 16 })).policy, policy);
  }
});

for (const commit of readdirSync(RELEASES).filter((name) => /^[0-9a-f]+$/.test(name)))
  test(`a site of ${commit} keeps its behaviour, adopts what was listed, and can return`, async () => {
    const data = madeBy(commit);
    const release = DEFAULTS_OF[commit] ?? '0.3.0';
    const before = inForce(data);
    // From 0.6.0 on, a site chooses its policy again when it gains GPUs.
    if (siteDefaults(release).reviewsPolicy)
      Object.assign(before, { policy: 'shared', isPolicyAuto: true });
    await start(data, JOINED);
    const newer = newerDefaults(await start(data));
    const { current, changes } = newer ?? { current: NEWEST_RELEASE, changes: [] };
    assert.equal(inForce(data), before);
    assert.is(current, release);

    await start(data, ADOPT);
    assert.is(newerDefaults(await start(data)), undefined);
    const { limits, ...settings } = inForce(data);
    assert.equal(limits, { ...before.limits, ...NEWEST_DEFAULTS.limits });
    assert.equal([settings.policy, settings.takeGpus], ['shared', 'auto']);
    const old: Record<string, unknown> = { ...before, ...before.limits };
    for (const [name, value] of Object.entries({ ...settings, ...limits }))
      if (name !== 'isPolicyAuto')
        assert.is(changes.find((each) => each.name === name)?.to ?? old[name], value, name);

    assert.equal((await start(data, { defaults: current })).limits, before.limits);
  });

test('a site for which auto has chosen whole GPUs shares none until it is told to', async () => {
  const data = madeBy('1d5c794e', { policy: 'fair', isPolicyAuto: true });
  for (const given of [JOINED, { policy: 'auto' }])
    assert.is((await start(data, given)).policy, 'fair');
  assert.is((await start(data, ADOPT)).policy, 'shared');
});

test("adopting keeps the operator's choices, also those that equal an old default", async () => {
  const limits = { hibernateGraphAfterMin: 7, hibernateAfterMin: 30 };
  const data = madeBy('1d5c794e', { policy: 'lcp', takeGpus: 'always', limits });
  await start(data, { ...JOINED, set: ['saveWithCellMs=0'] });
  const adopted = await start(data, ADOPT);
  assert.equal([adopted.policy, adopted.takeGpus], ['lcp', 'always']);
  const { keepAwakeDays: _, ...others } = NEWEST_DEFAULTS.limits;
  assert.equal(adopted.limits, { ...others, ...limits, saveWithCellMs: 0 });
  assert.is(limitsInForce(adopted)['keepAwakeDays'], 0);
});

test('an unknown release or way of taking GPUs is refused with the choices', async () => {
  assert.match(await refusal(start(newData(), { defaults: 'new' })), 'one of 0.3.0, 0.4.0');
  assert.match(await refusal(start(newData(), { 'take-gpus': 'yes' })), 'one of auto, when-needed');
});

test('the doctor warns of older defaults until the operator names a release', async () => {
  const data = madeBy('1d5c794e');
  const finding = async () => {
    const { stdout } = await nbosHere(['doctor', '--quick', '--json', '--data', data]);
    return (JSON.parse(stdout) as Finding[]).find(({ check }) => check === 'defaults');
  };
  const { level, found, todo } = (await finding())!;
  assert.is(level, 'warning');
  assert.match(found, 'keepAwakeDays from 0 to 3');
  assert.match(todo, `--defaults ${NEWEST_RELEASE}`);
  await start(data, { defaults: '0.4.0' });
  assert.is((await finding())?.level, 'ok');
});

test('every default is an option that a new host can apply without a restart', () => {
  for (const name of Object.keys(NEWEST_DEFAULTS.limits)) assert.ok(name in LIVE_OPTIONS, name);
  for (const name of Object.keys(limitsOfHosts(NEWEST_DEFAULTS.limits)))
    assert.ok(isReadForEachReplica(name), name);
});

test("a host's own options win, and it names those of the gateway that need a restart, once", () => {
  const limits = new HostLimits({ undoMb: 1, logMb: 1 }, { parking: 0, gpuChecks: 5 });
  const sent = { undoMb: 2, logMb: 2, undoStates: 3, parking: 0, tickMs: 9 };
  assert.equal(limits.update(sent), ['gpuChecks', 'tickMs']);
  assert.equal(limits.update(sent), []);
  const { overrides } = siteDefaults('0.3.0');
  assert.equal(limits.current, { ...limitsOfHosts(overrides), ...sent, undoMb: 1, logMb: 1 });
});

test("each option has one default, a new site's, and an older site overrides it", async () => {
  assert.equal(NEWEST_DEFAULTS.overrides, {});
  for (const [name, value] of Object.entries(limitsInForce(await start(newData()))))
    assert.is(value, LIVE_OPTIONS[name]!.default, name);
  assert.equal(limitsInForce(await start(newData(), { defaults: '0.3.0' })), {
    askForRoom: 0,
    gpuQuotaCountsKernels: 1,
    gpuSyncMb: 64,
    hibernateGraphAfterMin: 120,
    jobsShareGpus: 0,
    keepAwakeDays: 0,
    keptTerminals: 200,
    lagReplicas: 1,
    outageWaitMs: 0,
    patienceShare: 0.05,
    rentsForStandbys: 1,
    saveWithCellMs: 0,
    slowSaveMs: 0,
    usesAllGpus: 0,
    verifyIdleMs: 60_000,
  });
  assert.equal(siteDefaults('0.6.0').overrides, { outageWaitMs: 0, patienceShare: 0.05 });
});

test('a new site takes any number of hosts, but rents one at first and 16 at most', async () => {
  const site = (more: object) =>
    describedCluster({ listen: '127.0.0.1:7400', ...more }, '/nonexistent');
  const renting = { 'provision-command': '/bin/true' };
  const sites = await Promise.all([{}, renting, { ...renting, defaults: '0.5.0' }].map(site));
  assert.equal(
    sites.map(({ joins, elastic }) => [elastic?.minHosts, joins!.most]),
    [
      [undefined, 1_000],
      [1, 16],
      [16, 16],
    ],
  );
});

test.run();
