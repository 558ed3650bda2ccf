import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { create, pause, startKit, stopKit, until } from './brain-kit.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

test('nothing holds a kernel that was shut down after it had lost a host', async () => {
  const kit = startKit({ limits: { keepDeletedDays: 0 } });
  const { agents, brain } = kit;
  try {
    const id = await create(kit);
    const kernel = new WeakRef(brain.table.get(id)!);
    const { host } = kernel.deref()!.members.get(1)!;
    agents.kill(host);
    await until(() => !brain.hosts.isUp(host), 'the host is lost');
    await brain.kernels.remove(id);
    for (let looks = 0; looks < 200 && kernel.deref() !== undefined; looks++) {
      await pause(100);
      collect();
    }
    assert.ok(kernel.deref() === undefined);
  } finally {
    stopKit(kit);
  }
});

test.run();
