import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { DiscoveredGpu } from '../../../live/agent/gpu/discovery.ts';
import { DEFAULT_NVIDIA_QUERY_OPTIONS } from '../../../live/agent/gpu/nvidia-smi.ts';
import { idleGpus, waitUntilUserNeedsGpus } from '../../../live/doctor/gpu/idle-gpus.ts';
import { readMeasuredCosts, recordCosts } from '../../../live/doctor/gpu/measured-costs.ts';
import { createRedactor } from '../../../live/doctor/gpu/report.ts';
import type { SystemStatus } from '../../../live/protocol/api/admin-types.ts';

/** A service that gives these answers, one at a time. */
function serviceWith(answers: { excludedGpus?: number[]; kernel: object }[]) {
  const status = async () => {
    const { kernel, ...host } = answers.shift()!;
    const kernels = [{ devices: [], replicas: [], queue: [], ...kernel }];
    return { hosts: [host], kernels } as unknown as SystemStatus;
  };
  return [{ status }];
}

test("the GPUs of a service's kernels are not idle, although the driver shows no process", async () => {
  const gpus = [0, 1, 2].map((index) => ({ index, uuid: `GPU-${index}` }) as DiscoveredGpu);
  const kernel = { devices: [0], replicas: [{ kept: { state: 'resident', cards: [2] } }] };
  const nvidia = { ...DEFAULT_NVIDIA_QUERY_OPTIONS, program: 'true' };
  assert.equal(await idleGpus(gpus, serviceWith([{ kernel }]), nvidia), [gpus[1]]);
});

test('the doctor gives way to a cell that gets its GPU, or waits because of it', async () => {
  const waiting = { excludedGpus: [1], kernel: { queue: [{ state: 'waiting' }] } };
  for (const last of [{ kernel: { devices: [1] } }, waiting]) {
    const answers = [{ excludedGpus: [1], kernel: { devices: [0] } }, last];
    await waitUntilUserNeedsGpus([1], serviceWith(answers), new AbortController().signal);
    assert.equal(answers, []);
  }
});

test('the report keeps versions and errors, and drops names', () => {
  const redact = createRedactor(['lab7', 'ann', 't0k+en']);
  const kept = 'driver 580.65.06 cannot open /dev/nvidia0 at 12:30:01, 3 MB/s';
  assert.is(redact(kept), kept);
  assert.is(
    redact(
      `ann@lab7.uni.edu t0k+en 10.1.2.3 fe80::1:2 https://a.b/?t=1 /home/bob "/home/bob/x.py" GPU-${'a'.repeat(36)}`,
    ),
    '<name>@<name> <name> <address> <address> <url> <path> "<path>/x.py" <GPU 0>',
  );
});

test('measured costs are kept for the scheduler, but no switch and no damaged file', async () => {
  const data = mkdtempSync(join(tmpdir(), 'nbos-costs-'));
  const warnings: object[] = [];
  const read = () => readMeasuredCosts(data, (fields) => warnings.push(fields));
  try {
    assert.equal(read(), {});
    assert.ok(await recordCosts(data, { parkMs: 900, parkedMoves: true }));
    assert.not(await recordCosts(data, { parkGbPerS: 0 }));
    assert.equal([read(), warnings], [{ parkMs: 900 }, []]);
    writeFileSync(join(data, 'gpu-costs.json'), '{');
    assert.equal([read(), warnings.length], [{}, 1]);
  } finally {
    rmSync(data, { recursive: true });
  }
});

test.run();
