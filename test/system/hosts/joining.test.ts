import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { schedulingStatusText } from '../../../live/gateway/control/hosts/scheduling-status.ts';
import { startKit, stopKit } from '../../live/gateway/control/control-plane-kit.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';

/** What the gateway makes of hosts that come as they are. */
const test = suite('joining');

test('GPUs that a host lacks are never given out', async () => {
  const kit = startKit({ hosts: 2, config: { gpusPerHost: 3, replicas: 1 } });
  try {
    const { hosts, loop } = kit.controlPlane;
    await eventually(() => hosts.all().every(({ number }) => number !== -1));
    // The agents of these tests have two.
    await eventually(() => loop.core.state.hosts.every((host) => host.excludedDevices === 0b100));
    assert.equal(
      loop.core.state.hosts.map((host) => host.idle.gpuMillis),
      [2000, 2000],
    );
  } finally {
    stopKit(kit);
  }
});

test('the host status warns when a host has more GPUs than --gpus-per-host', async () => {
  const kit = startKit({ hosts: 1, config: { gpusPerHost: 1, replicas: 1 } });
  try {
    const { hosts } = kit.controlPlane;
    await eventually(() => hosts.isUp('h1'));
    assert.match(
      schedulingStatusText(hosts.get('h1')!.note),
      /1 of its 2 GPUs are used.*--gpus-per-host 2/,
    );
  } finally {
    stopKit(kit);
  }
});

test('rivalOf refuses a second agent with the id of a connected host', async () => {
  const kit = startKit({ hosts: 2 });
  try {
    const { hosts } = kit.controlPlane;
    await eventually(() => hosts.isUp('h1'));
    const hello = hosts.get('h1')!.hello!;
    assert.is(hosts.rivalOf(hello), '');
    const rival = { ...hello, peer: 'tcp://10.0.0.9:7401' };
    assert.match(hosts.rivalOf(rival), /h1 is already connected, at tcp:\/\/h1/);
    assert.is(hosts.rivalOf({ ...rival, host: 'h9' }), '');
    kit.agents.cut('h1', true);
    await eventually(() => hosts.rivalOf(rival) === '');
  } finally {
    stopKit(kit);
  }
});

test.run();
