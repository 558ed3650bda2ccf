import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../core/config/config.ts';
import { NVIDIA_PLACES } from '../../live/agent/gpu/nvidia.ts';
import type { Subject } from '../../live/doctor/subject.ts';
import { startEngines } from '../live/container/engines.ts';
import { findingsOf, subjectWith, withEngine } from '../live/doctor/subject-kit.ts';
import { testWithPart } from '../skip.ts';
import { GPUS, IS_CONTAINED, IS_PRETEND } from './one-host.ts';

const missing = GPUS.length > 0 ? '' : 'this machine has no NVIDIA GPU';

/** A line for each finding of `nbos doctor --gpu`. */
async function tried(more: Partial<Subject> = {}): Promise<string> {
  const engines = IS_CONTAINED ? await startEngines(1) : undefined;
  try {
    // The trials need no PyTorch, and its import would take most of the time.
    const python = IS_PRETEND ? '' : (process.env['NBOS_TEST_PYTHON'] ?? '');
    const place = engines ? withEngine(engines.all[0]!.engine) : { python };
    const found = await findingsOf(
      subjectWith({ ...place, triesGpus: true, ...more }),
      'gpus',
      'gpu trials',
    );
    return found.map(({ level, found }) => `${level}: ${found}`).join('\n');
  } finally {
    assert.equal((await engines?.stop()) ?? [], []);
  }
}

testWithPart(
  test,
  missing,
  'the doctor tries a GPU, and prints options of the simulator',
  async () => {
    const text = await tried();
    assert.not.match(text, 'problem:');
    assert.match(
      text,
      IS_CONTAINED ? /GPU \d+ is number 0 behind cgroup/ : /and CUDA finds it there/,
    );
    const set = [...text.matchAll(/--set (\w+)=(\S+)/g)];
    const config = resolveConfig(
      Object.fromEntries(set.map(([, name, is]) => [name, JSON.parse(is!)])),
    );
    assert.is.not(config.deviceToHostGbPerS, resolveConfig({}).deviceToHostGbPerS);
    if (!IS_PRETEND) return void console.log(text);
    assert.match(text, IS_CONTAINED ? /uid 1000 .* was parked/ : /moved from GPU 1 to GPU 0/);
  },
);

testWithPart(test, missing, 'the doctor notices that CUDA finds another GPU', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-renamed-'));
  const program = join(folder, 'nvidia-smi');
  writeFileSync(program, '#!/bin/sh\nnvidia-smi "$@" | sed s/GPU-/GPU-0/\n', { mode: 0o755 });
  const text = await tried({ nvidia: { ...NVIDIA_PLACES, program } });
  rmSync(folder, { recursive: true });
  assert.match(text, /problem: .*CUDA found GPU-\S+ there instead of GPU-0/);
  assert.not.match(text, 'to simulate');
});

test.run();
