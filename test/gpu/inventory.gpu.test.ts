import { execFileSync } from 'node:child_process';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findGpus } from '../../live/agent/gpu/discovery.ts';
import { GpuAccessGuard } from '../../live/agent/gpu/gpu-access-guard.ts';
import { HostGpuAccess } from '../../live/agent/gpu/host-gpu-access.ts';
import { pythonWithTorch } from './device.ts';

const log = pino({ level: 'silent' });
const GPUS = `
import json, torch
cards = [torch.cuda.get_device_properties(at) for at in range(torch.cuda.device_count())]
print(json.dumps([[card.name, card.total_memory >> 20] for card in cards]))
`;

test('findGpus lists the same GPUs as torch, in the same order and with the same memory', async () => {
  const { kind, gpus } = await findGpus({ devices: [], count: undefined });
  assert.is(kind, 'nvidia');
  const env = { ...process.env, CUDA_DEVICE_ORDER: 'PCI_BUS_ID' };
  const seen = execFileSync(await pythonWithTorch(), ['-c', GPUS], { env, encoding: 'utf8' });
  const devices = JSON.parse(seen) as [name: string, memoryMb: number][];
  assert.equal(
    gpus.map(({ name }) => name),
    devices.map(([name]) => name),
  );
  for (const [at, [name, memoryMb]] of devices.entries()) {
    // The driver keeps some of it for itself.
    const share = memoryMb / gpus[at]!.memoryMb;
    assert.ok(share > 0.9 && share <= 1.01, `${name}: ${memoryMb} of ${gpus[at]!.memoryMb} MB`);
  }
});

test('GpuAccessGuard lets kernels share a GPU while their reserved memory fits', async () => {
  const access = new HostGpuAccess(await findGpus({ devices: [], count: undefined }), log);
  const guard = new GpuAccessGuard(access.count, access, log);
  const vramMb = Math.floor(access.memoryMb[0]! * 0.4);
  const take = (kernel: string, cell: number) =>
    guard.devicesOf(kernel).take(cell, [0], { shared: true, vramMb });
  assert.equal(take('k1', 1), [0]);
  assert.equal(take('k2', 1), [0]);
  assert.is(take('k3', 1), 'busy');
  guard.devicesOf('k1').release(1);
  assert.equal(take('k3', 1), [0]);
});

test.run();
