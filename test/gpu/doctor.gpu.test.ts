// time-limit: 600 s
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../core/config/config.ts';
import { gpuUuidsByPid } from '../../live/agent/gpu/nvidia-smi.ts';
import type { GpuTrialEvidence } from '../../live/doctor/gpu/trial-transcript.ts';
import { startEngines } from '../live/agent/container/engines.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { pythonWithTorch } from './device.ts';
import { CAN_PARK, IS_CONTAINED } from './one-host.ts';

/**
 * Runs the doctor with the programs in `bin` first on its path, presses Ctrl-C when it has printed
 * `last`, and checks that it has cleaned up. The tutorial's test runs all steps.
 */
async function doctorUntil(last: RegExp, bin: Record<string, string> = {}) {
  const engines = IS_CONTAINED ? await startEngines(1) : undefined;
  const folder = mkdtempSync(join(engines?.folder ?? tmpdir(), 'nbos-trial-'));
  // Kernels in containers run as another user.
  if (engines) chmodSync(folder, 0o777);
  try {
    for (const [name, text] of Object.entries(bin))
      writeFileSync(join(folder, name), text, { mode: 0o755 });
    const place = engines
      ? ['--docker', engines.all[0]!.engine]
      : ['--python', await pythonWithTorch()];
    const words = ['doctor', '--gpu', '--report', 'report.json', '--data', folder, ...place];
    const before = await gpuUuidsByPid();
    const doctor = spawn(process.execPath, [join(PROJECT_ROOT, 'dist/cli/main.js'), ...words], {
      cwd: folder,
      env: { ...process.env, PATH: `${folder}:${process.env['PATH']}` },
      stdio: ['ignore', 'pipe', 'inherit'],
      detached: true,
    });
    let text = '';
    doctor.stdout.on('data', (piece) => {
      if (!last.test(text) && last.test(text + piece)) process.kill(-doctor.pid!, 'SIGINT');
      text += piece;
    });
    await once(doctor, 'close');
    assert.equal(await gpuUuidsByPid(), before);
    assert.equal(
      readdirSync(folder).filter((name) => name.includes('nbos-doctor')),
      [],
    );
    const report: GpuTrialEvidence = JSON.parse(readFileSync(join(folder, 'report.json'), 'utf8'));
    return { text, report, isParkingOff: existsSync(join(folder, 'parking.off')) };
  } finally {
    rmSync(folder, { recursive: true });
    assert.equal((await engines?.stop()) ?? [], []);
  }
}

test('after Ctrl-C nbos doctor cleans up, and reports what it has measured', async () => {
  const { text, report, isParkingOff } = await doctorUntil(/trials +sharing/);
  assert.match(text, /ok .*two notebooks used one GPU at once/);
  assert.match(text, IS_CONTAINED ? /ok .*behind its cgroup/ : /ok .*CUDA finds it there/);
  assert.match(text, 'not finished: the doctor was interrupted');
  if (CAN_PARK) assert.not(isParkingOff);
  assert.is(report.steps.at(-1)!.result, 'skipped');
  assert.is.not(
    resolveConfig(report.simulator).deviceToHostGbPerS,
    resolveConfig({}).deviceToHostGbPerS,
  );
});

if (!IS_CONTAINED)
  test('nbos doctor reports a problem if CUDA finds a different GPU than expected', async () => {
    const renaming = `#!/bin/sh\nPATH='${process.env['PATH']}' nvidia-smi "$@" | sed s/GPU-/GPU-0/\n`;
    const { text } = await doctorUntil(/trials +lease/, { 'nvidia-smi': renaming });
    assert.match(text, /PROBLEM .*CUDA found GPU-\S+ instead of GPU-0/);
    assert.not.match(text, 'to simulate');
  });

test.run();
