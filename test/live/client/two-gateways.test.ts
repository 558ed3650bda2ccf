import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { RemoteKernel } from '../../../live/client/remote-kernel.ts';
import {
  findGatewayAddress,
  registerRunningGateway,
  runningDataFolder,
} from '../../../live/client/running-systems.ts';
import { eventually } from '../protocol/wire/eventually.ts';
import { FakeGateway, TOKEN } from './fake-gateway.ts';

test('commands find the one of two gateways that serves', async () => {
  const [first, second] = [await FakeGateway.start(), await FakeGateway.start()];
  const url = `${first.url}/,${second.url}`;
  const client = new AdminClient(findGatewayAddress({ NBOS_URL: url, NBOS_TOKEN: TOKEN }));
  try {
    await client.addToken('ann', false);
    assert.is(first.asked.length, 1);
    first.waits = true;
    await client.addToken('bob', false);
    assert.is(second.asked.length, 1);
    await second.stop();
    first.waits = false;
    await client.addToken('eve', false);
    assert.is(client.url, first.url);
  } finally {
    await first.stop();
  }
});

test('a kernel of an open notebook goes on at the other gateway', async () => {
  const [first, second] = [await FakeGateway.start(), await FakeGateway.start()];
  const client = new AdminClient({ url: `${first.url},${second.url}`, token: TOKEN });
  const kernel = await RemoteKernel.create(client, { env: {} });
  try {
    assert.is(first.sockets.size, 1);
    await first.stop();
    await eventually(() => second.sockets.size === 1);
  } finally {
    await kernel.close().catch(() => undefined);
    await second.stop();
  }
});

test('a local system is recognised by its whole URL, also as one of two', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-running-'));
  const url = 'http://127.0.0.1:888';
  registerRunningGateway(folder)({
    v: 1,
    url,
    token: TOKEN,
    pid: process.pid,
    data: '/d',
    startedAt: 0,
  });
  try {
    const both = { NBOS_URL: `http://127.0.0.1:999,${url}/` };
    assert.is(findGatewayAddress(both, folder).token, TOKEN);
    assert.is(runningDataFolder(both, folder), '/d');
    assert.is(runningDataFolder({ NBOS_URL: `${url}8` }, folder), undefined);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.run();
