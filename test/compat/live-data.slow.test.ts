// time-limit: 600 s
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GatewayVoter } from '../../live/agent/links/gateway-voter.ts';
import { readStoredLogin } from '../../live/client/login.ts';
import {
  kernelHostsFile,
  LastKnownKernelHosts,
} from '../../live/gateway/control/kernel-actions/last-known-hosts.ts';
import { PreferenceFiles } from '../../live/gateway/server/lab/preferences.ts';
import type { EffectiveSettings } from '../../live/protocol/api/admin-types.ts';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { missingKernel } from '../system/e2e/parts.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import {
  CHECK,
  FILE_TEXT,
  GPU_COSTS,
  LAB_SETTING,
  LAB_WORKSPACE,
  notebookWith,
  RENTING,
  SECRET,
  type SharedNotebook,
  type SiteFacts,
  surfaceOf,
  VOTER_STATE,
} from './live-site.ts';
import { assertOnlyGrows } from './snapshot.ts';

const RELEASES = join(PROJECT_ROOT, 'test', 'data', 'releases');

interface Site extends SiteFacts {
  folder: string;
  system: System;
}

/** Unpacks what a release stored (see record-live.ts). Nothing runs on it yet. */
async function withSite(release: string, use: (site: Site) => Promise<void>) {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-site-'));
  const archive = join(RELEASES, release, 'live', 'site.tar.gz');
  execFileSync('tar', ['-xzf', archive, '--no-same-owner', '-C', folder]);
  const facts: SiteFacts = JSON.parse(readFileSync(join(folder, 'facts.json'), 'utf8'));
  const system = System.on(join(folder, 'data'));
  try {
    await use({ ...facts, folder, system });
  } finally {
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}

function upWords({ folder }: Site) {
  const place = ['--port', '0', '--workspace', join(folder, 'workspace')];
  const timeless = ['--set', 'forgetAfterDays=0', '--set', 'keepDeletedDays=36500'];
  return ['up', ...place, '--trust-users', ...timeless, ...LONG_HOST_TIMEOUT];
}

function get({ system, token }: Site, path: string) {
  return fetch(system.url + path, { headers: { authorization: `token ${token}` } });
}

async function assertVariables(
  { system }: Site,
  token: string,
  kernel: string,
  { note = '', areHostsLost = false } = {},
) {
  const open = () => NotebookClient.open(system.url, token, kernel);
  const client = await system.untilAvailable(`kernel ${kernel} is known`, open);
  let { text, reply } = await client.run(CHECK);
  if (reply['ename'] === 'StateChanged') {
    // The site was recorded in another directory. Nothing else may differ.
    const causes = String(reply['evalue']).match(/^- [^,.]*/gm);
    const lost = areHostsLost ? ['- The changes of the last cells may be missing'] : [];
    assert.equal(causes, [...lost, '- This process could not start in its directory'], text);
    const again = await client.run(CHECK);
    text = text.slice(0, text.indexOf('StateChanged')) + again.text;
    reply = again.reply;
  }
  client.close(true);
  assert.match(text, new RegExp(`^${note}whole\n$`), text + JSON.stringify(reply));
}

/** A closed notebook is found by its path, and the site was recorded in another directory. */
function listInNewFolder({ folder }: Site): void {
  const list = join(folder, 'data', 'gateway', 'stored-kernels.json');
  const text = readFileSync(list, 'utf8');
  writeFileSync(list, text.replace(/(?<="cwd":")[^"]*(?=\/workspace)/g, folder));
}

/** Checks that a notebook which was shut down starts empty, and can get its variables back. */
async function assertClosedNotebook(site: Site, path: string) {
  const { system } = site;
  const body = JSON.stringify({ path, name: '', type: 'notebook', kernel: { name: 'python3' } });
  const { kernel } = await system.json<{ kernel: { id: string } }>('/api/sessions', {
    method: 'POST',
    body,
  });
  const client = await system.client(kernel.id);
  assert.is((await client.run(CHECK)).reply['ename'], 'NameError');
  const { reply } = await client.run('%undo shutdown-1');
  assert.is(reply['status'], 'ok', String(reply['evalue']));
  await assertVariables(site, system.token, kernel.id);
}

/** Checks the formats that came with merged saves. */
async function assertSharedNotebook(site: Site, { path, metadata, kernel, msgId }: SharedNotebook) {
  const textOf = async (route: string): Promise<string> => (await get(site, route)).text();
  assert.match(await textOf(`/nbos/kernels/${kernel}/cells/${msgId}`), 'unsaved 42');
  assert.match(
    await textOf('/nbos/interventions'),
    `"interrupt","user":"ann","kernel":"${kernel}"`,
  );
  // Only the record of ann's reading tells that she has deleted `b`, and has never seen `c`.
  await fetch(`${site.system.url}/api/contents/${path}`, {
    method: 'PUT',
    headers: { authorization: `token ${site.token}` },
    body: JSON.stringify(notebookWith(['a'], metadata)),
  });
  const { cells } = JSON.parse(readFileSync(join(site.folder, 'workspace', path), 'utf8'));
  assert.equal(
    cells.map(({ id }: { id: string }) => id),
    ['a', 'c'],
  );
}

/** Checks the formats that came with jobs. */
async function assertFormatsOfJobs(site: Site) {
  const { system, token, kernels, job } = site;
  const log = await system.nbos(['logs', job!]);
  assert.match(log.stdout, 'from a job');
  assert.match(await (await get(site, `/nbos/jobs/${job}`)).text(), '"exitCode":3');
  const invitations = await system.nbos(['invite', '--list', '--json', '--data', system.data]);
  assert.is(JSON.parse(invitations.stdout).length, 1);
  const client = await NotebookClient.open(system.url, token, kernels.ann);
  await client.run('%undo early');
  const { text } = await client.run("import os; print(number, os.environ['API_KEY'])");
  client.close(true);
  // The site was recorded in another directory, which each process that takes over notes.
  const moved = /^NotebookOS: .* could not start in its directory.*\n/;
  assert.is(text.replace(moved, ''), `41 ${SECRET}\n`);
}

/** Checks the formats that came with JupyterLab, which need not be installed for that. */
async function assertPreferences({ system, folder, token }: Site) {
  const files = new PreferenceFiles(join(system.data, 'gateway', 'lab'));
  const { settings, workspaces } = await files.read('ann');
  assert.equal([...settings.values()], [LAB_SETTING.raw]);
  assert.equal(workspaces.get(LAB_WORKSPACE.metadata.id)?.data, LAB_WORKSPACE.data);
  assert.is(readStoredLogin({ XDG_STATE_HOME: join(folder, 'state') })?.token, token);
}

/** Checks a site of one host, whose gateway lists the host of each kernel. */
async function assertSingleHost(site: Site, kernel: string) {
  const system = System.on(join(site.folder, 'single'));
  const log = pino({ level: 'silent' });
  const homes = new LastKnownKernelHosts(kernelHostsFile(join(system.data, 'gateway'), log), log);
  assert.equal(
    homes.standIns().map(([host, report]) => [host, report.kernel]),
    [['h1', kernel]],
  );
  try {
    await system.start(upWords(site));
    await assertVariables({ ...site, system }, system.token, kernel);
  } finally {
    await system.stop();
  }
}

/** Checks that a machine which the release still rented is given back. */
async function assertRentedMachine({ folder }: Site, host: string) {
  const system = System.on(join(folder, 'renting'));
  const program = join(folder, 'cloud.sh');
  writeFileSync(program, '#!/bin/sh\necho "$@" >>"$0.log"\n', { mode: 0o755 });
  try {
    await system.start([
      ...RENTING,
      program,
      '--min-hosts',
      '0',
      '--workspace',
      join(folder, 'workspace'),
    ]);
    await system.untilAvailable(`${host} is given back`, async () =>
      readFileSync(`${program}.log`, 'utf8').includes(`down ${host}`),
    );
  } finally {
    await system.stop();
  }
}

for (const release of readdirSync(RELEASES).filter((each) =>
  existsSync(join(RELEASES, each, 'live')),
)) {
  testWithPart(
    test,
    missingKernel,
    `the data directory of ${release} opens with its kernels, variables and tokens`,
    () =>
      withSite(release, async (site) => {
        const { system, kernels, token } = site;
        if (site.closed !== undefined) listInNewFolder(site);
        await system.start(upWords(site));
        await assertVariables(site, system.token, kernels.admin);
        await assertVariables(site, token, kernels.ann);
        assert.match(await (await get(site, '/api/sessions')).text(), kernels.ann);
        assert.is((await get(site, `/api/kernels/${kernels.admin}`)).ok, false);
        const file = await (await get(site, `/api/contents/${site.file}`)).json();
        assert.is((file as { content: string }).content, FILE_TEXT);
        await system.untilAvailable('h4 is still drained', async () =>
          (await system.status()).hosts.some(({ id, state }) => id === 'h4' && state === 'drained'),
        );

        const isSaved = async () => (await system.kernel(kernels.admin)).store?.saved;
        await system.untilAvailable('the store has the kernel', isSaved);
        const surface = new Set(await surfaceOf(system, kernels.admin));
        const before = readFileSync(join(RELEASES, release, 'live', 'surface.txt'), 'utf8');
        const gone = before.split('\n').filter((entry) => entry !== '' && !surface.has(entry));
        assert.equal(gone, []);
        if (!site.hasUpkeep) return;

        await assertVariables(site, system.token, kernels.archived!);
        assert.match(await (await get(site, '/nbos/users')).text(), /"kernels":\{[^}]*"most":5/);
        assert.is((await system.json<{ state: string }>('/nbos/workloads/played')).state, 'done');
        const voter = await GatewayVoter.open(join(site.folder, 'voter'));
        assert.equal(voter.kept(), VOTER_STATE);
        if (site.closed !== undefined) await assertClosedNotebook(site, site.closed);
        if (site.shared !== undefined) await assertSharedNotebook(site, site.shared);
        if (site.job !== undefined) await assertFormatsOfJobs(site);
        if (site.single === undefined) return;

        await assertPreferences(site);
        await assertSingleHost(site, site.single);
        if (site.rented !== undefined) await assertRentedMachine(site, site.rented);
        if (!existsSync(join(system.data, 'gpu-costs.json'))) return;

        const { settings } = await system.json<EffectiveSettings>('/nbos/settings');
        for (const [name, value] of Object.entries(GPU_COSTS))
          assert.is(settings.find((each) => each.name === name)?.value, value, name);
      }),
  );

  testWithPart(
    test,
    missingKernel,
    `a kernel of ${release} is restored from the store alone, without host data`,
    () =>
      withSite(release, async (site) => {
        const { system, kernels } = site;
        rmSync(join(system.data, 'hosts'), { recursive: true });
        // From 0.9.0 on, the gateway lists the hosts of every kernel, and so reports their loss.
        const areHostsLost = existsSync(join(system.data, 'gateway', 'kernel-hosts.json'));
        if (site.hasUpkeep) {
          const backup = join(site.folder, 'backup');
          const restored = await system.nbos([
            'restore',
            backup,
            '--replace',
            '--data',
            system.data,
          ]);
          assert.is(restored.status, 0, restored.stderr);
        }
        await system.start([...upWords(site), '--store', `file:${join(system.data, 'store')}`]);
        const recover = () => system.nbos(['recover', kernels.ann, '--from', 'store']);
        await system.until('the kernel is recovered', async () => (await recover()).status === 0);
        // A backup has the names of secrets, but not their values.
        const note =
          site.job === undefined ? '' : '.* API_KEY was removed, or lost in a restore.*\n';
        await assertVariables(site, site.token, kernels.ann, { note, areHostsLost });
      }),
  );
}

testWithPart(
  test,
  missingKernel,
  'JSON fields and metrics of a live system only grow',
  async () => {
    const system = await System.up(['--hosts', '3', '--trust-users', ...LONG_HOST_TIMEOUT]);
    try {
      await system.json('/nbos/tokens', { method: 'POST', body: '{"name":"ann"}' });
      const body = JSON.stringify({
        path: 'a.ipynb',
        type: 'notebook',
        kernel: { name: 'python3' },
      });
      const session = { method: 'POST', body };
      const { kernel } = await system.json<{ kernel: { id: string } }>('/api/sessions', session);
      await (await system.client(kernel.id)).run('x = 1');
      await system.untilAvailable(
        'the store has it',
        async () => (await system.kernel(kernel.id)).store?.saved,
      );
      assertOnlyGrows('live', await surfaceOf(system, kernel.id));
    } finally {
      await system.stop();
    }
  },
);

test('a data file with a newer format version stops startup, and is left unchanged', () =>
  withSite('9af94fa', async (site) => {
    const { data } = site.system;
    const files = ['cluster.json', 'keys/store.json', 'keys/tokens.json', 'hosts/h1/agent.json'];
    for (const name of [
      'quotas.json',
      'drained-hosts.json',
      'stored-kernels.json',
      'removed-kernels',
    ])
      files.push(`gateway/${name}`);
    for (const name of files) {
      const path = join(data, name);
      const before = readFileSync(path, 'utf8');
      const later = '{"v":99}\n';
      writeFileSync(path, later);
      const { status, stderr } = await site.system.nbos([...upWords(site), '--data', data]);
      assert.match(stderr, `format-version: ${path} has format version 99`);
      assert.is.not(status, 0);
      assert.is(readFileSync(path, 'utf8'), later);
      writeFileSync(path, before);
    }
  }));

test.run();
