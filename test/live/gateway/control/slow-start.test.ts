import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { Client, create, pause, startKit, stopKit, USER } from './control-plane-kit.ts';

test('on a busy host, a notebook gets a kernel that still starts, and its cell waits', () =>
  inVirtualTime(async () => {
    const kit = startKit({ hosts: 1, config: { replicas: 1 }, limits: { startMs: 60_000 } });
    kit.agents.startMs = 150_000;
    const id = await create(kit);
    assert.is(kit.controlPlane.kernels.get(id, USER)!.execution_state, 'starting');
    const client = new Client('s').attach(kit.controlPlane, id);
    const cell = client.run('print 1', { cellId: 'x' });
    await pause(kit.agents.startMs);
    assert.is((await client.reply(cell))['status'], 'ok');
    assert.match(JSON.stringify(client.of(cell, 'display_data')), 'to start. On a busy server');

    kit.agents.startFailure = 'it hangs';
    assert.match(await create(kit).catch(({ message }) => message), 'it hangs');
    stopKit(kit);
  }));

test.run();
