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

onPretend(
  test,
  'a newcomer runs beside a training, gives way, and waits for its turn',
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
