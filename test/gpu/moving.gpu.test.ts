// time-limit: 900 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { gpuUuidsByPid } from '../../live/agent/gpu/nvidia-smi.ts';
import { skipAloud } from '../support/skip.ts';
import { CAN_PARK, DRIVER_VERSION, GPUS, LAGGING, OneHost, PID } from './one-host.ts';

function onTwoGpus(name: string, body: () => Promise<void>): void {
  if (GPUS.length === 2) test(name, body);
  else skipAloud(test, name, 'it needs two cards');
}

function withMoves(name: string, body: () => Promise<void>): void {
  if (CAN_PARK && DRIVER_VERSION >= 580) onTwoGpus(name, body);
  else skipAloud(test, name, 'the driver cannot move a parked process');
}

withMoves('with parkedMoves (driver 580) a parked process continues on another card', async () => {
  const host = await OneHost.up(['parkedMoves=true']);
  try {
    const notebook = await host.notebook();
    const before = await notebook.printed(`import torch; x = torch.arange(3.).cuda(); ${PID}`);
    const own = await notebook.printed("print(__import__('os').environ['CUDA_VISIBLE_DEVICES'])");
    const held = [await host.hold(), await host.hold()];
    await held.find(({ gpu }) => gpu !== own)!.end();
    const seen = await notebook.printed(`${PID}; print(x.device, x.tolist())`);
    assert.is(seen.split('\n').slice(-2).join(), `${before},cuda:0 [0.0, 1.0, 2.0]`);
    const other = GPUS.find(({ index }) => String(index) !== own)!;
    assert.equal([...(await gpuUuidsByPid()).values()], [[other.uuid]]);
  } finally {
    await host.stop();
  }
});

onTwoGpus(
  'saving a large state lags, but finishes before a move or undo; a crash names unsaved cells',
  async () => {
    const host = await OneHost.up(LAGGING, 2);
    try {
      const { system } = host;
      const notebook = await host.notebook();
      const replica = async () => (await system.kernel(notebook.id)).replicas[0]!;
      const lags = (cells: string) =>
        system.until(`${cells} lag`, async () => {
          const { pinned } = await system.kernel(notebook.id);
          return pinned.join() === (cells && `the saved state lags: ${cells}`);
        });
      const step = (to: number) =>
        notebook.printed(`step = ${to}; x[0].copy_(torch.tensor(${to}));`);
      const probeCode = 'print(step, x[0].item())';
      await notebook.printed('import torch; step = 0; x = torch.zeros(2 ** 20).cuda()');
      await system.until('the first cell is saved', async () => {
        return (await system.kernel(notebook.id)).stateBytes > 2 ** 22;
      });
      await step(1);
      await step(2);
      await lags('cells 2 to 3');
      assert.match((await system.nbos(['status'])).stdout, 'not saved yet: cells 2 to 3');

      const first = await replica();
      assert.is((await system.nbos(['hosts', 'drain', first.host], 300_000)).status, 0);
      await system.untilAvailable(
        'it has moved',
        async () => (await replica()).host !== first.host,
      );
      assert.is(await notebook.printed(probeCode), '2 2.0');
      await lags('');

      await step(3);
      await lags('cell 5');
      system.kill((await replica()).pid);
      assert.match(await notebook.failure(probeCode), /^StateChanged: .*cell 5 were not saved/s);
      assert.is(await notebook.printed(probeCode), '2 2.0');

      await notebook.printed('%keep two');
      await step(4);
      assert.match(await notebook.printed('%undo two'), /Restored: (step, x|x, step)/);
      assert.is(await notebook.printed(`${probeCode}; print(x.device)`), '2 2.0\ncuda:0');
    } finally {
      await host.stop();
    }
  },
);

test.run();
