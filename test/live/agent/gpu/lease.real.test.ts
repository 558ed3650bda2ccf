import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findGpus } from '../../../../live/agent/gpu/discovery.ts';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import { HostGpuAccess } from '../../../../live/agent/gpu/host-gpu-access.ts';
import { testWithPart } from '../../../support/skip.ts';
import { missingEngines, startEngines } from '../container/engines.ts';
import { deviceContainer, missingDevices, pretendDevices } from './device-container.ts';

const log = pino({ level: 'silent' });
const WHOLE = { shared: false, vramMb: 0 };
/** CUDA has started on every device of that container: polls come when the test asks. */
const LIMITS = { gpuContextMb: 500, gpuLookMs: 3_600_000 };

const missing = missingEngines || missingDevices;

async function accessTo(devices: readonly string[]) {
  return new HostGpuAccess(await findGpus({ devices, count: undefined }), log);
}

testWithPart(
  test,
  missing,
  'only a leased device can be opened, and what stays open is seen',
  async () => {
    const devices = pretendDevices();
    const engines = await startEngines(1);
    try {
      const [gpu0, gpu1] = devices.paths;
      const access = await accessTo(devices.paths);
      assert.is(access.reason, undefined);
      const kernel = await deviceContainer(engines.all[0]!, access, engines.folder, 'k1');
      // The agent does this before a cell, and the engine must not reset the devices then.
      await kernel.prioritize();
      assert.is(await kernel.notify('open', gpu0), 'EPERM');
      assert.is(await kernel.notify('open', '/dev/null'), 'ok');

      await access.lease(kernel, [0]);
      assert.is(await kernel.notify('open', gpu0), 'ok');
      assert.is(await kernel.notify('open', gpu1), 'EPERM');
      assert.equal(await access.usedBy([kernel]), [[0]]);

      await access.end(kernel, [0]);
      assert.is(await kernel.notify('read', gpu0), 'ok', 'what is open stays so');
      assert.equal(await access.usedBy([kernel]), [[0]]);
      await kernel.notify('close', gpu0);
      assert.equal(await access.usedBy([kernel]), [[]]);
      assert.is(await kernel.notify('open', gpu0), 'EPERM');

      await kernel.remove();
      await access.end(kernel, [0]);
      const refusal = await access.lease(kernel, [0]).catch((error: unknown) => error);
      assert.is((refusal as { code: string }).code, 'gpu-lease-failed');
    } finally {
      devices.remove();
      assert.equal(await engines.stop(), []);
    }
  },
);

testWithPart(
  test,
  missing,
  'a GPU kept after its lease is reclaimed, and a process that uses a foreign one is ended',
  async () => {
    const devices = pretendDevices();
    const engines = await startEngines(1);
    try {
      const [gpu0] = devices.paths;
      const access = await accessTo(devices.paths);
      const guard = new GpuAccessGuard(access.count, access, log, LIMITS);
      const kernels = [];
      for (const name of ['k1', 'k2']) {
        const container = await deviceContainer(engines.all[0]!, access, engines.folder, name);
        const of = guard.devicesOf(name);
        kernels.push({ container, of });
      }
      const [one, two] = kernels as [(typeof kernels)[0], (typeof kernels)[0]];

      assert.equal(one.of.take(1, [0], WHOLE), [0]);
      await one.of.open!(one.container.pid, [0]);
      assert.is(await one.container.notify('open', gpu0), 'ok');
      one.of.release(1);
      await guard.poll();
      assert.equal(guard.gpus.keptBy('k1')?.cards, [0]);
      const claimOf = ({ of, container }: typeof one): unknown => of.watch(container.pid, 0);
      assert.is(claimOf(one), undefined, 'what nobody else needs may be kept');

      assert.is(two.of.take(1, [0, 1], WHOLE), 'busy');
      assert.is(one.of.wayOut(), 'restart');
      one.of.unbind();
      assert.equal(two.of.take(1, [0, 1], WHOLE), [0, 1]);
      await two.of.open!(two.container.pid, [0, 1]);

      // The next tick reports a process of k1 that has the device open, but never had a lease.
      assert.is(claimOf(one), undefined);
      await guard.poll();
      const exit =
        'it used GPU 0, which it was never given (did a program set CUDA_VISIBLE_DEVICES, or ignore it?)';
      assert.equal(claimOf(one), { letsGo: false, exit });
      await two.container.notify('open', gpu0);
      await guard.poll();
      assert.equal(guard.gpus.keptBy('k2')?.cards, [0, 1]);
      assert.is(claimOf(two), undefined);
    } finally {
      devices.remove();
      assert.equal(await engines.stop(), []);
    }
  },
);

test.run();
