// time-limit: 600 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ifParking, LAGGING, OneHost } from './one-host.ts';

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

test.run();
