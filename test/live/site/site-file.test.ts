import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { applyHostsFlag } from '../../../cli/live/install/additional-hosts.ts';
import { resolveHostSettings, settingsToArguments } from '../../../cli/live/setting-flags.ts';
import { resolveConfig } from '../../../core/config/config.ts';
import { newSiteFile } from '../../../live/launch/install/installed-paths.ts';
import {
  endpointAfterInvitation,
  runsPlainKernelsLocally,
  siteFileForHosts,
} from '../../../live/launch/local-hosts.ts';
import { allowKey, newKeyPair } from '../../../live/protocol/keys/keys.ts';
import { writeClusterFile } from '../../../live/site/cluster-file.ts';
import { effectiveSettings } from '../../../live/site/effective-settings.ts';
import {
  buildClusterFile,
  parseAddressOption,
} from '../../../live/site/resolve-cluster-settings.ts';
import { ALL_GATEWAY_SETTINGS, type Settings } from '../../../live/site/settings.ts';
import { readSiteFile } from '../../../live/site/site-file.ts';
import { mergeGatewaySettings } from '../../../live/site/start-settings.ts';
import { settingsFromClusterFile } from '../../../live/site/stored-settings.ts';
import { nbosHere } from '../../cli/here.ts';
import { refuses, works } from '../../cli/live/run-here.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { NO_OPENSSL, writeCertificate } from '../../system/sites/kit.ts';
import { findingsOf, subjectWith } from '../doctor/subject-kit.ts';

const test = suite('the site file');
let folder: string;
let config: string;
const at = (name: string): string => join(folder, name);
const write = (site: unknown): void => writeFileSync(config, JSON.stringify(site));

test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-site-file-'));
  config = at('site.json');
});
test.after.each(() => rmSync(folder, { recursive: true }));

/** What a gateway with these flags would run with; it is remembered as at a start. */
async function started(flags: object = {}) {
  const { given, kept } = mergeGatewaySettings({ data: at('data'), ...flags });
  const cluster = { ...(await buildClusterFile(given, at('data'))), ...kept };
  writeClusterFile(at('data'), cluster);
  return cluster;
}

test('a mistake in the site file is reported with the path of the setting', async () => {
  const mistakes: [unknown, RegExp][] = [
    [{ gateway: { tlscert: 'a' } }, /gateway: unknown member "tlscert".*tlsCert/],
    [{ docker: { imag: 'a' } }, /docker: unknown member "imag".*image/],
    [{ docker: { pids: 'many' } }, /docker\.pids: expected number/],
    [{ gateway: { port: 70_000 } }, /gateway\.port: /],
    [{ agents: { join: [] } }, /agents\.join: expected at least one/],
    [{ tlsCert: 'a' }, /belongs in the section "gateway"/],
    [{ worksapce: 'a' }, /unknown option "worksapce".*workspace/],
    [{ maxCellMs: 'long' }, /maxCellMs: expected/],
    [[], /expected an object/],
  ];
  for (const [site, message] of mistakes) {
    write(site);
    await refuses(['backup', at('backup'), '--config', config], process.env, message);
  }
});

test('hosts find the gateway by its URL, and their flags win', () => {
  const gateway = { url: 'https://gpu.example.org/lab', listen: '[::]:7400' };
  write({ workspace: 'work', docker: { image: 'a:1', shmMb: 9 }, gateway });
  assert.equal(resolveHostSettings({ config, image: 'b:1' }), {
    config,
    workspace: at('work'),
    join: ['gpu.example.org:7400'],
    docker: '',
    image: 'b:1',
    'shm-mb': 9,
  });
  assert.is(resolveHostSettings({ config, docker: 'none' }).image, undefined);
  assert.equal(parseAddressOption('join', 'tcp://[fd00::1]:7400'), { host: 'fd00::1', port: 7400 });
  assert.equal(parseAddressOption('listen', '[10.0.0.1]:7401'), { host: '10.0.0.1', port: 7401 });
  assert.throws(() => parseAddressOption('listen', 'fd00::1:7400'), /expected ADDRESS:PORT/);
});

test('TLS and login that flags gave stay until they are switched off', async () => {
  const access = {
    'tls-cert': at('cert'),
    'tls-key': at('key'),
    openid: at('openid'),
    jupyterhub: 'https://hub',
    'jupyterhub-admins': true,
    'behind-proxy': true,
  };
  await started(access);
  assert.equal((await started()).access, access);
  await refuses(['gateway', '--data', at('data')], process.env, /cert cannot be read/);
  const next = await started({
    'tls-cert': at('new'),
    jupyterhub: 'https://other',
    openid: 'none',
  });
  assert.equal(next.access, {
    'tls-cert': at('new'),
    'tls-key': at('key'),
    jupyterhub: 'https://other',
  });
  assert.equal((await started({ 'tls-cert': 'none', jupyterhub: 'none' })).access, {});
});

test('a restart reads the file again, and a deleted line never opens anything', async () => {
  const gateway = { tlsCert: 'c', tlsKey: 'k', openid: 'o', trustUsers: true, enableFaults: true };
  write({ docker: { network: 'bridge' }, kernelEnv: ['HF_TOKEN'], gateway });
  assert.is((await started({ config })).trustUsers, true);
  write({ gateway: {}, gpusPerUser: 3 });
  const { access, docker, trustUsers, enableFaults, kernelEnv, limits } = await started();
  assert.equal(access, { 'tls-cert': at('c'), 'tls-key': at('k') });
  assert.equal([docker?.network, trustUsers, enableFaults, kernelEnv], ['none', false, false, []]);
  assert.is(limits['gpusPerUser'], 3);
  rmSync(config);
  await refuses(['gateway', '--data', at('data')], process.env, /described by .*--config none/);
  assert.is((await started({ config: 'none' })).site, undefined);
});

test('flags that overruled the file do so after a restart, until the file is named again', async () => {
  write({ docker: { network: 'bridge' }, gateway: { trustUsers: true }, gpusPerUser: 8 });
  await started({ config, 'trust-users': false, network: 'none', set: ['gpusPerUser=1'] });
  const now = async (flags = {}): Promise<unknown[]> => {
    const { trustUsers, docker, limits } = await started(flags);
    return [trustUsers, docker?.network, limits['gpusPerUser']];
  };
  for (const _ of [1, 2]) assert.equal(await now(), [false, 'none', 1]);
  assert.equal(await now({ config }), [true, 'bridge', 8]);
  assert.equal(await now({ docker: 'none' }), [true, undefined, 8]);
  assert.equal(await now(), [true, undefined, 8]);
});

/** Starts as `started` does, and returns how to ask for the values in force. */
async function inForce(flags: object = {}) {
  const start = mergeGatewaySettings({ data: at('data'), ...flags });
  const cluster = await started(flags);
  const running = { start, data: at('data'), cluster, takesTurns: false };
  const scheduler = resolveConfig(cluster.config, { fixed: true });
  return (reloaded = {}) => {
    const now = { ...running, config: scheduler, site: readSiteFile(config), reloaded };
    const { settings, warnings } = effectiveSettings(now);
    const shown = new Map(settings.map(({ name, value, from }) => [name, [value, from]]));
    return { shown, warnings: warnings.map((text) => text.split(/[,:]/)[0]), settings };
  };
}

test('the values in force say where they came from, and show no secret', async () => {
  const environments = { lab: { python: '/p', env: { KEY: 'hunter2' } } };
  write({
    gateway: { hosts: 3, jupyterhub: 'https://me:hunter2@hub' },
    environments,
    maxCellMs: '1s',
  });
  await started({ config, 'kernel-spec': 'old' });
  const report = (await inForce({ hosts: 5, set: ['kernelsPerUser=2'] }))();
  const names = ['hosts', 'kernelsPerUser', 'maxCellMs', 'jupyterhub', 'kernel-spec', 'policy'];
  assert.equal(
    names.map((name) => report.shown.get(name)),
    [
      [5, 'flag'],
      [2, 'flag'],
      [1000, 'site file'],
      ['https://…@hub', 'site file'],
      ['old', 'remembered'],
      ['notebookos', 'default'],
    ],
  );
  assert.not.match(JSON.stringify(report.settings), 'hunter2');
  assert.equal(report.warnings, []);
});

test("the values in force have the file's names, and include hosts and data sets", async () => {
  write({
    python: '/opt/python',
    docker: { shmMb: 9 },
    gateway: { listen: '[::1]:7400', trustUsers: true },
    agents: { gpusPerHost: 3 },
    datasets: { images: { path: '/sets/images' } },
  });
  const { settings } = (await inForce({ config }))();
  const expected = {
    python: ['/opt/python', 'site file'],
    'docker.shmMb': [9, 'site file'],
    'gateway.listen': ['[::1]:7400', 'site file'],
    'gateway.trustUsers': [true, 'site file'],
    'agents.gpusPerHost': [3, 'site file'],
    'agents.join': [['[::1]:7400'], 'default'],
    'datasets.images': [{ path: '/sets/images', writable: false }, 'site file'],
  };
  for (const [name, shown] of Object.entries(expected)) {
    const row = settings.find(({ siteName }) => siteName === name);
    assert.equal([row?.value, row?.from], shown, name);
  }
});

test('every setting with a place in cluster.json is remembered there', async () => {
  write({ gateway: {} });
  const special: Settings = {
    config,
    store: 'none',
    docker: 'unix:///engine',
    'container-user': '5:5',
    'take-gpus': 'always',
    'workspace-mount': 'volume:work',
    'kernel-env': ['NAME'],
    traces: [folder],
    voters: ['a', 'b', 'c'],
  };
  const byKind: Record<string, unknown> = {
    switch: true,
    count: 2,
    amount: 3,
    port: 4,
    url: 'https://example.org',
  };
  const stored = Object.entries(ALL_GATEWAY_SETTINGS).filter(([, row]) => row.stored !== undefined);
  const usual = stored.map(([name, { kind }]) => [name, byKind[kind] ?? at(name)]);
  const values = { ...Object.fromEntries(usual), ...special };
  await started({ ...values, listen: '127.0.0.1:7400' });
  assert.equal(settingsFromClusterFile(await started()), values);
});

test('containers with default settings do not look switched off', async () => {
  write({ docker: true });
  const { shown } = (await inForce({ config }))();
  assert.equal(shown.get('docker'), ['the default engine', 'site file']);
  assert.match(String(shown.get('memory-mb')), 'half of');
});

test("a simulator's option gives a warning, unless the live scheduler reads it too", async () => {
  write({ gatewayMaxMs: 70, pinnedShare: 0.5, storeWriteMbPerS: 77, hostPricePerHour: 3 });
  assert.equal((await inForce({ config }))().warnings.sort(), [
    'gatewayMaxMs has no effect on a live site',
    'pinnedShare has no effect on a live site',
  ]);
});

test("a remembered simulator's option is not asked for in the site file", async () => {
  write({
    gatewayMaxMs: 70,
    coldStartMs: [
      [0, 1],
      [100, 2],
    ],
  });
  await inForce({ config });
  write({});
  assert.equal((await inForce())().warnings.sort(), [
    'coldStartMs has no effect on a live site',
    'gatewayMaxMs has no effect on a live site',
  ]);
  await inForce({ set: ['gatewayMaxMs=5', 'coldStartMs=[]'] });
  assert.equal((await inForce())().warnings, []);
});

test('settings without effect, and deleted ones that are remembered, give warnings', async () => {
  const gateway = { kernelSpec: 'r', trustUsers: true };
  write({ gateway, userWeights: { ann: 2 }, fixed: false, gpusPerUser: 2 });
  assert.equal((await inForce({ config }))().warnings.sort(), [
    'fixed has no effect',
    'userWeights has no effect unless users take turns',
  ]);
  write({ gateway: {}, userWeights: {} });
  const remembered = ['gateway.kernelSpec', 'gpusPerUser'].map(
    (name) => `${name} is not in the site file`,
  );
  for (const _ of [1, 2]) assert.equal((await inForce())().warnings, remembered);
  write({ gateway: { kernelSpec: 'r' }, gpusPerUser: 0 });
  assert.equal((await inForce())().warnings, []);
  write({ gateway: { kernelSpec: 'r', defaults: '0.5.0' }, sharedCommitMs: 0, gpuSyncMb: 64 });
  assert.equal((await inForce())().warnings, ['the site file']);
  assert.equal(readSiteFile(config).removed, ['sharedCommitMs', 'gpuSyncMb', 'gateway.defaults']);
});

test('a changed file says what waits for a restart', async () => {
  write({ gateway: { hosts: 3 }, gpusPerUser: 2 });
  const report = await inForce({ config });
  write({ gateway: { hosts: 5 }, gpusPerUser: 4, queueLimit: 9 });
  const { shown, warnings } = report({ gpusPerUser: 4 });
  assert.equal([shown.get('hosts')![0], shown.get('gpusPerUser')![0]], [3, 4]);
  assert.equal(
    warnings,
    ['gateway.hosts', 'queueLimit'].map((name) => `${name} has changed in the site file`),
  );
});

test('a change that a restart alone would not make effective says so', async () => {
  write({ gateway: {} });
  const report = await inForce({ config });
  write({ gateway: {}, userWeights: { ann: 2 } });
  assert.equal(report().warnings, [
    'userWeights has changed in the site file',
    'userWeights has no effect unless users take turns',
  ]);
});

test('a child process gets every kind of setting', () => {
  const words = settingsToArguments({
    docker: '',
    port: 0,
    'trust-users': false,
    set: ['a=1', 'b=2'],
  });
  assert.is(words.join(' '), '--docker --port 0 --no-trust-users --set a=1 b=2');
});

test('a file of options alone is not needed at the next start', async () => {
  write({ gpusPerUser: 2 });
  await started({ config });
  rmSync(config);
  assert.is((await started()).limits['gpusPerUser'], 2);
});

test('a restore replaces no file outside the data directory', async () => {
  write({ gateway: { data: 'data' } });
  await started({ config });
  await works(['backup', at('backup'), '--config', config], process.env);
  write({});
  const said = await works(['restore', at('backup'), '--data', at('next')], process.env);
  assert.is(readFileSync(config, 'utf8'), '{}');
  const [, copy] = /differs from the backup and stays; the backup's is in (\S+)\.$/m.exec(said)!;
  assert.match(readFileSync(copy!, 'utf8'), 'gateway');
});

testWithPart(test, NO_OPENSSL, 'the doctor finds what clients would refuse', async () => {
  mkdirSync(at('other'));
  writeCertificate(folder, '::1', 2);
  writeCertificate(at('other'), '::1');
  const found = async (name: string, key = at('key.pem')): Promise<string> => {
    const subject = subjectWith({ certificate: { cert: at('cert.pem'), key, name } });
    const [finding] = await findingsOf(subject, 'tls');
    return `${finding!.level} ${finding!.found}`;
  };
  assert.match(await found('[::1]'), /^warning .* is valid until/);
  assert.match(await found('gpu.example.org'), /^problem .* not for gpu.example.org/);
  assert.match(await found('', at('other/key.pem')), /^problem .* is not the key of/);
});

test("the manual's site file for a class is valid, and has all that an installation sets", () => {
  const page = readFileSync(join(PROJECT_ROOT, 'docs/operating.md'), 'utf8');
  const site = JSON.parse(/```json\n(.*?)```/s.exec(page)![1]!);
  write(site);
  assert.is(readSiteFile(config).gateway.policy, undefined);
  assert.equal(site.gateway, { ...newSiteFile().gateway, url: site.gateway.url });
});

test('the doctor uses the site file that a data directory remembers', async () => {
  write({ workspace: at('gone'), docker: false });
  const { given, kept } = mergeGatewaySettings({ config, data: at('data') });
  writeClusterFile(at('data'), { ...(await buildClusterFile(given, at('data'))), ...kept });
  const doctor = () => nbosHere(['doctor', '--quick', '--json', '--data', at('data')]);
  assert.match((await doctor()).stdout, at('gone'));
  rmSync(config);
  assert.match((await doctor()).stderr, 'site.json, which is not there');
});

test('a single server that opens to other hosts keeps its own host, port, files and store', async () => {
  const data = at('data');
  const start = async (gateway: object) => {
    write({ accounts: {}, gateway: { url: 'https://gpu', ...gateway } });
    const { given, kept } = mergeGatewaySettings({ config, data });
    const cluster = { ...(await buildClusterFile(given, data)), ...kept };
    writeClusterFile(data, cluster);
    return cluster;
  };
  const alone = await start({ hosts: 1 });
  const open = await start(applyHostsFlag({ gateway: { hosts: 1 } }, 3).gateway!);
  assert.equal([open.hosts, open.linkPort, open.invitePort], [alone.hosts, alone.linkPort, 7400]);
  assert.ok(runsPlainKernelsLocally(open));
  assert.is((await start({ listenAfterInvite: '0.0.0.0:7400' })).joins?.gpusPerHost, 0);
  const { isDue } = endpointAfterInvitation(data, open, 7400);
  await allowKey(join(data, 'keys'), 'h1', newKeyPair().publicKey);
  assert.not(isDue());
  await allowKey(join(data, 'keys'), 'h2', newKeyPair().publicKey);
  assert.ok(isDue());
  write(siteFileForHosts(data, open, readSiteFile(config)));
  assert.equal(readSiteFile(config).hosts, {
    store: `file:${data}/store`,
    join: ['gpu:7400'],
    listen: '0.0.0.0:7401',
    'trust-network': true,
  });
  assert.not(runsPlainKernelsLocally(await start({ listen: '0.0.0.0:7400' })), 'a gateway alone');
});

test.run();
