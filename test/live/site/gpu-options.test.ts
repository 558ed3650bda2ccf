import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { settingsFromFlags as given } from '../../../cli/live/setting-flags.ts';
import { DEFAULT_DOCKER_SETTINGS } from '../../../live/agent/container/docker-settings.ts';
import {
  detectHostGpus,
  divideGpusAmongHosts,
  resolveGpuSelection,
} from '../../../live/site/gpu-options.ts';
import { buildClusterFile } from '../../../live/site/resolve-cluster-settings.ts';
import { inFolder } from '../../cli/nbos.ts';
import { refusal } from '../agent/gpu/refusal.ts';

const log = pino({ level: 'silent' });

test('hosts on one machine share the devices that are named', async () => {
  const devices = ['/dev/zero', '/dev/full', '/dev/null'];
  assert.equal(await divideGpusAmongHosts(given({ 'gpu-device': devices }), 2), [
    ['/dev/zero'],
    ['/dev/full', '/dev/null'],
  ]);
  const four = await divideGpusAmongHosts(given({ 'gpu-device': devices }), 4);
  assert.equal(four, [[], ['/dev/zero'], ['/dev/full'], ['/dev/null']]);
  assert.is(await divideGpusAmongHosts(given({ 'gpus-per-host': 2 }), 4), undefined);
  const both = divideGpusAmongHosts(given({ 'gpu-device': devices, 'gpus-per-host': 2 }), 4);
  assert.match(await refusal(both), /usage: --gpu-device and --gpus-per-host/);
});

test('a host has its devices, so many pretend ones, or none of an engine elsewhere', async () => {
  const named = await detectHostGpus(
    resolveGpuSelection(given({ 'gpu-device': '/dev/zero' })),
    undefined,
    log,
  );
  assert.is(named.capacity.gpus, 1);
  assert.equal(named.gpuAccess?.creation().devices, ['/dev/zero']);
  const counted = await detectHostGpus(
    resolveGpuSelection(given({ 'gpus-per-host': 3 })),
    undefined,
    log,
  );
  assert.is(counted.capacity.gpus, 3);
  assert.is(counted.gpuAccess, undefined);

  const docker = { ...DEFAULT_DOCKER_SETTINGS, engine: 'tcp://10.0.0.9:2375' };
  const elsewhere = await detectHostGpus(resolveGpuSelection(given({})), docker, log);
  assert.is(elsewhere.capacity.gpus, 0);
  const wrong = detectHostGpus({ devices: ['/dev/zero'], count: undefined }, docker, log);
  assert.match(await refusal(wrong), /usage: --gpu-device: .* engine at tcp:\/\/10\.0\.0\.9:2375/);
});

test('a new site hibernates for memory, unless its operator names a time', () =>
  inFolder(async (data) => {
    const daysWith = async (...set: string[]) =>
      (await buildClusterFile({ set }, data)).limits['keepAwakeDays'];
    writeFileSync(join(data, 'cluster.json'), JSON.stringify(await buildClusterFile({}, data)));
    assert.is(await daysWith(), undefined);
    assert.is(await daysWith('hibernateAfterMin=60'), 0);
    assert.is(await daysWith('hibernateAfterMin=0'), 0);
    assert.match(
      await refusal(daysWith('hibernateAfterMin=60', 'keepAwakeDays=1')),
      'both are set',
    );
  }));

test.run();
