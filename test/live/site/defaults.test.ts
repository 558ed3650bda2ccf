import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { requireClusterFile, writeClusterFile } from '../../../live/site/cluster-file.ts';
import { JoinedHostLimits } from '../../../live/site/host-limits.ts';
import { buildClusterFile } from '../../../live/site/resolve-cluster-settings.ts';
import type { Settings } from '../../../live/site/settings.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { refusal } from '../agent/gpu/refusal.ts';

const SCRATCH = scratchFolder();
const RELEASES = join(PROJECT_ROOT, 'test/data/releases');
/** The options that `record-live.ts` has given to the releases. */
const CHOSEN = [
  'forgetAfterDays',
  'mostTokenDays',
  'jobDays',
  'keepDeletedDays',
  'patienceLeastMs',
];
const JOINED: Settings = { listen: '127.0.0.1:7400', 'gpus-per-host': 2 };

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
  writeClusterFile(data, await buildClusterFile(given, data));
  return requireClusterFile(data);
}

const TODAY = { policy: 'shared', isPolicyAuto: true, takeGpus: 'auto' };

test('a new site stores no default as a limit', async () => {
  const { policy, isPolicyAuto, takeGpus, limits } = await start(newData(), JOINED);
  assert.equal({ policy, isPolicyAuto, takeGpus, limits }, { ...TODAY, limits: {} });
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
  test(`a site of ${commit} gets today's defaults, and keeps its operator's limits`, async () => {
    const data = madeBy(commit);
    const stored = JSON.parse(readFileSync(join(data, 'cluster.json'), 'utf8')).limits ?? {};
    const chosen = Object.entries(stored).filter(([name]) => CHOSEN.includes(name));
    for (const given of [JOINED, {}]) {
      const { policy, isPolicyAuto, takeGpus, limits } = await start(data, given);
      assert.equal({ policy, isPolicyAuto, takeGpus }, TODAY);
      assert.equal(limits, Object.fromEntries(chosen));
    }
  });

test('choices stay on a site that did not list them, and its timer stays in force', async () => {
  const limits = { hibernateGraphAfterMin: 7, hibernateAfterMin: 30, saveWithCellMs: 0 };
  const site = await start(
    madeBy('1d5c794e', { policy: 'lcp', takeGpus: 'always', limits }),
    JOINED,
  );
  assert.equal([site.policy, site.takeGpus], ['lcp', 'always']);
  assert.equal(site.limits, { hibernateAfterMin: 30, keepAwakeDays: 0, saveWithCellMs: 0 });
});

test('listed choices stay although they equal the defaults of their release', async () => {
  const chosen = ['policy', 'takeGpus', 'slowSaveMs'];
  const data = madeBy('d17c6638', { chosen, refusesOpenNetworks: undefined, takeGpus: 'always' });
  for (const given of [JOINED, {}]) {
    const { policy, takeGpus, limits } = await start(data, given);
    assert.equal([policy, takeGpus, limits['slowSaveMs']], ['notebookos', 'always', 5_000]);
    assert.not('verifyIdleMs' in limits);
  }
});

test('a remembered --set of a removed option is dropped, and a typed one is refused', async () => {
  const site = { path: '/site.json', said: [], overruled: [], set: ['gpuSyncMb=1', 'undoMb=1'] };
  assert.equal(requireClusterFile(madeBy('d17c6638', { site })).site!.set, ['undoMb=1']);
  assert.match(await refusal(start(newData(), { set: ['gpuSyncMb=1'] })), 'no longer exists');
});

test("only a site that kept terminals' output goes on keeping what it has", async () => {
  assert.is((await start(madeBy('d17c6638'))).terminalsKeptBefore, undefined);
  const data = madeBy('1d5c794e');
  const { terminalsKeptBefore } = await start(data);
  assert.type(terminalsKeptBefore, 'number');
  assert.is((await start(data)).terminalsKeptBefore, terminalsKeptBefore);
});

test('an unknown way of taking GPUs is refused with the choices', async () => {
  assert.match(await refusal(start(newData(), { 'take-gpus': 'yes' })), 'one of auto, when-needed');
});

test("a host's own options win, and it names those of the gateway that need a restart, once", () => {
  const limits = new JoinedHostLimits({ undoMb: 1, logMb: 1 }, { parking: 0, gpuChecks: 5 });
  const sent = { undoMb: 2, logMb: 2, undoStates: 3, parking: 0, tickMs: 9 };
  assert.equal(limits.update(sent), ['gpuChecks', 'tickMs']);
  assert.equal(limits.update(sent), []);
  assert.equal(limits.current, { ...sent, undoMb: 1, logMb: 1 });
});

test('a new site takes any number of hosts, but rents one at first and 16 at most', async () => {
  const site = (more: object) =>
    buildClusterFile({ listen: '127.0.0.1:7400', ...more }, '/nonexistent');
  const renting = { 'provision-command': '/bin/true' };
  const sites = await Promise.all([{}, renting].map(site));
  assert.equal(
    sites.map(({ joins, elastic }) => [elastic?.minHosts, joins!.most]),
    [
      [undefined, 1_000],
      [1, 16],
    ],
  );
});

test.run();
