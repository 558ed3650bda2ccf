import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import type {
  Provisioner,
  ProvisionerHostView,
} from '../../../../live/gateway/control/hosts/provisioner.ts';
import { PROJECT_ROOT } from '../../../support/skip.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  storedList,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite('hosts that wait in a batch queue');
const SCRIPT = readFileSync(join(PROJECT_ROOT, 'live/slurm/nbos-slurm'), 'utf8');
const PROVISION_MS = Number(/provisionMs=(\d+)/.exec(SCRIPT)![1]);
const QUEUED_MS = 6 * 60_000;
let kit: Kit;
/** what the gateway has asked of the queue */
let calls: string[];

/** A queue whose job starts when the test connects h1. */
function queue(hosts: ProvisionerHostView): Provisioner {
  return {
    enable: async (signal) => {
      calls.push('submit');
      if (await hosts.until(() => hosts.isHeard('h1'), signal)) return { host: 'h1' };
      calls.push('cancel');
      throw new Error('cancelled');
    },
    disable: async (host) => void calls.push(`end ${host}`),
  };
}

function start(limits: { provisionMs?: number } = { provisionMs: PROVISION_MS }): void {
  calls = [];
  kit = startKit({
    config: {
      minHosts: 0,
      bufferHosts: 0,
      replicas: 1,
      scaling: 'on-demand',
      emptyHostHoldMs: 500,
    },
    limits: { ...limits, beatMs: 500, suspectMs: 2_000, patienceLeastMs: 5_000 },
    provisioner: queue,
    files: { archived: storedList() },
    connected: [],
  });
}
test.after.each(() => stopKit(kit));

async function waitingCell(): Promise<{ id: string; client: Client; cell: string }> {
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  const cell = client.run('print 1');
  await until(() => calls.length > 0, 'a job is submitted');
  return { id, client, cell };
}

test('with the limit of nbos-slurm, a job keeps its place beyond five minutes', async () => {
  start();
  const { client, cell } = await waitingCell();
  await pause(QUEUED_MS);
  kit.agents.hello('h1');
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.equal(calls, ['submit']);
});

test('with the default limit, that job is submitted again', async () => {
  start({});
  await waitingCell();
  await pause(QUEUED_MS);
  assert.equal(calls, ['submit', 'cancel', 'submit']);
});

test('a job that starts after its kernel was shut down is ended', async () => {
  start();
  await kit.controlPlane.kernels.remove((await waitingCell()).id, true);
  await pause(5_000);
  kit.agents.hello('h1');
  await until(() => calls.includes('end h1'), 'the job is ended');
});

for (const [when, ms] of Object.entries({ during: 0, after: 5_000 }))
  test(`a job of the previous gateway that joins ${when} recovery is ended`, async () => {
    start();
    await pause(ms);
    kit.agents.hello('h2');
    await until(() => calls.length > 0, 'the job is ended');
    assert.equal(calls, ['end h2']);
  });

test.run();
