import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../../core/config/config.ts';
import { notebookosPolicy } from '../../../core/policies/notebookos.ts';
import { DEFAULT_IMAGE } from '../../../live/agent/container/container-constants.ts';
import { toLiveSchedulerConfig as gatewayConfig } from '../../../live/gateway/gateway.ts';
import { withoutJoinedHost } from '../../../live/launch/local-hosts.ts';
import { readClusterFile, writeClusterFile } from '../../../live/site/cluster-file.ts';
import { resolveDockerSettings } from '../../../live/site/docker-options.ts';
import {
  buildClusterFile,
  loadLiveConfig,
  parseAddressOption,
} from '../../../live/site/resolve-cluster-settings.ts';
import { storeUrlsInUse } from '../../../live/site/store-urls-in-use.ts';

/** How containers and other machines are described, and remembered. */
const test = suite('options');
const data = mkdtempSync(join(tmpdir(), 'nbos-options-'));

test.after(() => rmSync(data, { recursive: true, force: true }));

/** What `action` throws, as a person reads it. */
function refusal(action: () => unknown): string {
  try {
    action();
  } catch (error) {
    const { code, message } = error as { code: string; message: string };
    return `${code}: ${message}`;
  }
  return '';
}

test('--docker alone takes the usual engine and image, without a network', () => {
  const docker = resolveDockerSettings({ docker: '' }, undefined)!;
  assert.is(docker.engine, '');
  assert.is(docker.image, DEFAULT_IMAGE);
  assert.is(docker.network, 'none');
  assert.is(resolveDockerSettings({}, undefined), undefined);
});

test('only a new site on one machine gets the newest image without naming it', () => {
  const config = join(data, 'site.json');
  const imageWith = (site: object, given: object = {}): string => {
    writeFileSync(config, JSON.stringify(site));
    return resolveDockerSettings({ docker: '', config, ...given }, undefined)!.image;
  };
  assert.is(imageWith({ gpusPerUser: 1 }), DEFAULT_IMAGE);
  assert.is(imageWith({ docker: true }), 'notebookos/kernel:1');
  assert.is(imageWith({}, { join: ['gateway:7400'] }), 'notebookos/kernel:1');
  assert.is(imageWith({}, { listen: '0.0.0.0:7400' }), 'notebookos/kernel:1');
  const before = resolveDockerSettings({ docker: '', image: 'notebookos/kernel:1' }, undefined);
  assert.is(resolveDockerSettings({ docker: '' }, before)!.image, 'notebookos/kernel:1');
});

test('resolveDockerSettings prefers new flags to stored ones, and --docker none clears them', () => {
  const before = resolveDockerSettings(
    { docker: 'unix:///run/a', pids: 50, image: 'mine' },
    undefined,
  )!;
  const now = resolveDockerSettings({ image: 'other', 'memory-mb': 100 }, before)!;
  assert.equal(now, { ...before, image: 'other', memoryMb: 100 });
  assert.is(now.engine, 'unix:///run/a');
  assert.is(now.pids, 50);
  assert.is(resolveDockerSettings({ docker: 'none' }, before), undefined);
});

test('invalid Docker options and addresses are refused with the name of the option', () => {
  const of = (given: object) => refusal(() => resolveDockerSettings({ ...given }, undefined));
  assert.match(of({ image: 'mine' }), /^usage: --image applies to containers/);
  assert.match(of({ docker: 'here' }), /^usage: --docker: expected unix:/);
  assert.match(of({ docker: '', 'container-user': 'ann' }), /^usage: --container-user: .*UID:GID/);
  assert.match(of({ docker: '', 'workspace-mount': '/a' }), /^usage: --workspace-mount: .*nfs:/);
  for (const text of ['host', ':1', 'host:0', 'host:70000', 'a b:1', 'host:1:2'])
    assert.match(
      refusal(() => parseAddressOption('listen', text)),
      /^usage: --listen: expected ADDRESS/,
    );
  assert.equal(parseAddressOption('listen', 'node-1.lan:7400'), { host: 'node-1.lan', port: 7400 });
});

test('--move-every-cell stays in the cluster file until it is switched off', async () => {
  const moving = await buildClusterFile({ 'move-every-cell': true }, join(data, 'moving'));
  assert.is(moving.moveEveryCell, true);
  writeClusterFile(join(data, 'moving'), moving);
  const still = await buildClusterFile({}, join(data, 'moving'));
  assert.is(still.moveEveryCell, true);
  const ended = await buildClusterFile({ 'move-every-cell': false }, join(data, 'moving'));
  assert.is(ended.moveEveryCell, false);
});

test('faults stay enabled until they are switched off', async () => {
  const folder = join(data, 'faults');
  writeClusterFile(folder, await buildClusterFile({ 'enable-faults': true }, folder));
  assert.is((await buildClusterFile({}, folder)).enableFaults, true);
  assert.is((await buildClusterFile({ 'enable-faults': false }, folder)).enableFaults, false);
});

test('a data directory remembers containers and who may join', async () => {
  const given = {
    docker: '',
    image: 'mine',
    listen: '10.0.0.1:7400',
    hosts: 5,
    'gpus-per-host': 8,
  };
  const cluster = await buildClusterFile(given, data);
  assert.equal(cluster.hosts, []);
  assert.is(cluster.linkPort, 7400);
  assert.equal(cluster.joins, { host: '10.0.0.1', most: 5, gpusPerHost: 8 });
  const joined = { ...cluster, hosts: [{ id: 'h1', gpus: 8 }] };
  writeClusterFile(data, joined);
  assert.equal(readClusterFile(data), joined);
  const again = await buildClusterFile({}, data);
  assert.equal(again, joined);
});

test("a revoked host is forgotten, but not its store, nor the gateway's own host", async () => {
  const cluster = {
    ...(await buildClusterFile({ listen: '10.0.0.1:7400' }, data)),
    hosts: [{ id: 'h1', gpus: 8 }],
    hostStores: { h1: 'file:/srv/store' },
  };
  const rest = withoutJoinedHost(cluster, 'h1');
  assert.equal([rest.hosts, storeUrlsInUse(data, rest)], [[], ['file:/srv/store']]);
  assert.equal(withoutJoinedHost({ ...cluster, invitePort: 7400 }, 'h1').hosts, cluster.hosts);
});

test('scaling rounds are short unless the user names an interval, whichever that is', async () => {
  const roundOf = async (given: object): Promise<number> => {
    const cluster = { policy: 'notebookos', hosts: [{ gpus: 1 }], config: given };
    const { config } = await loadLiveConfig(cluster as never, async (_, layers) => ({
      policy: notebookosPolicy,
      config: resolveConfig(notebookosPolicy.defaults, ...layers),
    }));
    return gatewayConfig(config, 1).scaleIntervalMs;
  };
  assert.equal([await roundOf({}), await roundOf({ scaleIntervalMs: 30_000 })], [1_000, 30_000]);
});

test.run();
