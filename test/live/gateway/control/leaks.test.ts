import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { create, pause, startKit, stopKit, until } from './control-plane-kit.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

test('nothing holds a kernel that was shut down after it had lost a host', async () => {
  const kit = startKit({ limits: { keepDeletedDays: 0 } });
  const { agents, controlPlane } = kit;
  try {
    const id = await create(kit);
    const kernel = new WeakRef(controlPlane.table.get(id)!);
    const { host } = kernel.deref()!.members.get(1)!;
    agents.kill(host);
    await until(() => !controlPlane.hosts.isUp(host), 'the host is lost');
    await controlPlane.kernels.remove(id);
    for (let polls = 0; polls < 200 && kernel.deref() !== undefined; polls++) {
      await pause(100);
      collect();
    }
    assert.ok(kernel.deref() === undefined);
  } finally {
    stopKit(kit);
  }
});

test.run();
