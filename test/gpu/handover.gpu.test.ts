// time-limit: 600 s
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { COPIED_MB, ifParking, LAGGING, OneHost, onPretend } from './one-host.ts';

/** Stands for a slow disk: no record is completed while the file `slow` exists. */
const SLOW_DISK = `import sys
sys.addaudithook(eval("""lambda event, arguments: (
    event == 'os.rename' and 'collect-' in str(arguments[1])
    and any(time.sleep(0.05) for _ in iter(lambda: os.path.exists('slow'), False)))""",
    {'os': __import__('os'), 'time': __import__('time')}))`;

ifParking(test)('a neighbour does not wait until a parked model is written', async () => {
  const host = await OneHost.up(LAGGING);
  try {
    const ann = await host.notebook();
    const lags = async (): Promise<boolean> => {
      const { kernels } = await host.system.status();
      return kernels.find(({ id }) => id === ann.id)!.saving?.state === 'lagging';
    };
    await ann.printed('import torch; w = torch.zeros(1 << 20).cuda()');
    await host.system.until('the first save is timed', async () => !(await lags()));
    await ann.printed(`w.copy_(torch.ones(1 << 20)); open('slow', 'w').close()\n${SLOW_DISK}`);
    await host.evict();
    assert.ok(await lags());
    await (await host.neighbour()).printed("import os; os.remove('slow')");
    await host.system.until('the parked process has saved', async () => !(await lags()));
    assert.is((await host.system.nbos(['sleep', ann.id])).status, 0);
    assert.is(await ann.printed('print(w.is_cuda, w.cpu().min().item())'), 'True 1.0');
  } finally {
    await host.stop();
  }
});

/** While the file `hold` exists, writing this takes a quarter of an hour. Copying takes no time. */
const HELD = `import os, sys, time
class Slow:
    def __reduce__(self):
        frame = sys._getframe()
        while frame and frame.f_code.co_name != 'handle_collect': frame = frame.f_back
        if frame and os.path.exists('hold'):
            open('saving', 'w').close()
            time.sleep(0.05)
        return Slow, (bytes(1000),)
    def __init__(self, padding=None): pass
held = [Slow() for _ in range(20_000)]
open('hold', 'w').close()`;

ifParking(test)(
  'a new cell interrupts the saving of a model, and no outdated copy is kept',
  async () => {
    const options = ['saveWithCellMs=1', 'saveShare=0.001', 'saveIdleMs=1h'];
    const host = await OneHost.up(options, 1, []);
    try {
      const ann = await host.notebook();
      const folder = await ann.printed('import os, torch; print(os.getcwd())');
      const untilSaving = async (): Promise<void> => {
        rmSync(join(folder, 'saving'), { force: true });
        await host.system.until('a write has begun', async () =>
          existsSync(join(folder, 'saving')),
        );
      };
      await ann.printed(`w = torch.zeros(1 << 20).cuda()\n${HELD}`);
      await untilSaving();
      await ann.printed('w.copy_(torch.ones(1 << 20)); pass');
      await host.evict();
      await untilSaving();
      await ann.printed('step = 2');
      // The parked process has kept its copies, so the write begins again.
      await untilSaving();
      rmSync(join(folder, 'hold'));
      assert.is((await host.system.nbos(['sleep', ann.id])).status, 0);
      assert.is(await ann.printed('print(step, w.is_cuda, w.cpu().min().item())'), '2 True 1.0');
    } finally {
      await host.stop();
    }
  },
);

onPretend(
  ifParking(test),
  'a model is saved between cells, and less often if saving it is slow',
  async () => {
    const host = await OneHost.up(
      ['slowSaveMs=1', 'saveShare=0', 'saveIdleMs=1h', 'collectAfterMs=1'],
      1,
      [],
    );
    try {
      const ann = await host.notebook();
      const lags = async () =>
        (await host.system.kernel(ann.id)).pinKinds?.includes('lag') === true;
      await ann.printed('import time, torch; w = torch.zeros(256 << 18).cuda()');
      await host.system.until('the cell lags', lags);
      await host.system.until('a pause has saved it', async () => !(await lags()));
      const copiedMb = await ann.printed(`w[:1].copy_(torch.ones(1)); print(${COPIED_MB})`);
      // Another notebook's start is a long pause for this one.
      await (await host.notebook()).printed('1');
      assert.is(await ann.printed(`print(${COPIED_MB})`), copiedMb);
      assert.ok(await lags());
      await host.evict();
      assert.is((await host.system.nbos(['sleep', ann.id])).status, 0);
      assert.is(await ann.printed('print(w.is_cuda, w[:2].cpu().tolist())'), 'True [1.0, 0.0]');
    } finally {
      await host.stop();
    }
  },
);

/** Makes the write of each blob take a second. */
const SLOW_BLOBS = `import sys
sys.addaudithook(eval("lambda event, arguments: event == 'open' and 'spool' in str(arguments[0]) and time.sleep(1)",
    {'time': __import__('time')}))`;

onPretend(test, 'a cell does not begin to save a model that was too slow before', async () => {
  const host = await OneHost.up(['slowSaveMs=1', 'saveShare=0', 'saveIdleMs=1h'], 1, []);
  try {
    const ann = await host.notebook();
    const lags = async () => (await host.system.kernel(ann.id)).pinKinds?.includes('lag') === true;
    await ann.printed(`import torch; w = torch.rand(32 << 18).cuda()\n${SLOW_BLOBS}`);
    await host.system.until('the cell lags', lags);
    await host.system.until('a pause has saved it', async () => !(await lags()));
    const copiedMb = await ann.printed(`w[:1].copy_(torch.ones(1)); print(${COPIED_MB})`);
    assert.is(await ann.printed(`print(${COPIED_MB})`), copiedMb);
  } finally {
    await host.stop();
  }
});

/** Stands for a full disk: the kernel finds no free space while the file `full` exists. */
const FULL_DISK = `import os, torch
os.statvfs = lambda _: os.statvfs_result(
    [4096, 4096, 1 << 30] + [0 if os.path.exists('full') else 1 << 30] * 7)
open('full', 'w').close()
print(os.getcwd())`;

ifParking(test)('a parked model that had no room on disk is saved once there is', async () => {
  // The model exceeds this limit, so its copy would be a temporary file.
  const host = await OneHost.up(['gpuCopyMb=2'], 1, []);
  try {
    const ann = await host.notebook();
    const isHeldBack = async () => (await host.system.kernel(ann.id)).pinKinds?.includes('disk');
    const [folder] = (await ann.printed(FULL_DISK)).split('\n');
    await ann.printed('w = torch.arange(1 << 20).cuda()');
    await host.system.until('the model is held back', isHeldBack);
    await host.evict();
    await ann.printed('step = 2');
    rmSync(join(folder!, 'full'));
    await host.system.until('the model is saved', async () => !(await isHeldBack()));
    assert.is((await host.system.nbos(['sleep', ann.id, '--force'])).status, 0);
    assert.match(await ann.printed('print(step, w.is_cuda, w.cpu()[7].item())'), '2 True 7');
  } finally {
    await host.stop();
  }
});

test('saving resumes when there is room, however slow the last attempt was', async () => {
  const host = await OneHost.up(['slowSaveMs=1', 'saveShare=0', 'saveIdleMs=1h'], 1, []);
  try {
    const ann = await host.notebook();
    const pins = async () => (await host.system.kernel(ann.id)).pinKinds ?? [];
    const [folder] = (await ann.printed(FULL_DISK)).split('\n');
    await ann.printed('w = torch.ones(256 << 18).cuda()');
    await host.system.until('the model is held back', async () => (await pins()).includes('disk'));
    await ann.printed('w[:1].copy_(torch.zeros(1));');
    rmSync(join(folder!, 'full'));
    await host.system.until('the model is saved', async () => (await pins()).length === 0);
  } finally {
    await host.stop();
  }
});

test.run();
