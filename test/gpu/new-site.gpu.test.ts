// The gate's one path through a shared GPU, on the defaults of a new site.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NVIDIA_PLACES } from '../../live/agent/gpu/nvidia.ts';
import { listsOwnPids } from '../../live/agent/gpu/nvidia-pids.ts';
import { Lab } from './lab.ts';
import { GPUS, onPretend } from './one-host.ts';

const test = suite('a new site');

onPretend(test, 'a newcomer runs beside a training, within a cap, and then gives way', async () => {
  // With a time slice of an hour, a cell that ends beside a training has run at the same time.
  const lab = await Lab.up(1, ['timeSliceMs=1h']);
  try {
    const ann = await lab.notebook(2_000);
    const stop = await lab.train(ann);
    const bob = await lab.notebook();
    const fraction = await bob.printed(`import time, torch
weights = torch.arange(4).cuda()
# The cap comes once the training is no longer a short cell.
for _ in range(600):
    if torch.cuda.get_per_process_memory_fraction() == 1: time.sleep(0.1)
print(torch.cuda.get_per_process_memory_fraction())`);
    assert.ok(Number(fraction) < 1 - 2_000 / 8_192, `the newcomer may take ${fraction}`);
    await stop();
    assert.not.match(await lab.journal(), 'parked"');

    await ann.printed('%%gpus 1\ntiny.step()');
    await lab.untilState(bob, 'parked');
    assert.is(await bob.printed('print(weights.cpu().tolist())'), '[0, 1, 2, 3]');

    // This fits only if the failed allocation asks for room, and the idle notebook gives way.
    await bob.printed('tiny.malloc(6000)');
    await lab.untilState(ann, 'parked');
  } finally {
    await lab.stop();
  }
});

onPretend(test, 'the probe of a rented container finds its own pid on driver 580', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-driver-'));
  try {
    writeFileSync(join(folder, 'version'), 'NVRM version: 580.65.06');
    assert.ok(await listsOwnPids(GPUS, { ...NVIDIA_PLACES, cards: join(folder, 'gpus') }));
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.run();
