// The gate's paths through a shared GPU: on a new site, and on a host that has just joined one.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { driverUsesLocalPids } from '../../live/agent/gpu/nvidia-pids.ts';
import { DEFAULT_NVIDIA_QUERY_OPTIONS } from '../../live/agent/gpu/nvidia-smi.ts';
import { findFreePort } from '../../live/protocol/wire/free-port.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../system/e2e/system.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { pythonWithTorch } from './device.ts';
import { Lab } from './lab.ts';
import { GPUS, Notebook, onPretend } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

const test = suite('a new site');

onPretend(
  test,
  'on a new site, a second notebook runs beside a training, yields and waits its turn',
  async () => {
    // With a time slice of an hour, a cell that ends beside a training has run at the same time.
    const lab = await Lab.up(1, ['timeSliceMs=1h']);
    try {
      const ann = await lab.notebook(2_000);
      const stop = await lab.train(ann);
      const bob = await lab.notebook();
      await bob.printed('import torch; weights = torch.arange(4).cuda()');
      await stop();
      assert.not.match(await lab.journal(), 'parked"');

      await ann.printed('%%gpus 1\ntiny.step()');
      await lab.untilState(bob, 'parked');
      assert.is(await bob.printed('print(weights.cpu().tolist())'), '[0, 1, 2, 3]');

      // This fits only if the failed allocation asks for room, and the idle notebook gives way.
      await bob.printed('tiny.malloc(6000)');
      await lab.untilState(ann, 'parked');

      // Beside a running cell, the allocation waits until that has ended.
      const stopBob = await lab.train(bob);
      const cell = lab.start(await lab.notebook(), 'tiny.malloc(6000)');
      await lab.untilShown(cell, /waiting .* for GPU memory that other cells hold/);
      await stopBob();
      assert.is((await cell.done)['status'], 'ok');
    } finally {
      await lab.stop();
    }
  },
);

/** Runs `work` as soon as a new host has joined. `prefix` are words before the agent's command. */
async function onNewHost(
  prefix: readonly string[],
  work: (system: System, hostData: string) => Promise<void>,
): Promise<void> {
  const folder = mkdtempSync(join(scratchFolder(), 'site-'));
  const system = System.on(join(folder, 'gateway'));
  const data = join(folder, 'h1');
  try {
    await system.nbos(['keys', '--data', system.data, '--out', folder]);
    const link = `127.0.0.1:${await findFreePort()}`;
    const place = ['--workspace', mkdtempSync(join(folder, 'work-'))];
    const options = ['--hosts', '1', '--gpus-per-host', '1', ...NO_POOL, ...LONG_HOST_TIMEOUT];
    await system.start(['gateway', '--listen', link, ...place, ...options]);
    const host = ['--host', 'h1', '--keys', join(folder, 'agents.keys'), '--data', data];
    const python = ['--python', await pythonWithTorch(), '--trust-network'];
    system.spawn(['agent', '--join', link, ...host, ...place, ...python], prefix);
    await system.untilAvailable('h1 is up', async () => (await system.status()).hosts[0]?.up);
    await work(system, data);
  } finally {
    await system.stop();
  }
}

onPretend(
  test,
  'the GPU self-tests of a new host leave the whole GPU to its first cell',
  async () => {
    // A slow start of CUDA makes the trials outlast the start of the notebook.
    setMachine({ start_ms: 500 });
    await onNewHost([], async (system) => {
      const ann = new Notebook(await system.notebook({ KERNEL_GPUS: '1' }));
      // `load` cannot ask for room, and the GPU has none for a second process beside this one.
      const printed = await ann.printed(`import subprocess, tiny
programs = subprocess.getoutput('nvidia-smi --query-compute-apps=pid --format=csv,noheader')
tiny.load(7700); print(programs.split(), 'gpu-room.so' in open('/proc/self/maps').read())`);
      assert.is(printed, '[] True');
      const [host] = (await system.status()).hosts;
      assert.equal([host!.parking?.state, host!.whyNoRoom], ['on', undefined]);
    }).finally(() => setMachine({ start_ms: 0 }));
  },
);

onPretend(
  test,
  'a host without a C compiler says so in cell, status and quick doctor',
  async () => {
    const folder = mkdtempSync(join(scratchFolder(), 'bin-'));
    // A shell gives this exit code for a command that it does not find.
    writeFileSync(join(folder, 'cc'), '#!/bin/sh\nexit 127\n', { mode: 0o755 });
    const prefix = ['env', `PATH=${folder}:${process.env['PATH']}`];
    const reason = /asking for room is off.* this host has no C compiler/i;
    await onNewHost(prefix, async (system, data) => {
      const notebook = async () => new Notebook(await system.notebook({ KERNEL_GPUS: '1' }));
      await (await notebook()).printed('import tiny; tiny.malloc(3000)');
      assert.match(await (await notebook()).failure('import tiny; tiny.malloc(6000)'), reason);
      assert.match((await system.nbos(['status'])).stdout, reason);
      const doctor = system.spawn(['doctor', '--quick', '--data', data], prefix);
      assert.match(await text(doctor.stdout!), reason);
    });
  },
);

onPretend(test, 'driverUsesLocalPids is true for driver 580', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-driver-'));
  try {
    writeFileSync(join(folder, 'version'), 'NVRM version: 580.65.06');
    assert.ok(
      await driverUsesLocalPids(GPUS, {
        ...DEFAULT_NVIDIA_QUERY_OPTIONS,
        cards: join(folder, 'gpus'),
      }),
    );
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.run();
